package nbd

import (
	"context"
	"errors"
	"log/slog"
	"testing"
)

// lateStore fails to remove a binding, and notes the last owners that it was given.
type lateStore struct{ added, removed uint64 }

func (s *lateStore) Add(_ context.Context, b Binding) (string, error) {
	s.added = b.Owner
	return "", nil
}

func (s *lateStore) Remove(b Binding) error {
	s.removed = b.Owner
	return errors.New("no leader")
}

func TestALateRemovalSparesTheNextConnection(t *testing.T) {
	store, key := &lateStore{}, bindingKey{"vm1", "10.0.0.7"}
	all := newBindings(Config{AddressBindings: store}, slog.New(slog.DiscardHandler))
	first, next := &binding{all: all, shared: all.acquire(key, true)}, &binding{all: all, shared: all.acquire(key, true)}
	_, errFirst := first.add(t.Context(), "v")
	first.end(true)
	_, errNext := next.add(t.Context(), "v")
	if err := errors.Join(errFirst, errNext); err != nil || store.removed == 0 || store.added == store.removed {
		t.Errorf("added %d, removed %d: %v", store.added, store.removed, err)
	}
}
