package wire

import "testing"

func TestOneFastRequestInSixteenIsTimed(t *testing.T) {
	var sc serverConn
	timed, represented := 0, 0
	for range 40 {
		n := sc.sample()
		timed, represented = timed+min(n, 1), represented+n
	}
	if timed != 2 || represented != 32 {
		t.Errorf("%d requests were timed and stand for %d, want 2 for 32", timed, represented)
	}
}
