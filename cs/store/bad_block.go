package store

import (
	"bytes"

	"pstorage/cs/chunk"
)

// Other asks other replicas for a block of a layer.
type Other func(layer, block uint32) Answer

// Answer is the reply to an Other.
type Answer struct {
	Kind AnswerKind
	Data []byte // of a Copy
	Code uint32 // of a Marker: chunk.Absent, chunk.Zeros or chunk.Lost
	// Incomplete says that beside the replica with the Marker, another one was Silent.
	Incomplete bool
	// Invalid has the blocks of the replicas that were asked and fail their checksums.
	Invalid []InvalidBlock
}

// InvalidBlock is a block that does not match its checksum.
type InvalidBlock struct {
	Data     []byte
	Checksum uint32
}

// AnswerKind says what the replicas that were asked have of a block.
type AnswerKind uint8

const (
	NoCopy AnswerKind = iota // they lack the block, or it is corrupt there too
	Silent                   // one that may have it has not responded
	Marker                   // the block has no data
	Copy                     // data that matches that replica's checksum
)

// AnswerOf returns the Answer of a replica that has read a block with this code.
func AnswerOf(code uint32, data []byte) Answer {
	if chunk.HasData(code) {
		return Answer{Kind: Copy, Data: data}
	}
	return Answer{Kind: Marker, Code: code}
}

// Found reports whether a replica has the block, with or without data.
func (a Answer) Found() bool { return a.Kind == Copy || a.Kind == Marker }

func askAll(others []Other, layer, block uint32) (all []Answer) {
	for _, ask := range others {
		all = append(all, ask(layer, block))
	}
	return all
}

// maxBurst is the length in bytes up to which a CRC32C detects every change. So two blocks with the
// same CRC differ over a longer stretch, and so do two with the same hash, except by chance.
const maxBurst = 4

// badBlock collects the facts about a block that does not match its checksum.
type badBlock struct {
	id      chunk.ID
	number  uint32
	code    uint32
	data    []byte // nil if the disk cannot read it
	facts   facts
	answers map[facts]Answer // the first that has established each fact
}

// newBadBlock examines the local block. data is nil if it is unreadable.
func newBadBlock(h *chunk.Header, number, code uint32, data []byte, known facts) *badBlock {
	b := &badBlock{id: h.ID, number: number, code: code, data: data, answers: map[facts]Answer{}}
	b.facts = known | unreadable.when(data == nil) | (blank | wiped).when(data != nil && isBlank(data)) |
		(erased | wiped).when(code == h.Erased(number))
	return b
}

// addMember adds the answer of the replicas whose blocks are current.
func (b *badBlock) addMember(a Answer) {
	b.note(a, memberSilent, a.Kind == Silent || a.Incomplete)
	b.note(a, memberMarker, a.Kind == Marker)
	b.note(a, memberMarkerFits, b.fits(a))
	b.note(a, memberCopy, a.Kind == Copy)
	b.note(a, memberConfirmed, b.matches(a) || b.equals(a))
	b.addInvalid(a.Invalid)
}

// addInvalid adds the blocks of other replicas that are bad too.
func (b *badBlock) addInvalid(all []InvalidBlock) {
	for _, other := range all {
		a := Answer{Kind: Copy, Data: other.Data}
		b.note(a, invalidEqual, b.equals(a))
		b.note(a, invalidTwin, b.equals(a) && other.Checksum == b.code)
		b.note(a, invalidConfirms, b.data != nil && chunk.Verify(b.id, b.number, other.Checksum, b.data))
		b.note(a, invalidMatch, b.matches(a))
	}
}

// addOthers adds the answers of replicas that may have missed writes.
func (b *badBlock) addOthers(all []Answer) {
	var marker Answer
	for _, a := range all {
		b.note(a, otherSilent, a.Kind == Silent)
		b.note(a, otherCopy, a.Kind == Copy)
		b.note(a, otherConfirmed, b.matches(a) || b.equals(a))
		b.note(a, otherLikely, b.matchesHash(a) || b.equals(a))
		b.note(a, otherProven, b.matchesHash(a) || b.matches(a) && b.data != nil && burst(b.data, a.Data) <= maxBurst)
		b.addInvalid(a.Invalid)
		if a.Kind == Marker && a.Code >= marker.Code { // any marker before Absent
			marker = a
		}
	}
	b.note(marker, otherMarkerFits, b.fits(marker))
}

func (b *badBlock) note(a Answer, fact facts, holds bool) {
	if holds && b.facts&fact == 0 {
		b.facts, b.answers[fact] = b.facts|fact, a
	}
}

// matches reports whether a copy matches the local checksum.
func (b *badBlock) matches(a Answer) bool {
	return a.Kind == Copy && chunk.Verify(b.id, b.number, b.code, a.Data)
}

// matchesHash is matches for a checksum that is no CRC. Different versions of a block often share
// a CRC, but share a hash as rarely as damage passes it.
func (b *badBlock) matchesHash(a Answer) bool {
	return b.matches(a) && chunk.BlockCRC(b.id, b.number, a.Data) != b.code
}

// equals reports whether a copy equals the local data.
func (b *badBlock) equals(a Answer) bool { return a.Kind == Copy && bytes.Equal(a.Data, b.data) }

// fits reports whether the block may take a marker. Only a discard leaves data behind.
func (b *badBlock) fits(a Answer) bool {
	return a.Kind == Marker && (a.Code == chunk.Zeros || b.facts&blank != 0)
}

// burst returns the length of the stretch from the first to the last byte in which a and b differ.
func burst(a, b []byte) int {
	from, to := 0, len(a)
	for from < to && a[from] == b[from] {
		from++
	}
	for from < to && a[to-1] == b[to-1] {
		to--
	}
	return to - from
}
