package address

import (
	"errors"
	"slices"
	"syscall"
	"testing"

	"github.com/vishvananda/netlink"
)

func TestAnInterruptedDumpIsRepeatedAndNeverFails(t *testing.T) {
	for _, interruptions := range []int{0, 1, 1000} {
		calls := 0
		got, err := dump(func() ([]int, error) {
			if calls++; calls <= interruptions {
				return []int{calls}, netlink.ErrDumpInterrupted
			}
			return []int{calls}, nil
		})
		if want := min(interruptions+1, dumpAttempts); err != nil || !slices.Equal(got, []int{want}) {
			t.Errorf("%d interruptions: got %v, %v; want the result of attempt %d", interruptions, got, err, want)
		}
	}
	if _, err := dump(func() ([]int, error) { return nil, syscall.EAGAIN }); !errors.Is(err, syscall.EAGAIN) {
		t.Errorf("another error: got %v", err)
	}
}
