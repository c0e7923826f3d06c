package evict

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/internal/kubeapi"
)

const (
	driver      = "csi.pstorage.io"
	delay       = 10 * time.Second
	ourVolume   = "kubernetes.io/csi/csi.pstorage.io^1"
	otherVolume = "kubernetes.io/csi/csi.pstorage.io.example^2"

	ourClaim   = `{"name": "data", "persistentVolumeClaim": {"claimName": "ours"}}`
	controlled = `{"kind": "StatefulSet", "controller": true}`
)

// volumes has the spec of the volume of each claim. Both have the same name.
var volumes = map[string]string{
	"ours":              `{"accessModes": ["ReadWriteOnce"], "csi": {"driver": "csi.pstorage.io"}}`,
	"ephemeral-scratch": `{"accessModes": ["ReadWriteOncePod"], "csi": {"driver": "csi.pstorage.io"}}`,
	"shared":            `{"accessModes": ["ReadWriteOnce", "ReadWriteMany"], "csi": {"driver": "csi.pstorage.io"}}`,
	"foreign":           `{"accessModes": ["ReadWriteOnce"], "csi": {"driver": "csi.example.com"}}`,
	"foreign-scratch":   `{"accessModes": ["ReadWriteOnce"], "iscsi": {}}`,
}

type fakeNode struct {
	ready, since string
	untainted    bool
	version      int
	inUse        []string
}

type fakePod struct{ uid, node, owner, volumes, tolerations, phase string }

// server is an API server with the nodes a, b and c. The pod db runs on b.
type server struct {
	t      *testing.T
	mu     sync.Mutex
	nodes  map[string]*fakeNode
	pods   map[string]fakePod
	events int
	// intercept replaces the handling of each request, with mu held. serve handles it normally.
	intercept func(r *http.Request, serve func()) error
}

func newServer(t *testing.T) *server {
	return &server{t: t, pods: map[string]fakePod{"db": {uid: "1", node: "b", owner: controlled, volumes: ourClaim}},
		nodes: map[string]*fakeNode{"a": {ready: "True"}, "b": {ready: "True", inUse: []string{ourVolume, otherVolume}}, "c": {ready: "True"}}}
}

// start runs an evictor until the test ends or stop is called.
func (s *server) start() (stop func()) {
	token := filepath.Join(s.t.TempDir(), "token")
	if err := os.WriteFile(token, []byte("secret"), 0o600); err != nil {
		s.t.Fatal(err)
	}
	ctx, stop := context.WithCancel(s.t.Context())
	api := &kubeapi.Client{URL: "https://api.invalid", TokenFile: token, HTTP: &http.Client{Transport: s}}
	go Run(ctx, Config{API: api, Driver: driver, Delay: delay, Logger: slog.New(slog.DiscardHandler)})
	return stop
}

// setReady changes the condition of nodes. Its time stamp comes from a clock that is years behind.
func (s *server) setReady(status string, names ...string) {
	for _, name := range names {
		n := s.nodes[name]
		n.version++
		n.ready, n.since = status, fmt.Sprintf("1980-01-01T00:00:%02dZ", n.version)
	}
}

func (s *server) change(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

// expect lets time pass, and then checks which pods exist and which volumes node b has in use.
func (s *server) expect(after time.Duration, pods string, inUse ...string) {
	s.t.Helper()
	time.Sleep(after)
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	if got := strings.Join(slices.Sorted(maps.Keys(s.pods)), " "); got != pods || !slices.Equal(s.nodes["b"].inUse, inUse) {
		s.t.Fatalf("got the pods %q and the volumes %q, want %q and %q", got, s.nodes["b"].inUse, pods, inUse)
	}
}

func (s *server) RoundTrip(r *http.Request) (*http.Response, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w, err := httptest.NewRecorder(), r.Context().Err()
	serve := func() {
		code, reply := s.serve(r)
		w.WriteHeader(code)
		w.WriteString(reply)
	}
	if err == nil && s.intercept != nil {
		err = s.intercept(r, serve)
	} else if err == nil {
		serve()
	}
	if err != nil {
		return nil, err
	}
	return w.Result(), nil
}

var errLost = errors.New("connection reset")

func (s *server) serve(r *http.Request) (code int, reply string) {
	var in struct {
		Metadata           struct{ ResourceVersion string }
		Status             struct{ VolumesInUse []string }
		Preconditions      struct{ UID string }
		GracePeriodSeconds *int
	}
	_ = json.NewDecoder(r.Body).Decode(&in) // a GET has no body
	path := strings.TrimPrefix(strings.TrimPrefix(r.URL.Path, "/api/v1/"), "namespaces/apps/")
	kind, name, _ := strings.Cut(strings.TrimSuffix(path, "/status"), "/")
	switch r.Method + " " + kind {
	case "GET nodes":
		return http.StatusOK, s.listNodes()
	case "GET pods":
		return http.StatusOK, s.listPods(strings.TrimPrefix(r.URL.Query().Get("fieldSelector"), "spec.nodeName="))
	case "GET persistentvolumeclaims", "GET persistentvolumes":
		if volumes[name] == "" {
			return http.StatusNotFound, ""
		} else if kind == "persistentvolumes" {
			return http.StatusOK, `{"spec": ` + volumes[name] + `}`
		}
		return http.StatusOK, fmt.Sprintf(`{"spec": {"volumeName": %q}}`, name)
	case "PATCH nodes":
		n := s.nodes[name]
		if v := in.Metadata.ResourceVersion; v != "" && v != fmt.Sprint(n.version) {
			return http.StatusConflict, ""
		}
		n.inUse, n.version = in.Status.VolumesInUse, n.version+1
	case "DELETE pods":
		if p, found := s.pods[name]; !found {
			return http.StatusNotFound, ""
		} else if uid := in.Preconditions.UID; uid != "" && uid != p.uid {
			return http.StatusConflict, ""
		}
		if in.GracePeriodSeconds != nil && *in.GracePeriodSeconds == 0 {
			delete(s.pods, name)
		}
	case "POST events":
		s.events++
	default:
		s.t.Errorf("unexpected request %s %s", r.Method, r.URL)
	}
	return http.StatusOK, "{}"
}

func (s *server) listNodes() string {
	var items []string
	for name, n := range s.nodes {
		inUse, _ := json.Marshal(n.inUse)
		taint := `{"key": "node.kubernetes.io/unreachable", "effect": "NoSchedule"}`
		if n.ready == "True" || n.untainted {
			taint = ""
		}
		items = append(items, fmt.Sprintf(`{"metadata": {"name": %[1]q, "uid": %[1]q, "resourceVersion": "%d"}, "spec": {"taints": [%s]},
			"status": {"volumesInUse": %s, "conditions": [{"type": "DiskPressure", "status": "Unknown"},
			{"type": "Ready", "status": %q, "lastTransitionTime": %q}]}}`, name, n.version, taint, inUse, n.ready, n.since))
	}
	return `{"items": [` + strings.Join(items, ",") + `]}`
}

func (s *server) listPods(node string) string {
	var items []string
	for name, p := range s.pods {
		if node == "" || p.node == node {
			items = append(items, fmt.Sprintf(`{"metadata": {"name": %q, "namespace": "apps", "uid": %q, "ownerReferences": [%s]},
				"spec": {"volumes": [%s], "tolerations": [%s]}, "status": {"phase": %q}}`, name, p.uid, p.owner, p.volumes, p.tolerations, p.phase))
		}
	}
	return `{"items": [` + strings.Join(items, ",") + `]}`
}
