package store

import (
	"errors"
	"testing"

	"pstorage/meta/rules"
)

func TestAnAtomicWriteIsTornWithoutItsIntent(t *testing.T) {
	bothWays(t, func(t *testing.T) {
		for step, over := 1, false; !over; step++ {
			var err error
			if over, err = crashAtomic(t, step, 0, false, Options{LeftOut: rules.Atomic}); errors.Is(err, errTorn) {
				return
			}
		}
		t.Error("no crash shows what the intent is for")
	})
}
