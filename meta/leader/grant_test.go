package leader

import (
	"testing"
	"testing/synctest"
	"time"
)

// R1: between the check that a lease has expired and the grant to another client, the old holder
// cannot renew it.
func TestNobodyRenewsWhileAnotherIsBeingGranted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLeases()
		if left := l.beginGrant(1, nil, false); left != LeaseTime {
			t.Fatalf("a lease that counts as just renewed has %v left", left)
		}
		time.Sleep(LeaseTime)
		if left := l.beginGrant(1, nil, false); left != 0 {
			t.Fatalf("%v left after a full lease", left)
		}
		if left := l.beginGrant(1, nil, false); left == 0 {
			t.Error("two get it at once")
		}
		if !l.renew([]uint64{1, 2}) {
			t.Error("renewed while another is getting it")
		}
		if l.renew([]uint64{2}) {
			t.Error("refused although nobody asked for it")
		}
		l.endGrant(1, false) // it was not granted after all
		if l.renew([]uint64{1}) {
			t.Error("refused although nobody has it")
		}
		if left := l.beginGrant(1, nil, false); left != LeaseTime {
			t.Errorf("%v left just after a renewal", left)
		}
		if left := l.beginGrant(1, nil, true); left != 0 {
			t.Errorf("%v left for who takes his own", left)
		}
		l.endGrant(1, true)
		if left := l.beginGrant(1, nil, false); left != LeaseTime {
			t.Errorf("%v left just after a grant", left)
		}
	})
}
