// Package position describes how far a cluster's metadata are committed. Chunk servers and metadata
// servers remember that, so that a metadata server whose folder was restored from an older copy
// finds out what it misses (R14).
//
// # Format
//
// A record is a file of 8 KiB with two slots, at 0 and 4096, which are written in turn; of the
// valid ones that with the higher turn counts. All numbers are little endian:
//
//	8 bytes "pstgpos1" · u64 turn · u64 generation · u64 term · i64 began · u64 index · u32 CRC32C of all before
//
// In headers of calls (Claim) a position is four decimal numbers with dots between: generation,
// term, began, index.
//
// # DESIGN
//
// Invariant: when Raise and Replace return, their position is at least in the operating system's
// memory, and after Sync on stable storage. If a power cut damages a slot, the other one is still
// valid, and one position older. Locks: Record.mu, held while the file is written.
package position

import (
	"fmt"
	"strconv"
	"strings"
)

// Position is a place in the history of a cluster's metadata: that of a committed entry of the Raft
// log. The zero value is the beginning.
type Position struct {
	Generation uint64 // how often the cluster was recovered (mds-recover); positions of different generations cannot be compared
	Term       uint64 // of the entry
	Began      int64  // when that term's first entry was written, unix ns; 0: not known. Two terms can have one number, if a server has forgotten its vote
	Index      uint64 // of the entry
}

// After tells whether p is later than the other, if both are of one history.
func (p Position) After(other Position) bool {
	switch {
	case p.Generation != other.Generation:
		return p.Generation > other.Generation
	case p.Term != other.Term:
		return p.Term > other.Term
	}
	return p.Index > other.Index
}

func (p Position) String() string { return fmt.Sprintf("entry %d of term %d", p.Index, p.Term) }

// Header is the header of a call that has a Claim.
const Header = "pstorage-seen"

// Claim is a caller's statement of what it has seen committed.
type Claim struct {
	Cluster  string // its id, in hexadecimal digits
	Who      string // a word and a number: "cs 3", "mds 2"
	Position Position
}

// Encode puts a claim into a header.
func (c Claim) Encode() string {
	p := c.Position
	return fmt.Sprintf("%s %d.%d.%d.%d %s", c.Cluster, p.Generation, p.Term, p.Began, p.Index, c.Who)
}

// maxClaim bounds a header that is read.
const maxClaim = 256

// Decode reads a claim from a header.
func Decode(s string) (c Claim, ok bool) {
	fields := strings.SplitN(s, " ", 3)
	if len(s) > maxClaim || len(fields) != 3 {
		return Claim{}, false
	}
	numbers := strings.Split(fields[1], ".")
	if len(numbers) != 4 {
		return Claim{}, false
	}
	for i, to := range []*uint64{&c.Position.Generation, &c.Position.Term, nil, &c.Position.Index} {
		var err error
		if to == nil {
			c.Position.Began, err = strconv.ParseInt(numbers[i], 10, 64)
		} else {
			*to, err = strconv.ParseUint(numbers[i], 10, 64)
		}
		if err != nil {
			return Claim{}, false
		}
	}
	c.Cluster, c.Who = fields[0], fields[2]
	return c, true
}
