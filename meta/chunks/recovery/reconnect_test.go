package recovery_test

import (
	"testing"
	"time"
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
