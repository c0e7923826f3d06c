package discovery

import (
	"slices"
	"testing"
)

func TestTheLocalClusterIsOnLoopbackUnlessItIsConfigured(t *testing.T) {
	paths := newNode(t)
	paths.Cluster = LocalCluster
	if got, err := Resolve(t.Context(), nil, paths); err != nil || !slices.Equal(got, []string{"127.0.0.1:2511"}) {
		t.Errorf("not configured: %v, %v", got, err)
	}
	if err := Learn(paths, []string{"b:2"}); err != nil {
		t.Fatal(err)
	}
	if got, err := Resolve(t.Context(), nil, paths); err != nil || !slices.Equal(got, []string{"b:2"}) {
		t.Errorf("configured: %v, %v", got, err)
	}
}
