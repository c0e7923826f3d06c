package store

import (
	"errors"
	"hash/crc32"
	"io/fs"
	"maps"
	"path"
	"slices"
	"sync"

	"pstorage/cs/disk"
)

// directories creates, syncs and removes the directories of chunk files. A new directory becomes
// durable together with its entries, so creating a provisional file needs no sync.
type directories struct {
	fs      disk.FS
	use     [lockStripes]sync.RWMutex // held exclusively to remove a directory; taken in ascending order
	durable sync.Map                  // has the directories whose own names are known to be durable
}

// lockStripes keeps the sync of a directory's removal from delaying all other directories.
const lockStripes = 256

func stripeOf(dir string) uint32 { return crc32.ChecksumIEEE([]byte(path.Base(dir))) % lockStripes }

// create creates a file, and its directory if necessary. A file that exists already was left by a
// crash, and belongs to no replica.
func (d *directories) create(name string) (disk.File, error) {
	use := &d.use[stripeOf(path.Dir(name))]
	use.RLock()
	defer use.RUnlock()
	f, err := d.fs.Create(name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		err = d.fs.MkdirAll(path.Dir(name))
	case errors.Is(err, fs.ErrExist):
		err = d.fs.Remove(name)
	default:
		return f, err
	}
	if err != nil {
		return nil, err
	}
	return d.fs.Create(name)
}

// sync makes directories and their entries durable, and returns the results by name.
func (d *directories) sync(names []string) map[string]error {
	stripes := map[uint32]bool{}
	for _, name := range names {
		stripes[stripeOf(name)] = true
	}
	for _, stripe := range slices.Sorted(maps.Keys(stripes)) {
		d.use[stripe].RLock()
		defer d.use[stripe].RUnlock()
	}
	needs := map[string][]string{}
	for _, name := range names {
		needs[name] = []string{name}
		if _, ok := d.durable.Load(name); !ok { // an earlier process may also have left it unsynced
			needs[name] = append(needs[name], path.Dir(name), path.Dir(path.Dir(name)))
		}
	}
	all := slices.Concat(slices.Collect(maps.Values(needs))...)
	slices.Sort(all)
	all = slices.Compact(all)
	errs, results := make([]error, len(all)), map[string]error{}
	_ = parallel(len(all), func(i int) error {
		errs[i] = d.fs.SyncDir(all[i])
		return nil
	})
	for name, needed := range needs {
		for _, dir := range needed {
			i, _ := slices.BinarySearch(all, dir)
			results[name] = errors.Join(results[name], errs[i])
		}
		if results[name] == nil {
			d.durable.Store(name, nil)
		}
	}
	return results
}

// syncOrRemove makes the removal of files durable, and removes their directory if it is empty. Only
// the latter delays the creation of files.
func (d *directories) syncOrRemove(dir string) error {
	use := &d.use[stripeOf(dir)]
	use.RLock()
	empty, err := d.syncUnlessEmpty(dir)
	use.RUnlock()
	if !empty {
		return err
	}
	use.Lock()
	defer use.Unlock()
	if empty, err := d.syncUnlessEmpty(dir); !empty {
		return err
	}
	d.durable.Delete(dir)
	if err := d.fs.Remove(dir); err != nil {
		return err
	}
	return d.fs.SyncDir(path.Dir(dir))
}

func (d *directories) syncUnlessEmpty(dir string) (empty bool, err error) {
	names, err := d.fs.List(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	case err != nil:
		return false, err
	case len(names) > 0:
		return false, d.fs.SyncDir(dir)
	}
	return true, nil
}
