package kubeapi

import (
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestClientUsesTheCurrentTokenAndReportsRefusals(t *testing.T) {
	api := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprintf(w, `{"message": "%s is forbidden"}`, r.Header.Get("Authorization"))
	}))
	defer api.Close()
	directory := t.TempDir()
	write := func(name string, text []byte) {
		if err := os.WriteFile(filepath.Join(directory, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("ca.crt", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: api.Certificate().Raw}))
	if _, err := InCluster(func(string) string { return "" }, directory); err == nil {
		t.Error("got a client outside a pod")
	}
	host, port, _ := net.SplitHostPort(api.Listener.Addr().String())
	env := map[string]string{"KUBERNETES_SERVICE_HOST": host, "KUBERNETES_SERVICE_PORT": port}
	client, err := InCluster(func(name string) string { return env[name] }, directory)
	if err != nil {
		t.Fatal(err)
	}
	for _, token := range []string{"first", "second"} {
		write("token", []byte(token+"\n"))
		err := client.Call(t.Context(), http.MethodGet, "/api/v1/nodes", nil, nil)
		if err == nil || !strings.HasSuffix(err.Error(), "Bearer "+token+" is forbidden") {
			t.Errorf("with the token %s: %v", token, err)
		}
	}
}
