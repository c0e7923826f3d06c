package leader

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/metapb"
)

func TestALargeMapOfDeadBlocksIsSentInPages(t *testing.T) {
	bits := make([]byte, 2048)
	var rest []*metapb.DeadBlocks
	for offset := range int64(16 << 10) { // 32 MiB
		rest = append(rest, &metapb.DeadBlocks{Offset: offset, Bits: bits})
	}
	for len(rest) > 0 {
		page := firstPage(rest)
		if size := proto.Size(&metapb.GetCopyReply{Dead: page}); len(page) == 0 || page[0] != rest[0] || size > 2*deadPageBytes {
			t.Fatalf("a page has %d entries in %d bytes", len(page), size)
		}
		rest = rest[len(page):]
	}
}
