package fuse

import "slices"

// maxLengths bounds kernelLengths for a file that another host keeps extending.
const maxLengths = 64

// kernelLengths is the set of lengths of which the kernel may hold one for a file. There can be
// several, because the kernel ignores a reply that has raced with a write. The zero value stands
// for a file that the kernel has not been told of.
type kernelLengths struct {
	known []int64
	any   bool // the kernel may hold any length
}

func (k *kernelLengths) set(length int64) { *k = kernelLengths{known: []int64{length}} }

func (k *kernelLengths) add(length int64) {
	switch {
	case slices.Contains(k.known, length):
	case len(k.known) == maxLengths:
		k.any = true
	default:
		k.known = append(k.known, length)
	}
}

// raise notes that the kernel has written up to an offset.
func (k *kernelLengths) raise(end int64) {
	for i, length := range k.known {
		k.known[i] = max(length, end)
	}
	slices.Sort(k.known)
	k.known = slices.Compact(k.known)
}

func (k *kernelLengths) unknown() bool { return k.any || len(k.known) == 0 }

// includes reports whether an append can begin at an offset.
func (k *kernelLengths) includes(offset int64) bool {
	return k.unknown() || slices.Contains(k.known, offset)
}

// allAbove reports whether no part of an append can begin at an offset.
func (k *kernelLengths) allAbove(offset int64) bool {
	return !k.unknown() && offset < slices.Min(k.known)
}
