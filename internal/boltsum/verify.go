package boltsum

import (
	"bytes"
	"errors"
	"io"
	"os"

	bolt "go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"
)

// minPages is the size of an empty database.
const minPages = 4

// content is what the pages of one transaction contain.
type content struct {
	sum    uint64
	seal   seal
	sealed bool // the seal is that of this content
}

// verify reads a whole database, while no other process can write it.
func verify(path string, o Options) (content, error) {
	f, err := os.Open(path)
	if err != nil {
		return content{}, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return content{}, err
	}
	if info.Size() < minPages*minPageSize {
		return content{}, damaged("it is truncated to %d bytes", info.Size())
	}
	var lock *bolt.DB // a read-only Open reads only the meta pages
	err = guarded(func() (err error) {
		lock, err = bolt.Open(path, 0, &bolt.Options{ReadOnly: true, Timeout: o.Bolt.Timeout})
		return err
	})
	if errors.Is(err, berrors.ErrInvalid) || errors.Is(err, berrors.ErrChecksum) || errors.Is(err, berrors.ErrVersionMismatch) {
		err = damaged("both meta pages are invalid")
	}
	if err != nil {
		return content{}, err
	}
	defer lock.Close()
	pageSize := uint64(lock.Info().PageSize)
	return file{f, pageSize, uint64(info.Size()) / pageSize}.verify(o.Salvage)
}

// file is a database that may be damaged.
type file struct {
	io.ReaderAt
	pageSize, pages uint64
}

func (f file) verify(salvage bool) (content, error) {
	last, other := f.meta(0), f.meta(1)
	if !last.valid || other.valid && other.tx > last.tx {
		last, other = other, last
	}
	c, err := f.content(last)
	c.sealed = c.seal == seal{last.tx, c.sum}
	switch {
	case err != nil, salvage:
		c.sealed = false // the next transaction also replaces a bad meta page
		return c, err
	case (!other.valid || other.tx+1 != last.tx) && (!c.sealed || f.mayContain(sealPrefix(last.tx+1))):
		return c, damaged("a meta page is invalid, so the last transaction may be lost")
	case !c.sealed && (c.seal.tx >= last.tx || f.hasLostSeal(other, c.seal)):
		return c, damaged("checksum mismatch")
	}
	return c, nil
}

// hasLostSeal tells damage from a transaction of an older version, which keeps the previous seal.
func (f file) hasLostSeal(previous meta, now seal) bool {
	before, _ := f.content(previous) // an unfinished transaction may have reused some of its pages
	return before.seal.tx == previous.tx && before.seal != now
}

// mayContain searches all pages, including the free ones.
func (f file) mayContain(text []byte) bool {
	for id := range f.pages - 1 {
		if two, err := f.read(id, 2); err != nil || bytes.Contains(two, text) {
			return true
		}
	}
	return false
}

func (f file) content(m meta) (c content, err error) {
	if m.pages > f.pages {
		return c, damaged("it is truncated to %d of %d pages", f.pages, m.pages)
	}
	w := walker{file: f, seen: make([]bool, m.pages)}
	err = w.buckets(m.root, func(bucket, key, value []byte) {
		if string(bucket) == sealBucket && string(key) == sealKey {
			c.seal = decodeSeal(value)
		} else {
			c.sum += hash(bucket, key, value)
		}
	})
	return c, err
}
