package csi

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"pstorage/admin/csi/datapath"
)

func TestProbesFailOnlyForAProcessThatHangs(t *testing.T) {
	dir := shortDirectory(t)
	endpoint := "unix://" + filepath.Join(dir, "control.sock")
	probeBoth := func(ctx context.Context) (driver, dataPath error) {
		return Probe(ctx, endpoint), datapath.NewClient(dir, nil).Probe(ctx)
	}
	if driver, dataPath := probeBoth(t.Context()); driver != nil || dataPath != nil {
		t.Errorf("while starting: %v, %v", driver, dataPath)
	}

	l := ok(Listen(endpoint))
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if driver, dataPath := probeBoth(ctx); driver == nil || dataPath == nil {
		t.Errorf("while hanging: %v, %v", driver, dataPath)
	}

	d := New(Config{Controller: true, Joined: func() error { return refusef("the cluster is unreachable") }})
	go d.Serve(l)
	check(Probe(t.Context(), endpoint))
	d.Stop(t.Context())

	server := ok(datapath.Start(datapath.Config{Directory: dir, Kind: datapath.Loop})) // it has no cluster
	defer server.Close()
	check(datapath.NewClient(dir, nil).Probe(t.Context()))
}
