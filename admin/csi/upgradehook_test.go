package csi

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"

	"pstorage/internal/kubeapi"
)

func TestUpgradeHookLabelsThePodsWithTheComingGeneration(t *testing.T) {
	patches := make(chan string, 10)
	mux := http.NewServeMux()
	mux.HandleFunc("GET /apis/apps/v1/namespaces/n/daemonsets/pstorage-datapath", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"metadata": {"annotations": {"deprecated.daemonset.template.generation": "7"}},
			"spec": {"template": {"metadata": {"annotations": {"csi.pstorage.io/checksum": "same"}}}}}`)
	})
	mux.HandleFunc("GET /api/v1/namespaces/n/pods", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"items": [{"metadata": {"name": "deleted"}}, {"metadata": {"name": "running"}}]}`)
	})
	mux.HandleFunc("PATCH /api/v1/namespaces/n/pods/running", func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		patches <- string(body)
	})
	server := httptest.NewServer(mux)
	defer server.Close()
	expect := func(err error, generation string) {
		t.Helper()
		if err != nil || len(patches) != 1 {
			t.Fatalf("got %d patches: %v", len(patches), err)
		}
		if got := <-patches; got != `{"metadata":{"labels":{"pod-template-generation":`+generation+`}}}` {
			t.Errorf("got %s, want the generation %s", got, generation)
		}
	}
	hook := UpgradeHook{API: &kubeapi.Client{URL: server.URL, TokenFile: os.DevNull, HTTP: server.Client()}, Namespace: "n"}
	expect(hook.Begin(t.Context(), "same"), `"7"`)
	expect(hook.Begin(t.Context(), "other"), `"8"`)
	expect(hook.End(t.Context()), "null")
	hook.Namespace = "empty"
	if err := hook.Begin(t.Context(), "same"); err != nil {
		t.Errorf("without a DaemonSet: %v", err)
	}
}
