package recovery_test

import (
	"testing"
	"time"

	"pstorage/meta/metapb"
)

func TestAComplaintFromBeforeARestartDropsNothing(t *testing.T) {
	for name, elect := range map[string]bool{"same leader": false, "new leader": true} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, c *scene) {
				dropped := func() int {
					reply, err := c.v.Complain(c.s[2].ID)
					if err != nil {
						t.Fatal(err)
					}
					return len(reply.Dropped)
				}
				c.s[2].Stop()
				time.Sleep(time.Second)
				c.s[2].Start()
				if elect {
					c.Lead()
				}
				time.Sleep(2 * time.Second)
				if n := dropped(); n > 0 {
					t.Fatalf("%d replicas of a restarted server were dropped", n)
				}
				time.Sleep(2 * time.Second)
				if n := dropped(); n != chunks {
					t.Errorf("a lasting complaint dropped %d of %d replicas", n, chunks)
				}
			})
		})
	}
}

// A client does not use a server that is said to be down, and drops its replicas.
func TestANewLeaderCallsNoServerDownBeforeItCouldAttach(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.s[2].Stop()
		c.Lead()
		for _, want := range []metapb.Server_State{metapb.Server_UNKNOWN, metapb.Server_INACTIVE} {
			opened, err := c.Leader().Open(t.Context(), &metapb.OpenRequest{Client: c.v.ID, Path: "/f"})
			if err != nil {
				t.Fatal(err)
			}
			mapped, err := c.Leader().GetChunks(t.Context(), &metapb.GetChunksRequest{File: c.v.File})
			if err != nil {
				t.Fatal(err)
			}
			if a, b := opened.Servers[2].State, mapped.Servers[2].State; a != want || b != want {
				t.Errorf("Open reports %v and GetChunks %v, want %v", a, b, want)
			}
			time.Sleep(time.Second)
		}
	})
}
