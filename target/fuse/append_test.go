package fuse

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/blockstore/files"
)

// appendParts submits parts of length 10 in the given order, to a file of the given length. It
// returns the offsets of those that were appended, in that order. The part at failAt fails.
func appendParts(o *appendOrder, length, failAt int64, offsets ...int64) (appended []int64) {
	var all sync.WaitGroup
	for _, offset := range offsets {
		all.Go(func() {
			_ = o.do(offset, 10, func() (int64, error) {
				if offset == failAt {
					return 0, errors.New("no space")
				}
				appended = append(appended, offset)
				return length + 10*int64(len(appended)-1), nil
			})
		})
		synctest.Wait()
	}
	all.Wait()
	return appended
}

func TestThePartsOfAnAppendKeepTheirOrder(t *testing.T) {
	for name, c := range map[string]struct {
		reported, length, failAt int64
		want                     []int64
		delay                    time.Duration
	}{
		"the kernel knows the length":        {100, 100, -1, []int64{100, 110, 120, 130}, 0},
		"another host has appended":          {100, 120, -1, []int64{100, 110, 120, 130}, 0},
		"the kernel has ignored a reply":     {70, 100, -1, []int64{100, 110, 120, 130}, orderTimeout},
		"nothing follows a part that failed": {100, 100, 110, []int64{100}, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			o, begin := newAppendOrder(), time.Now()
			o.reported(100)
			o.reported(c.reported)
			got := appendParts(o, c.length, c.failAt, 120, 110, 130, 100)
			if !slices.Equal(got, c.want) || time.Since(begin) != c.delay {
				t.Errorf("%s: %v after %v, want %v after %v", name, got, time.Since(begin), c.want, c.delay)
			}
		})
	}
}

func TestAnAppendAfterATruncationBeginsWithItsFirstPart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newAppendOrder()
		appendParts(o, 0, -1, 0)
		o.truncated(0)
		if got := appendParts(o, 0, -1, 10, 0); !slices.Equal(got, []int64{0, 10}) {
			t.Errorf("appended %v", got)
		}
	})
}

func TestOnlyAWriteThatCannotBeAnAppendGoesToItsOffset(t *testing.T) {
	for name, c := range map[string]struct {
		before   func(*appendOrder) // the kernel was told of 100 bytes
		offset   int64
		appended bool
	}{
		"within the file":               {func(*appendOrder) {}, 20, false},
		"beyond the end":                {func(*appendOrder) {}, 200, false},
		"at an earlier end":             {func(o *appendOrder) { appendParts(o, 100, -1, 100) }, 100, false},
		"at the end before truncation":  {func(o *appendOrder) { o.truncated(150) }, 100, false},
		"between two reported lengths":  {func(o *appendOrder) { o.reported(150) }, 120, false},
		"the kernel may ignore a reply": {func(o *appendOrder) { o.reported(150) }, 100, true},
		"after a short read":            {func(o *appendOrder) { o.readShort(20) }, 20, true},
		"after a failed write":          {func(o *appendOrder) { o.extended(150); o.failed() }, 100, true},
		"too many lengths": {func(o *appendOrder) {
			for length := range int64(2 * maxLengths) {
				o.reported(length)
			}
		}, maxLengths + 1, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			o := newAppendOrder()
			o.reported(100)
			c.before(o)
			if got := len(appendParts(o, 150, -1, c.offset)) > 0; got != c.appended {
				t.Errorf("%s: appended: %v", name, got)
			}
		})
	}
}

// failing is a file whose Sync fails.
type failing struct {
	files.File
	err error
}

func (f failing) Sync(context.Context) error { return f.err }

// After ENOSYS, the kernel lets every fsync succeed without asking.
func TestFsyncNeverFailsWithENOSYS(t *testing.T) {
	s := newSystem(nil, slog.New(slog.DiscardHandler))
	for _, err := range []error{syscall.ENOSYS, status.Error(codes.Unimplemented, "unknown method")} {
		handle, _ := s.addHandle(2, failing{err: err})
		if got := s.Fsync(nil, &fuse.FsyncIn{Fh: handle}); got != fuse.EIO {
			t.Errorf("%v: %v", err, got)
		}
	}
}
