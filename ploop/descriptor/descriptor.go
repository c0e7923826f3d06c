// Package descriptor reads and writes the DiskDescriptor.xml of a ploop disk: its size, its image
// files, and the tree that its snapshots form.
//
// # FORMAT
//
//	Virtuozzo_disk_image            or any other name; a Version attribute must be 1.0
//	  Disk_Parameters
//	    Disk_size                   sectors of 512 bytes, as all lengths here
//	    Cylinders Heads Sectors     a geometry, whose product is the size
//	    Padding                     0
//	    Rollbacks                   optional, and only known to pstorage: Descriptor.Rollbacks
//	    Encryption                  optional; refused if it names an Engine or a KeyId
//	  StorageData/Storage           one, or one for each range of a split disk
//	    Start End                   the range
//	    Blocksize                   cluster size
//	    Preallocated                optional: 1
//	    Image                       one for each state
//	      GUID                      in braces
//	      Type                      Compressed; Plain if the lowest image has the plain contents
//	      File                      relative to the descriptor's directory
//	      MinimumSize               optional, and only known to pstorage: State.RawSize
//	  Snapshots
//	    TopGUID                     optional: the state that is written to
//	    Shot                        one for each state
//	      GUID ParentGUID           no parent: all zeros
//	      Temporary                 optional: to be merged when it has one child
//
// The image of a state has what differs from its parent's state. Files are within the descriptor's
// directory: others are refused, since a descriptor may come from somebody else.
//
// A rewrite keeps all other elements, attributes and comments, as the format demands. It is always
// in UTF-8.
package descriptor

import (
	"errors"
	"fmt"
	"math"
)

// Name is the usual name of the file.
const Name = "DiskDescriptor.xml"

const (
	sector = 512
	// MaxLength is the longest descriptor, in bytes.
	MaxLength = 4 << 20
	// MaxStates is the most states that a disk may have.
	MaxStates = 4096

	plain      = "Plain"
	compressed = "Compressed"

	rawSizeElement   = "MinimumSize"
	rollbacksElement = "Rollbacks"
)

// ErrInvalid: the descriptor cannot be used. The error says why.
var ErrInvalid = errors.New("invalid disk descriptor")

func invalid(format string, a ...any) error {
	return fmt.Errorf("%w: "+format, append([]any{ErrInvalid}, a...)...)
}

// Descriptor describes a disk.
type Descriptor struct {
	Size         int64 // bytes
	Cluster      int64 // bytes
	Raw          bool  // the lowest image has the plain contents of the disk
	Preallocated bool
	States       []State
	// Rollbacks counts how often the top was discarded, so that a client that reconnects can notice.
	// The top's image cannot show that, since snapshots and merges replace it too.
	Rollbacks uint64
	// Parts are the ranges of a split disk, in order; nil if it is not split. The fields above
	// describe the first one, except for Size. A split disk cannot be changed.
	Parts []Part

	top    GUID   // the file's GUID for the top; empty: Top
	source []byte // the file that was parsed, in UTF-8
}

// Part is a range of a split disk. It has an image for each state.
type Part struct {
	Size    int64 // bytes
	Cluster int64 // bytes
	Raw     bool
	Files   map[GUID]string
}

// State is the top of a disk, or a snapshot.
type State struct {
	ID        GUID
	Parent    GUID // None, or another state
	File      string
	Temporary string // why the state goes as soon as it has one child: the name of an element
	// RawSize is the least length of a snapshot's raw image, which has no header to record its
	// size. It is 0 if that is unknown, and means nothing unless IsRawSnapshot.
	RawSize int64

	origin GUID // of its elements in Descriptor.source
}

// Temporary is the usual value of State.Temporary.
const Temporary = "Temporary"

// temporaryMarks are all values of State.Temporary.
var temporaryMarks = []string{Temporary, "TemporaryZero", "TemporaryZeroSwap"}

// Split reports whether the disk consists of several ranges with images of their own.
func (d *Descriptor) Split() bool { return len(d.Parts) > 0 }

// IsRawSnapshot reports whether a state is a snapshot whose image has plain contents.
func (d *Descriptor) IsRawSnapshot(s State) bool { return d.Raw && s.Parent == None && s.ID != Top }

// Image is an image file of a state.
type Image struct {
	File string
	Raw  bool // it has plain contents
}

// Images returns the images of a state: one, or one for each part of a split disk.
func (d *Descriptor) Images(s State) (all []Image) {
	if !d.Split() {
		return []Image{{s.File, d.Raw && s.Parent == None}}
	}
	for _, p := range d.Parts {
		all = append(all, Image{p.Files[s.ID], p.Raw && s.Parent == None})
	}
	return all
}

// geometry returns cylinders, heads and sectors whose product is a number of sectors.
func geometry(total int64) (cylinders, heads, sectors int64) {
	heads, sectors = 16, 32
	for total%sectors != 0 {
		sectors /= 2
	}
	for total/sectors%heads != 0 {
		heads /= 2
	}
	return min(total/sectors/heads, math.MaxUint32), heads, sectors
}
