package fsm

import (
	"testing"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/mirrorpb"
)

func TestAFormerPrimaryKeepsItsEncoding(t *testing.T) {
	b := treeBench(t)
	mustDo(t, b, promoting(0))
	mustDo(t, b, &fsmpb.SetAttributes{Path: "/west/d/a", Attributes: &fsmpb.Attributes{Encoding: "2+2", Compression: "zstd"}})
	changed := memberEntry("/d/a", 0x10, 1)
	changed.Attributes = &mirrorpb.Attributes{MaxIops: 9}
	b.receiveAfterDemotion(t, changed, memberEntry("/d/b", 0x20, 2))
	if own := b.lookup(t, "/west/d/a").Node.Own; own.Encoding != "2+2" || own.Compression != "zstd" || own.MaxIops != 9 {
		t.Errorf("its attributes are %v", own)
	}
}
