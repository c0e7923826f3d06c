package nbd

import (
	"testing"

	"pstorage/blockstore/block"
)

// fencedDevice fails every request.
type fencedDevice struct{ block.Device }

func (fencedDevice) Submit(batch []*block.Request) {
	for _, r := range batch {
		r.Err = block.ErrDetached
	}
	block.CompleteAll(batch)
}

func TestOnlyAWorkingConnectionOfTheSameSizeIsUnchanged(t *testing.T) {
	const size = 1 << 20
	_, path := start(t, newShelf().add("a", block.NewMemory(size), false).add("fenced", fencedDevice{block.NewMemory(size)}, false), Limits{})
	address := "unix:" + path
	fenced, _, err := Dial(t.Context(), address, "fenced", Session{Identity: Identity{2}})
	if err != nil {
		t.Fatal(err)
	}
	defer fenced.Close()
	nc, _, err := Dial(t.Context(), address, "a", Session{Identity: Identity{1}})
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	await(t, "the server confirms the connection", func() bool { return IsUnchanged(t.Context(), address, Identity{1}, size) })
	for name, unchanged := range map[string]bool{
		"an old size":           IsUnchanged(t.Context(), address, Identity{1}, size/2),
		"a fenced volume":       IsUnchanged(t.Context(), address, Identity{2}, size),
		"an unknown connection": IsUnchanged(t.Context(), address, Identity{3}, size),
	} {
		if unchanged {
			t.Errorf("%s counts as unchanged", name)
		}
	}
	nc.Close()
	await(t, "the server notices the close", func() bool { return !IsUnchanged(t.Context(), address, Identity{1}, size) })
}
