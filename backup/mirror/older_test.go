package mirror

import (
	"testing"

	"pstorage/meta/mirrorpb"
)

func TestAnOlderSiteGuardsTheDiskOfAMaskedLUN(t *testing.T) {
	for _, masked := range []bool{false, true} {
		disk := &mirrorpb.Entry{Path: "/ct/DiskDescriptor.xml"}
		lun := &mirrorpb.Entry{Path: "/iscsi/t/1", Lun: &mirrorpb.Lun{Disk: disk.Path, Masked: masked, Marked: true}}
		if !withhold(&mirrorpb.Tree{Entries: []*mirrorpb.Entry{disk, lun}}) || disk.Guarded != masked {
			t.Errorf("masked %v: %v", masked, disk)
		}
	}
}
