package store

import (
	"errors"
	"fmt"
	"io/fs"
	"sort"
	"strings"
	"sync"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/storeapi"
)

// quarantineName is the directory for files that were set aside. Part of the format, as are the
// names in it:
//
//	quarantine/FFFFFFFFFFFFFFFF.IIIIIIII.NNNNNNNN.YYYYMMDDTHHMMSSZ[-K]
//
// in hexadecimal. F is the file id, I the index, and N the layer. The date says when the file was
// set aside, in UTC, and K distinguishes files of the same second. The files have the format of
// package chunk, belong to no replica, and may be deleted at any time.
const (
	quarantineName = "quarantine"
	quarantineDate = "20060102T150405Z"
)

// Bounds of the files set aside. When they are exceeded, the oldest files are deleted.
const (
	maxAsideFiles = 64
	maxAsideBytes = 1 << 30
)

// quarantine has the lock for setting files aside.
type quarantine struct {
	mu sync.Mutex // held while files are set aside
}

// Aside describes a file that was set aside.
type Aside struct {
	Name  string // path in the store's directory
	ID    chunk.ID
	Layer uint32
	When  time.Time
}

func asideName(id chunk.ID, layer uint32, date string) string {
	return fmt.Sprintf("%s/%016x.%08x.%08x.%s", quarantineName, id.File, id.Index, layer, date)
}

// parseAside decodes the name of a file that was set aside.
func parseAside(base string) (a Aside, ok bool) {
	rest, date, found := cutLast(base, ".")
	if !found || len(rest) != len("FFFFFFFFFFFFFFFF.IIIIIIII.NNNNNNNN") {
		return Aside{}, false
	}
	if _, err := fmt.Sscanf(rest, "%016x.%08x.%08x", &a.ID.File, &a.ID.Index, &a.Layer); err != nil {
		return Aside{}, false
	}
	day, _, _ := strings.Cut(date, "-")
	when, err := time.Parse(quarantineDate, day)
	a.Name, a.When = quarantineName+"/"+base, when
	// Both parsers accept text that asideName never writes.
	return a, err == nil && asideName(a.ID, a.Layer, when.Format(quarantineDate)) == quarantineName+"/"+rest+"."+day
}

func cutLast(s, sep string) (before, after string, found bool) {
	i := strings.LastIndex(s, sep)
	if i < 0 {
		return s, "", false
	}
	return s[:i], s[i+len(sep):], true
}

// asides returns the files that were set aside in a store's directory, oldest first. It ignores
// other files there.
func asides(fsys interface {
	List(name string) ([]string, error)
}, dir string) ([]Aside, error) {
	names, err := fsys.List(dir + "/" + quarantineName)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var all []Aside
	for _, n := range names {
		if a, ok := parseAside(n); ok {
			all = append(all, a)
		}
	}
	sort.SliceStable(all, func(i, j int) bool { return all[i].When.Before(all[j].When) })
	return all, err
}

// setAside moves the files of a bad replica to the quarantine directory, for inspection. Files that
// cannot be moved, or are too large, stay where they are.
func (s *Store) setAside(id chunk.ID, layers []uint32) {
	s.aside.mu.Lock()
	defer s.aside.mu.Unlock()
	for _, l := range layers {
		err := s.space.left()
		if err == nil {
			err = s.setLayerAside(id, l)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			s.logger.Warn("cannot quarantine the corrupt replica", "chunk", id.String(), "layer", l, "error", err)
		}
	}
}

func (s *Store) setLayerAside(id chunk.ID, layer uint32) error {
	from := s.layerName(id, layer)
	size, err := s.fs.Allocated(from)
	if err != nil {
		return err
	}
	if err := makeRoomAside(s.fs, s.dir, size); err != nil {
		return err
	}
	date := time.Now().UTC().Format(quarantineDate)
	to := asideName(id, layer, date)
	for k := 2; ; k++ {
		if _, err := s.fs.Allocated(s.dir + "/" + to); err != nil {
			break
		}
		to = asideName(id, layer, fmt.Sprintf("%s-%d", date, k))
	}
	if err := s.fs.Rename(from, s.dir+"/"+to); err != nil {
		return err
	}
	s.logger.Info("corrupt replica quarantined", "chunk", id.String(), "layer", layer, "file", to)
	return s.fs.SyncDir(s.dir + "/" + quarantineName)
}

// makeRoomAside deletes the oldest files until there is room for one more.
func makeRoomAside(fsys disk.FS, dir string, size int64) error {
	if size > maxAsideBytes {
		return fmt.Errorf("%w: its size of %d bytes exceeds the quarantine limit of %d bytes", storeapi.ErrNoSpace, size, maxAsideBytes)
	}
	if err := fsys.MkdirAll(dir + "/" + quarantineName); err != nil {
		return err
	}
	if err := fsys.SyncDir(dir); err != nil {
		return err
	}
	all, err := asides(fsys, dir)
	if err != nil {
		return err
	}
	total, sizes := size, make([]int64, len(all))
	for i, a := range all {
		sizes[i], _ = fsys.Allocated(dir + "/" + a.Name)
		total += sizes[i]
	}
	for i := 0; i < len(all) && (len(all)-i >= maxAsideFiles || total > maxAsideBytes); i++ {
		if err := fsys.Remove(dir + "/" + all[i].Name); err != nil {
			return err
		}
		total -= sizes[i]
	}
	return nil
}
