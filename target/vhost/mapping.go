package vhost

import (
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

var errFault = errors.New("shared memory is not accessible; its file was truncated or is out of space")

// mappings counts the mappings of this process.
var mappings atomic.Int64

// mapping is a range of a file that the hypervisor shares. The zero value is empty.
type mapping struct {
	data  []byte
	pages []byte // the whole pages that contain data
}

func mapFile(fd int, offset, size uint64) (mapping, error) {
	var stat unix.Stat_t
	if err := unix.Fstat(fd, &stat); err != nil {
		return mapping{}, err
	}
	length := uint64(stat.Size)
	withinFile := offset <= length && size <= length-offset
	if stat.Mode&unix.S_IFMT != unix.S_IFREG || !withinFile || size == 0 || size > maxMemory {
		return mapping{}, fmt.Errorf("%w: cannot map %d bytes at offset %d of a file of %d bytes", errProtocol, size, offset, length)
	}
	if mappings.Load() >= maxMappings {
		return mapping{}, fmt.Errorf("this host has reached the limit of %d regions of shared memory", maxMappings)
	}
	page := max(uint64(stat.Blksize), uint64(os.Getpagesize())) // the block of hugetlbfs is a huge page
	skip := offset % page
	pages, err := unix.Mmap(fd, int64(offset-skip), int((skip+size+page-1)/page*page), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return mapping{}, fmt.Errorf("cannot map shared memory: %w", err)
	}
	mappings.Add(1)
	// The daemon locks its own memory and may dump it, which it should not do with a guest's. The
	// mapping works either way.
	_, _ = unix.Munlock(pages), unix.Madvise(pages, unix.MADV_DONTDUMP)
	return mapping{data: pages[skip : skip+size : skip+size], pages: pages}, nil
}

func (m *mapping) unmap() {
	if m.pages != nil {
		_ = unix.Munmap(m.pages) // fails only for ranges that are not mappings
		mappings.Add(-1)
	}
	*m = mapping{}
}

// guarded calls f, and returns errFault if f touches a page that its file no longer has.
func guarded(f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		switch cause := recover().(type) {
		case nil:
		case interface{ Addr() uintptr }:
			err = errFault
		default:
			panic(cause)
		}
	}()
	return f()
}

// wordOf returns the aligned word that contains a byte, and the position of the byte's lowest bit
// in it. Go has no smaller atomic operations. The word is in the same page as the byte.
func wordOf(b *byte) (word *uint32, shift uint) {
	skip := int(uintptr(unsafe.Pointer(b)) % 4)
	return (*uint32)(unsafe.Add(unsafe.Pointer(b), -skip)), uint(8 * skip)
}

// load16 atomically reads the number at an even address.
func load16(b *byte) uint16 {
	word, shift := wordOf(b)
	return uint16(atomic.LoadUint32(word) >> shift)
}

// store16 atomically writes a number that only this process writes, as a full memory barrier. It
// adds the difference, which leaves the other half of the word alone.
func store16(b *byte, v uint16) {
	word, shift := wordOf(b)
	atomic.AddUint32(word, (uint32(v)-uint32(load16(b)))<<shift)
}
