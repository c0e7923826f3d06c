package registry

import (
	"errors"
	"testing"
	"time"
)

func TestANodeIsServingOnlyWhenItsPortalsListen(t *testing.T) {
	b := newBook(newTarget(one, "192.0.2.1"))
	b.fail(errors.New("no leader"))
	within(t, b, func(t *testing.T, s *scene) {
		select {
		case <-s.Serving():
			t.Error("it is serving before it knows its targets")
		case <-time.After(time.Minute):
		}
		b.fail(nil)
		<-s.Serving()
		if got := s.desk.addresses(); len(got) != 1 {
			t.Errorf("listening on %q", got)
		}
	})
}
