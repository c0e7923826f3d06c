package fuse

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"pstorage/blockstore/files"
	"pstorage/blockstore/files/filestest"
)

// unopenable is a tree whose files cannot be opened while gone is set, as after a replacement.
type unopenable struct {
	files.Namespace
	gone bool
}

func (u *unopenable) Open(ctx context.Context, id files.ID) (files.File, error) {
	if u.gone {
		return nil, unix.ENOENT
	}
	return u.Namespace.Open(ctx, id)
}

func TestAFileThatIsReplacedTwiceOpensInTheSecondAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		names := &unopenable{Namespace: filestest.New(), gone: true}
		info, err := names.Create(t.Context(), files.Root, "config", files.New{})
		must(t, err)
		large, err := names.Namespace.Open(t.Context(), info.ID)
		must(t, err)
		must(t, errors.Join(large.Truncate(t.Context(), 2*files.MaxSmall), large.Close()))
		s := newSystem(extend(names, Options{}), slog.New(slog.DiscardHandler))
		open := &fuse.OpenIn{NodeId: uint64(info.ID)}
		if got := s.Open(nil, open, &fuse.OpenOut{}); got != fuse.Status(unix.ESTALE) {
			t.Errorf("the first attempt: %v", got)
		}
		names.gone = false
		if got := s.Lookup(nil, &fuse.InHeader{NodeId: uint64(files.Root)}, "config", &fuse.EntryOut{}); !got.Ok() {
			t.Errorf("the lookup: %v", got)
		}
		names.gone = true
		if got := s.Open(nil, open, &fuse.OpenOut{}); !got.Ok() {
			t.Errorf("the second attempt: %v", got)
		}
		time.Sleep(2 * validity)
		if s.retries.awaitsLookup(0) || s.retries.take(0, info.ID) != nil {
			t.Error("the attempt is remembered")
		}
	})
}
