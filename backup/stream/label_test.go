package stream

import (
	"bytes"
	"strings"
	"testing"
)

func TestChosenUUIDsLeaveTheComparedFieldsAlone(t *testing.T) {
	plain := sampleHeader()
	for _, change := range []func(*Header){
		func(h *Header) { h.Snapshot, h.Contents = ID{7}, h.Snapshot },
		func(h *Header) { h.Base, h.BaseContents = ID{7}, h.Base },
		func(h *Header) { h.Snapshot, h.Contents, h.Base, h.BaseContents = ID{7}, h.Snapshot, ID{7}, h.Base },
		func(h *Header) { h.Name = "/not/a/uuid@x" },
	} {
		h := plain
		change(&h)
		p := h.encode()
		got, _, err := decodeHeader(p)
		if err != nil || got != h || !got.Same(&plain) || !bytes.Equal(p[16:nameAt], plain.encode()[16:nameAt]) {
			t.Errorf("%+v is read as %+v: %v", h, got, err)
		}
	}
}

func TestALongNameKeepsItsEndBesideUUIDs(t *testing.T) {
	h := sampleHeader()
	h.Contents, h.Name = ID{7}, strings.Repeat("v", MaxName-2)+"@s"
	if got, _, err := decodeHeader(h.encode()); err != nil || got.Contents != h.Contents || !strings.HasSuffix(got.Name, "v@s") {
		t.Errorf("%+v: %v", got, err)
	}
}
