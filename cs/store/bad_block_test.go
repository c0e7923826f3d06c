package store

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pstorage/cs/chunk"
)

const badBlockLegend = `# The decision on a bad block, for every occasion, local state and set of answers.
#
# A group of letters is for one answer of the current members:
#   none, silent, absent, absent beside a silent member, discarded, matching the checksum,
#   equal to the local data, other data
# A letter in it is for one set of answers of the replicas that may have missed writes:
#   none, absent, discarded, matching the checksum, equal to the local data, other data,
#   other data and discarded; then the same beside a silent replica
#
# m: replace from a member   o: replace from another replica   w: wait      k: keep the data
# a: make absent             r: refuse to be the source        l: lose      .: leave corrupt
# A capital letter needs a committed warning.
#
# After the bar, no replica has a valid copy, and a letter is for one answer of the current members:
#   none, absent, and an invalid block that is unrelated, has the local data, has the local data and
#   checksum, has the checksum of the local data, matches the local checksum
# A + after it means that the block passes a trial without the members that are down.

`

// hashedBlock is the one state whose checksum is no CRC. The tests of this package have only CRCs.
const hashedBlock = "other data, hash"

// localBlock is a state of a bad block whose correct data is pattern(1, bs).
type localBlock struct {
	name  string
	code  uint32
	data  []byte
	facts facts
}

func localBlocks(h *chunk.Header) []localBlock {
	good, zero := pattern(1, bs), make([]byte, bs)
	sum, flipped := chunk.BlockSum(idA, 0, good), slices.Clone(good)
	flipped[7] ^= 1
	return []localBlock{
		{"bit flipped", sum, flipped, 0},
		{"other data", sum, pattern(2, bs), 0},
		{hashedBlock, sum, pattern(2, bs), 0},
		{"interrupted", sum, pattern(2, bs), noted},
		{"not yet written", sum, pattern(2, bs), notedOld},
		{"blank", sum, zero, 0},
		{"hole", sum, zero, hole},
		{"partial hole", sum, pattern(2, bs), hole},
		{"unreadable", sum, nil, 0},
		{"erased", h.Erased(0), good, 0},
		{"erased, blank", h.Erased(0), zero, 0},
		{"erased, unreadable", h.Erased(0), nil, 0},
		{"orphan", h.Erased(0), good, orphan},
	}
}

// occasions returns a scrub, and every kind of clearing.
func occasions() (names []string, all []facts) {
	names, all = []string{"scrub"}, []facts{scrubbing}
	for i := range 2 * 2 * 2 * 3 {
		names = append(names, []string{"power cut", "killed"}[i&1]+[]string{"", ", in flight"}[i>>1&1]+
			[]string{"", ", flushed"}[i>>2&1]+[]string{"", ", last", ", last resort"}[i>>3])
		all = append(all, killed.when(i&1 != 0)|inFlight.when(i&2 != 0)|flushedLayer.when(i&4 != 0)|
			lastOfItsRank.when(i>>3 > 0)|lastResort.when(i>>3 > 1))
	}
	return names, all
}

// eachDecision calls visit for every set of answers about a block.
func eachDecision(h *chunk.Header, occasion facts, l localBlock, visit func(b *badBlock, firstOfGroup bool)) {
	silent, absent, discarded := Answer{Kind: Silent}, AnswerOf(chunk.Absent, nil), AnswerOf(chunk.Zeros, nil)
	matching, equal, other := copyOf(pattern(1, bs)), copyOf(l.data), copyOf(pattern(3, bs))
	if l.data == nil {
		equal = other
	}
	sets := [][]Answer{{}, {absent}, {discarded}, {matching}, {equal}, {other}, {other, discarded}}
	for _, set := range sets {
		sets = append(sets, append([]Answer{silent}, set...))
	}
	for _, member := range []Answer{{}, silent, absent, {Kind: Marker, Incomplete: true}, discarded, matching, equal, other} {
		for i, others := range sets {
			b := newBadBlock(h, 0, l.code, l.data, occasion|l.facts)
			b.addMember(member)
			b.addOthers(others)
			for _, a := range others {
				b.note(a, otherLikely, l.name == hashedBlock && b.matches(a))
				b.note(a, otherProven, l.name == hashedBlock && b.matches(a))
			}
			visit(b, i == 0)
		}
	}
}

// eachInvalid calls visit for the answers without a valid copy that may corroborate a block.
func eachInvalid(h *chunk.Header, occasion facts, l localBlock, visit func(b *badBlock)) {
	invalid := func(data []byte, checksum uint32) Answer { return Answer{Invalid: []InvalidBlock{{data, checksum}}} }
	other, local := pattern(3, bs), l.data
	if local == nil {
		local = pattern(4, bs)
	}
	for _, a := range []Answer{{}, AnswerOf(chunk.Absent, nil), invalid(other, l.code+1), invalid(local, l.code+1), invalid(local, l.code),
		invalid(other, chunk.BlockSum(idA, 0, local)), invalid(pattern(1, bs), l.code+1)} {
		b := newBadBlock(h, 0, l.code, l.data, occasion|l.facts)
		b.addMember(a)
		visit(b)
	}
}

func letterOf(r blockRule) string {
	letter := string(".owkarl"[r.do])
	if r.from&(memberCopy|memberConfirmed|memberMarkerFits) != 0 {
		letter = "m"
	}
	if r.after != "" {
		return strings.ToUpper(letter)
	}
	return letter
}

// hasIntact reports whether a replica that has answered is known to have the block intact. No
// silent replica may delay its repair.
func hasIntact(f facts) bool {
	return f&(memberConfirmed|memberMarkerFits) != 0 || f&(flushedLayer|otherConfirmed|memberMarker) == flushedLayer|otherConfirmed
}

func TestEveryBadBlockIsDecidedAsRecorded(t *testing.T) {
	h := &chunk.Header{ID: idA, Layer: 1, Blocks: chunk.MinBlocks, Guarded: chunk.AllPages(chunk.MinBlocks)}
	text, used := badBlockLegend, map[blockRule]bool{}
	names, all := occasions()
	for i, occasion := range all {
		text += names[i] + "\n"
		for _, l := range localBlocks(h) {
			line := fmt.Sprintf("  %-18s", l.name)
			eachDecision(h, occasion, l, func(b *badBlock, firstOfGroup bool) {
				r := decideBlock(b.facts)
				if used[r] = true; firstOfGroup {
					line += " "
				}
				if line += letterOf(r); (r.do == replaceBlock) != b.answers[r.from].Found() {
					t.Errorf("%s, %s: rule %+v has the answer %v", names[i], l.name, r, b.answers[r.from].Kind)
				}
				if hasIntact(b.facts) && (r.do != replaceBlock && r.do != keepData || r.after != "") {
					t.Errorf("%s, %s: rule %+v ignores an intact block (facts %b)", names[i], l.name, r, b.facts)
				}
			})
			line += " | "
			eachInvalid(h, occasion, l, func(b *badBlock) {
				r := decideBlock(b.facts)
				if used[r], line = true, line+letterOf(r); r.corroborated {
					line += "+"
				}
			})
			text += line + "\n"
		}
	}
	for _, r := range slices.Concat(crashRules, scrubRules) {
		if !used[r] {
			t.Errorf("rule %+v never applies", r)
		}
	}
	golden(t, "bad-blocks.txt", text)
}
