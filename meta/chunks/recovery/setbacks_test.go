package recovery_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

func TestTheStatusNamesTheServersOfAFailingRebuild(t *testing.T) {
	for name, test := range map[string]struct {
		fails func(*metapb.Command) bool
		want  func(*scene) string
	}{
		"the sources are unreachable": {
			fails: func(m *metapb.Command) bool { return m.GetPull() != nil },
			want: func(c *scene) string {
				return fmt.Sprintf("The rebuild keeps failing on chunk server %d, which copies from chunk servers %d, %d", c.s[2].ID, c.s[0].ID, c.s[1].ID)
			},
		},
		"the target cannot create replicas": {
			fails: func(m *metapb.Command) bool { return m.GetPrepare() != nil },
			want:  func(c *scene) string { return fmt.Sprintf(`The rebuild keeps failing on chunk server %d"`, c.s[2].ID) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, c *scene) {
				var repaired atomic.Bool
				c.returns(t, func(m *metapb.Command) error {
					if test.fails(m) && !repaired.Load() {
						return metatest.ErrSource
					}
					return nil
				})
				says := func(text string) bool { return strings.Contains(c.status(t).String(), text) }
				if time.Sleep(5 * time.Second); says("keeps failing") {
					t.Errorf("the first failures are reported: %v", c.status(t).Conditions)
				}
				c.Within(30*time.Second, "the failures are reported", func() bool { return says("keeps failing") })
				for range 60 {
					if time.Sleep(5 * time.Second); !says(test.want(c)) {
						t.Fatalf("the conditions are %v", c.status(t).Conditions)
					}
				}
				repaired.Store(true)
				c.Within(2*time.Minute, "rebuilt", func() bool { return c.whole(0, 1, 2) })
				repaired.Store(false)
				c.drop(t, 2)
				if time.Sleep(5 * time.Second); says("keeps failing") || !says("being rebuilt") {
					t.Errorf("the failures outlast the rebuild: %v", c.status(t).Conditions)
				}
			})
		})
	}
}

func TestAnOfflineServersConditionDoesNotPromiseAFailingRebuild(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.Config("mds.wd.offline_tout", "20s")
		c.add(1)
		c.s[3].Hook(func(m *metapb.Command) error {
			if m.GetPull() != nil {
				return metatest.ErrSource
			}
			return nil
		})
		c.s[2].Stop()
		time.Sleep(2 * time.Minute)
		st := c.status(t)
		if text := st.String(); !has(st, "chunk-server-offline") || strings.Contains(text, "being rebuilt") ||
			!strings.Contains(text, fmt.Sprintf("is offline. The rebuild keeps failing on chunk server %d", c.s[3].ID)) {
			t.Errorf("the conditions are %v", st.Conditions)
		}
	})
}

func TestAFailingRebuildIsNotReportedOnceItsTargetIsDown(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.returns(t, func(m *metapb.Command) error {
			if m.GetPull() != nil {
				return metatest.ErrSource
			}
			return nil
		})
		failing := func() bool { return strings.Contains(c.status(t).String(), "keeps failing") }
		c.Within(30*time.Second, "the failures are reported", failing)
		c.s[2].Stop()
		c.Within(5*time.Second, "the report ends", func() bool { return !failing() })
	})
}
