package store

import (
	"bytes"
	"testing"
)

func TestAPageCacheEndsWithTheBootOrAKnownMount(t *testing.T) {
	for _, test := range []struct {
		was, now pageCache
		want     bool
	}{
		{"a/1", "a/1", true}, {"a/1", "b/1", false}, {"a/1", "a/2", false}, {"a/1/5", "a/1/6", false}, {"a//5", "a//6", false},
		{"a", "a/1", true}, {"a", "b/1", false}, {"a/", "a/1", true}, {"a/1", "a/", true}, {"", "a/1", false},
	} {
		if got := test.now.continues(test.was); got != test.want {
			t.Errorf("%q continues %q: %v", test.now, test.was, got)
		}
	}
}

func TestARemountAfterAnUncleanStopCountsAsAPowerCut(t *testing.T) {
	bothWays(t, func(t *testing.T) {
		s, m := memStore(t, idA)
		flushed := pattern(1, 4*bs)
		must(t, write(s, idA, access, 0, flushed))
		must(t, s.Flush(idA.File, access.Epoch))
		must(t, write(s, idA, access, 8*bs, pattern(2, bs)))
		m.Kill()
		_ = s.Close()
		m.Forgets(true)
		m.Remount()
		s = opened(t, m, "cs", Options{})
		defer s.Close()
		if got := inventory(s)[idA]; got.State != InSync || got.Unverified != MachineDied {
			t.Fatalf("the replica is %+v", got)
		}
		must(t, s.ClearUnverified(idA, 1, 0, false, nobody))
		if got, err := readAll(s, idA, access, 0, uint32(len(flushed))); err != nil || !bytes.Equal(got, flushed) {
			t.Errorf("flushed writes were lost (%v)", err)
		}
	})
}
