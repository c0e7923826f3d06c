package store

import (
	"errors"
	"io/fs"

	"pstorage/cs/disk"
)

const (
	heldName = "reserve.spare"
	// HeldReserve is the usual value of Options.HeldReserve.
	HeldReserve = 16 << 20
	// At most 1/heldPart of the reserve is held, and only if heldPart times as much is usable.
	heldPart = 4
	// heldMargin is released besides what a request needs, for the file system's own metadata.
	heldMargin = 1 << 20
)

// heldSpace is the part of the reserve that a file occupies, so that other programs cannot take it.
// The file shrinks when a discard or a merge needs space on a disk that has none left.
type heldSpace struct {
	fs    disk.FS
	name  string
	want  int64
	bytes int64
	// released is what the file has given up, and nothing has used yet. It need not show as free:
	// ext4 first refills the blocks that it reserves for root.
	released int64
}

func openHeldSpace(fsys disk.FS, dir string, want int64) heldSpace {
	h := heldSpace{fs: fsys, name: dir + "/" + heldName, want: want}
	if want > 0 {
		h.bytes, _ = fsys.Allocated(h.name) // the file may be missing
	}
	return h
}

// releaseHeldSpace empties the file, and reports whether that has freed space. After a power cut,
// provisional files and journaled writes need their space again, which may be in use by then.
func releaseHeldSpace(fsys disk.FS, dir string, want int64) bool {
	h := openHeldSpace(fsys, dir, want)
	if h.bytes > 0 {
		h.shrink(h.bytes)
	}
	return h.released > 0
}

// refill gives the file its full size, if enough space is usable. A failure is harmless, and a
// later call tries again.
func (h *heldSpace) refill(reserve, usable int64) (grown int64) {
	h.released = 0
	want := min(h.want, reserve/heldPart) / disk.RawUnit * disk.RawUnit
	if h.bytes >= want || usable < heldPart*want {
		return 0
	}
	file, err := h.fs.Open(h.name)
	if errors.Is(err, fs.ErrNotExist) {
		file, err = h.fs.Create(h.name)
	}
	if err != nil {
		return 0
	}
	defer file.Close()
	zeros, before := make([]byte, min(want, heldMargin)), h.bytes
	for at := int64(0); at < want && err == nil; { // from the start, because a crash can leave holes
		var n int
		n, err = file.WriteAt(zeros[:min(int64(len(zeros)), want-at)], at)
		at += int64(n)
		h.bytes = max(h.bytes, at)
	}
	return h.bytes - before
}

// remaining returns the space that is free or held.
func (h *heldSpace) remaining(free int64) int64 { return max(free, h.released) + h.bytes }

// lend makes sure that n bytes and a margin are free. If that fails, the caller's own write reports
// the lack of space.
func (h *heldSpace) lend(n, free int64) {
	if free = max(free, h.released); h.bytes > 0 && free < n+heldMargin/2 {
		h.shrink(n + heldMargin - free)
	}
	h.released = max(0, h.released-n)
}

func (h *heldSpace) shrink(n int64) {
	file, err := h.fs.Open(h.name)
	if errors.Is(err, fs.ErrNotExist) { // an administrator has deleted it
		h.bytes = 0
	}
	if err != nil {
		return
	}
	defer file.Close()
	if left := max(0, h.bytes-n) / disk.RawUnit * disk.RawUnit; file.Truncate(left) == nil {
		h.bytes, h.released = left, h.released+h.bytes-left
	}
}
