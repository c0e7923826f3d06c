package boltsum

import (
	"bytes"
	"encoding/binary"
	"hash/fnv"
)

// This file reads version 2 of bbolt's format. bbolt's own check cannot be used on a damaged file,
// because it follows invalid offsets in a goroutine whose panic ends the process.
//
//	page            0 u64 ID   8 u16 type   10 u16 elements   12 u32 further pages   16 elements
//	branch element  0 u32 offset of the key   4 u32 its size   8 u64 child page
//	leaf element    0 u32 flags   4 u32 offset of the key   8 u32 its size   12 u32 size of the value
//	bucket          0 u64 root page   8 u64 sequence   16 the page itself, if the root is 0
//	meta page       32 u64 root page   56 u64 pages   64 u64 transaction   72 u64 FNV-1a of 16 to 71
const (
	minPageSize = 4096
	headerSize  = 16 // of a page, and of a bucket
	elementSize = 16
	metaPages   = 2

	branchPage = 1
	leafPage   = 2
	bucketFlag = 1
)

var native = binary.NativeEndian

type meta struct {
	valid           bool
	root, pages, tx uint64
}

func (f file) read(first, count uint64) ([]byte, error) {
	p := make([]byte, count*f.pageSize)
	if _, err := f.ReadAt(p, int64(first*f.pageSize)); err != nil {
		return nil, damaged("page %d: %v", first, err)
	}
	return p, nil
}

func (f file) meta(id uint64) meta {
	p, err := f.read(id, 1)
	if err != nil {
		return meta{}
	}
	h := fnv.New64a()
	if h.Write(p[headerSize:72]); h.Sum64() != native.Uint64(p[72:]) {
		return meta{}
	}
	return meta{true, native.Uint64(p[32:]), native.Uint64(p[56:]), native.Uint64(p[64:])}
}

// walker reads each page of a transaction at most once.
type walker struct {
	file
	seen []bool
}

func (w walker) page(id uint64) ([]byte, error) {
	if id < metaPages || id >= uint64(len(w.seen)) {
		return nil, damaged("page %d does not exist", id)
	}
	p, err := w.read(id, 1)
	if err != nil {
		return nil, err
	}
	count := 1 + uint64(native.Uint32(p[12:]))
	if native.Uint64(p) != id || id+count > uint64(len(w.seen)) {
		return nil, damaged("page %d has an invalid header", id)
	}
	for i := id; i < id+count; i++ {
		if w.seen[i] {
			return nil, damaged("page %d is used twice", i)
		}
		w.seen[i] = true
	}
	if count == 1 {
		return p, nil
	}
	return w.read(id, count)
}

// buckets visits the entries of all buckets.
func (w walker) buckets(root uint64, visit func(bucket, key, value []byte)) error {
	top := tree{walker: w, flags: bucketFlag, visit: func(name, bucket []byte) error {
		t := tree{walker: w, visit: func(key, value []byte) error { visit(name, key, value); return nil }}
		switch {
		case len(bucket) == headerSize:
			return t.descend(native.Uint64(bucket), nil)
		case len(bucket) < 2*headerSize || native.Uint64(bucket) != 0 || native.Uint64(bucket[headerSize:]) != 0:
			return damaged("a bucket is invalid")
		}
		return t.node(bucket[headerSize:], nil)
	}}
	return top.descend(root, nil)
}

// tree visits the entries of one B+tree, and checks that a search would find each.
type tree struct {
	walker
	flags uint32 // of all entries
	visit func(key, value []byte) error
	last  []byte
}

func (t *tree) descend(id uint64, first []byte) error {
	p, err := t.page(id)
	if err != nil {
		return err
	}
	return t.node(p, first)
}

// node visits a page. first is the key under which its parent has it, if there is one.
func (t *tree) node(p, first []byte) (err error) {
	id, kind, count := native.Uint64(p), native.Uint16(p[8:]), int(native.Uint16(p[10:]))
	if kind != leafPage && (kind != branchPage || count == 0) || headerSize+count*elementSize > len(p) {
		return damaged("page %d has an invalid header", id)
	}
	for i := 0; i < count && err == nil; i++ {
		e := p[headerSize+i*elementSize:]
		switch key, value := element(kind, e); {
		case bytes.Compare(key, t.last) <= 0, i == 0 && first != nil && !bytes.Equal(key, first):
			err = damaged("page %d has an invalid key", id)
		case kind == branchPage:
			err = t.descend(native.Uint64(e[8:]), key)
		case native.Uint32(e) != t.flags:
			err = damaged("page %d has invalid flags", id)
		default:
			t.last, err = key, t.visit(key, value)
		}
	}
	return err
}

// element decodes the element with which e begins. It returns no key if that exceeds the page.
func element(kind uint16, e []byte) (key, value []byte) {
	field := func(i int) uint64 { return uint64(native.Uint32(e[4*i:])) }
	at, keySize, valueSize := field(0), field(1), uint64(0)
	if kind == leafPage {
		at, keySize, valueSize = field(1), field(2), field(3)
	}
	if at+keySize+valueSize > uint64(len(e)) {
		return nil, nil
	}
	return e[at:][:keySize], e[at+keySize:][:valueSize]
}
