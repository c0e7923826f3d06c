package files_test

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"syscall"
	"testing"

	"google.golang.org/grpc"

	"pstorage/blockstore"
	"pstorage/blockstore/files"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
)

// interleaved are metadata servers that do something else just before they remove a name.
type interleaved struct {
	*client.Client
	before func()
}

func (m interleaved) RemoveName(ctx context.Context, in *metapb.RemoveNameRequest, o ...grpc.CallOption) (*metapb.RemoveNameReply, error) {
	m.before()
	return m.Client.RemoveName(ctx, in, o...)
}

func (m interleaved) Rename(ctx context.Context, in *metapb.RenameRequest, o ...grpc.CallOption) (*metapb.RenameReply, error) {
	m.before()
	return m.Client.Rename(ctx, in, o...)
}

// FindInode never looks at whether the caller waits, so that only the opener itself does.
func (m interleaved) FindInode(ctx context.Context, in *metapb.FindInodeRequest, o ...grpc.CallOption) (*metapb.Inode, error) {
	return m.Client.FindInode(context.WithoutCancel(ctx), in, o...)
}

// watched is a context that tells when somebody waits with it.
type watched struct {
	context.Context
	waits chan struct{}
}

func (w watched) Done() <-chan struct{} {
	select {
	case w.waits <- struct{}{}:
	default:
	}
	return w.Context.Done()
}

// A file that is opened while its name is removed is either open for good, or was not there.
func TestAFileIsOpenOrGone(t *testing.T) {
	t.Parallel()
	h := start(t).mount(t)
	ctx := watched{t.Context(), make(chan struct{}, 1)}
	opened := make(chan error, 1)
	var id files.ID
	var c *files.Client
	c = files.NewClient(files.Config{Store: h.store, Identity: h.id, Meta: interleaved{h.meta, func() {
		go func() {
			f, err := c.Open(ctx, id)
			if err == nil {
				_, err = f.Info(context.WithoutCancel(ctx))
				err = errors.Join(err, f.Close())
			}
			opened <- err
		}()
		select {
		case <-ctx.waits:
		case err := <-opened:
			t.Errorf("opened while the name was being removed: %v", err)
			opened <- err
		}
	}}})
	i, err := c.Create(t.Context(), files.Root, "f", files.New{Mode: 0o600})
	wants(t, "create", err, 0)
	id = i.ID
	wants(t, "remove", c.Remove(t.Context(), files.Root, "f", files.Regular), 0)
	wants(t, "open", <-opened, syscall.ENOENT)
	wants(t, "close", c.Close(), 0)
}

// A rename checks whether the file that it replaces is open on its host. Another host may give the
// name to a different file before the request arrives.
func TestAnOpenFileSurvivesARenameThatExpectedAnother(t *testing.T) {
	t.Parallel()
	cluster, ctx := start(t), t.Context()
	h, other := cluster.mount(t), cluster.mount(t)
	ids := map[string]files.ID{}
	for _, name := range []string{"config", "ours", "theirs"} {
		i, err := other.Create(ctx, files.Root, name, files.New{Mode: 0o600})
		wants(t, "create", err, 0)
		ids[name] = i.ID
	}
	var c *files.Client
	var open files.File
	c = files.NewClient(files.Config{Store: h.store, Identity: h.id, Meta: interleaved{h.meta, sync.OnceFunc(func() {
		wants(t, "the other host's rename", other.Rename(ctx, files.Root, "theirs", files.Root, "config", files.Replace), 0)
		var err error
		open, err = c.Open(ctx, ids["theirs"])
		wants(t, "open", err, 0)
		wants(t, "write", open.WriteAt(ctx, []byte("data"), 0), 0)
	})}})
	wants(t, "rename", c.Rename(ctx, files.Root, "ours", files.Root, "config", files.Replace), 0)
	wants(t, "sync of the replaced file", open.Sync(ctx), 0)
	wants(t, "close of the replaced file", open.Close(), 0)
	if i, err := c.Lookup(ctx, files.Root, "config"); err != nil || i.ID != ids["ours"] {
		t.Errorf("the name belongs to file %d, want %d: %v", i.ID, ids["ours"], err)
	}
	wants(t, "unmount", c.Close(), 0)
}

// closing are metadata servers that do something else just before they take a lease back.
type closing struct {
	*client.Client
	before func()
}

func (m closing) CloseFile(ctx context.Context, in *metapb.CloseFileRequest, o ...grpc.CallOption) (*metapb.CloseFileReply, error) {
	m.before()
	return m.Client.CloseFile(ctx, in, o...)
}

// whileClosing returns a client with an open volume "f". It calls do once, when it is about to give
// that lease back.
func whileClosing(t *testing.T, content []byte, do func(*files.Client, files.ID)) (*files.Client, files.File) {
	meta, identity := start(t).mount(t).meta, blockstore.Identity{ID: [16]byte{99}, Incarnation: 1}
	var c *files.Client
	var info files.Info
	store, err := blockstore.New(blockstore.Config{Identity: identity, Meta: closing{meta, sync.OnceFunc(func() { do(c, info.ID) })}})
	wants(t, "connect", err, 0)
	c = files.NewClient(files.Config{Store: store, Identity: identity, Meta: interleaved{meta, func() {}}, Idle: 1})
	t.Cleanup(func() { wants(t, "unmount", errors.Join(c.Close(), store.Close()), 0) })
	info, err = c.Create(t.Context(), files.Root, "f", files.New{Mode: 0o600})
	wants(t, "create", err, 0)
	f, err := c.Open(t.Context(), info.ID)
	wants(t, "open", err, 0)
	wants(t, "write", f.WriteAt(t.Context(), content, 0), 0)
	return c, f
}

func TestARemovedFileCannotBeOpenedWhileItsLastUserClosesIt(t *testing.T) {
	t.Parallel()
	var opened error
	c, f := whileClosing(t, make([]byte, 2*files.MaxSmall), func(c *files.Client, id files.ID) { _, opened = c.OpenForReading(t.Context(), id) })
	wants(t, "remove", c.Remove(t.Context(), files.Root, "f", files.Regular), 0)
	wants(t, "close", f.Close(), 0)
	wants(t, "open", opened, syscall.ENOENT)
}

func TestAReaderKeepsAFileThatIsRemovedWhileItsLeaseIsGivenBack(t *testing.T) {
	t.Parallel()
	want := bytes.Repeat([]byte("data"), files.MaxSmall)
	ctx, removed := watched{t.Context(), make(chan struct{}, 1)}, make(chan error, 1)
	var reader files.File
	_, f := whileClosing(t, want, func(c *files.Client, id files.ID) {
		var err error
		reader, err = c.OpenForReading(t.Context(), id)
		go func() { removed <- errors.Join(err, c.Remove(ctx, files.Root, "f", files.Regular)) }()
		<-ctx.waits
	})
	wants(t, "close", f.Close(), 0)
	wants(t, "remove", <-removed, 0)
	wantContent(t, reader, want)
	wants(t, "close the reader", reader.Close(), 0)
}
