package evict

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// withDeadNode runs a test with a server whose node b is unreachable.
func withDeadNode(t *testing.T, test func(*server)) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t)
		s.setReady("Unknown", "b")
		test(s)
	})
}

func TestTwoEvictorsDeleteEachPodOnceAfterTheDelay(t *testing.T) {
	withDeadNode(t, func(s *server) {
		for i := range 1099 { // ten times the usual limit of a node
			s.pods[fmt.Sprint("db", i)] = s.pods["db"]
		}
		s.start()
		s.start()
		time.Sleep(delay - time.Second)
		s.change(func() {
			if len(s.pods) != 1100 || len(s.nodes["b"].inUse) != 2 {
				s.t.Error("an evictor acted before the delay had passed")
			}
		})
		s.expect(2*time.Second, "", otherVolume)
		if s.events != 1100 {
			s.t.Errorf("got %d events, want one for each pod", s.events)
		}
	})
}

func TestOnlyPodsThatFencingProtectsAreDeleted(t *testing.T) {
	with := func(volume string) fakePod { return fakePod{owner: controlled, volumes: ourClaim + "," + volume} }
	claim := func(name string) string {
		return `{"name": "more", "persistentVolumeClaim": {"claimName": "` + name + `"}}`
	}
	tolerating := func(t string) fakePod { return fakePod{owner: controlled, volumes: ourClaim, tolerations: t} }
	withDeadNode(t, func(s *server) {
		for name, p := range map[string]fakePod{
			"local":     with(`{"name": "a", "emptyDir": {}}, {"name": "b", "projected": {}}`),
			"ephemeral": with(`{"name": "scratch", "ephemeral": {}}`),
			"default":   tolerating(`{"key": "node.kubernetes.io/unreachable", "effect": "NoExecute", "tolerationSeconds": 300}, {"key": "gpu"}`),

			"bare":      {volumes: ourClaim},
			"daemon":    {volumes: ourClaim, owner: `{"kind": "DaemonSet", "controller": true}`},
			"finished":  {volumes: ourClaim, owner: controlled, phase: "Succeeded"},
			"foreign":   with(`{"name": "scratch", "ephemeral": {}}`),
			"inline":    with(`{"name": "a", "nfs": {}}`),
			"missing":   with(claim("missing")),
			"mixed":     with(claim("foreign")),
			"owned":     {volumes: ourClaim, owner: `{"kind": "ConfigMap"}`},
			"pinned":    tolerating(`{"key": "node.kubernetes.io/unreachable", "effect": "NoExecute"}`),
			"shared":    with(claim("shared")),
			"stateless": {owner: controlled},
			"tolerant":  tolerating(`{"operator": "Exists"}`),
		} {
			p.node = "b"
			s.pods[name] = p
		}
		s.pods["elsewhere"] = fakePod{node: "a", owner: controlled, volumes: ourClaim}
		s.start()
		s.expect(2*recheckInterval, "bare daemon elsewhere finished foreign inline missing mixed owned pinned shared stateless tolerant", otherVolume)
	})
}

func TestVolumesOfPodsThatWereAlreadyDeletedAreReleased(t *testing.T) {
	withDeadNode(t, func(s *server) {
		clear(s.pods)
		s.start()
		s.expect(delay, "", otherVolume)
	})
}

func TestNodesThatReportOrAcceptPodsAreLeftAlone(t *testing.T) {
	for _, change := range []func(*server){
		func(s *server) { s.setReady("False", "b") },
		func(s *server) { s.nodes["b"].untainted = true },
	} {
		withDeadNode(t, func(s *server) {
			change(s)
			s.start()
			s.expect(time.Minute, "db", ourVolume, otherVolume)
		})
	}
}

func TestDelayStartsAgain(t *testing.T) {
	for name, c := range map[string]struct {
		begin, end func(*server)
		lasts      time.Duration
	}{
		"after an unseen recovery": {func(s *server) { s.setReady("True", "b") }, func(s *server) { s.setReady("Unknown", "b") }, 0},
		"after most nodes were down": {func(s *server) { s.setReady("False", "a") },
			func(s *server) { s.setReady("True", "a") }, time.Minute},
		"after all nodes were down": {func(s *server) { s.setReady("Unknown", "a", "c") },
			func(s *server) { s.setReady("True", "a", "c") }, time.Minute},
		"after the API server was down": {func(s *server) { s.intercept = func(*http.Request, func()) error { return errLost } },
			func(s *server) { s.intercept = nil }, time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			withDeadNode(t, func(s *server) {
				s.start()
				time.Sleep(delay - time.Second/2)
				s.change(func() { c.begin(s) })
				time.Sleep(c.lasts)
				s.change(func() { c.end(s) })
				s.expect(delay, "db", ourVolume, otherVolume)
				s.expect(time.Second, "", otherVolume)
			})
		})
	}
}

func TestNodeThatReturnsAtTheLastMomentKeepsItsPods(t *testing.T) {
	withDeadNode(t, func(s *server) {
		s.intercept = func(r *http.Request, serve func()) error {
			if r.Method == http.MethodPatch {
				s.setReady("True", "b")
			}
			serve()
			return nil
		}
		s.start()
		s.expect(time.Minute, "db", ourVolume, otherVolume)
	})
}

func TestReplacementWithTheSameNameIsNotDeleted(t *testing.T) {
	withDeadNode(t, func(s *server) {
		s.intercept = func(r *http.Request, serve func()) error {
			if r.Method == http.MethodDelete {
				s.pods["db"] = fakePod{uid: "2", node: "a", owner: controlled, volumes: ourClaim}
			}
			serve()
			return nil
		}
		s.start()
		s.expect(time.Minute, "db", otherVolume)
	})
}

func TestEvacuationSurvivesAFailureOfEachRequest(t *testing.T) {
	const requests = 6 // for the pods, the claim, the volume, the node, the deletion and the event
	for failing := range requests {
		for _, fault := range []string{"lost request", "lost reply", "lost request and crash", "lost reply and crash"} {
			withDeadNode(t, func(s *server) {
				count, crash := 0, strings.HasSuffix(fault, "crash")
				var stop func()
				s.intercept = func(r *http.Request, serve func()) error {
					if r.Method == http.MethodDelete && len(s.nodes["b"].inUse) != 1 {
						s.t.Error("the pod was deleted before its volume was released")
					}
					if r.URL.Path != "/api/v1/nodes" {
						count++
					}
					if count != failing+1 {
						serve()
						return nil
					}
					if count++; strings.HasPrefix(fault, "lost reply") {
						serve()
					}
					if crash {
						stop()
						s.start()
					}
					return errLost
				}
				s.change(func() { stop = s.start() })
				s.expect(2*delay+time.Second, "", otherVolume)
				if count <= failing {
					s.t.Errorf("request %d was never sent", failing)
				}
			})
		}
	}
}
