package files_test

import (
	"syscall"
	"testing"

	"pstorage/blockstore/files"
)

func TestAFileThatIsCreatedForWritingHasItsWriterAtOnce(t *testing.T) {
	t.Parallel()
	k := start(t)
	a, b := k.mount(t), k.mount(t)
	ctx := t.Context()
	i, err := a.Create(ctx, files.Root, "new", files.New{Mode: 0o600, Writing: true})
	wants(t, "create", err, 0)
	f, g := a.open(t, i.ID), b.open(t, i.ID)
	wants(t, "write", f.WriteAt(ctx, []byte("first"), 0), 0)
	wants(t, "write on the second host", g.WriteAt(ctx, []byte("x"), 0), syscall.EBUSY)
	wants(t, "close", f.Close(), 0)
	_, err = g.Append(ctx, []byte(" second"))
	wants(t, "append once the first host has closed it", err, 0)
	wantContent(t, g, []byte("first second"))
}
