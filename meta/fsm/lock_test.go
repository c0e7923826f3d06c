package fsm

import (
	"errors"
	"testing"
	"testing/synctest"
)

func TestANestedViewDoesNotDeadlockWithClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, closed := newBench(t), make(chan error, 1)
		read := func(v *View) error { _, err := v.File(Root); return err }
		err := b.View(func(*View) error {
			go func() { closed <- b.Close() }()
			if synctest.Wait(); len(closed) > 0 {
				t.Error("the database was closed during a view")
			}
			return b.View(read)
		})
		if err := errors.Join(err, <-closed); err != nil {
			t.Error(err)
		}
		if b.View(read) == nil {
			t.Error("a closed database is readable")
		}
	})
}
