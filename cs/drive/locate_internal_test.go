package drive

import (
	"os"
	"path/filepath"
	"testing"
)

func TestUdevKnowsADiskByItsWholeUUID(t *testing.T) {
	disks, _ := List()
	if len(disks) == 0 {
		t.Skip("needs a block device")
	}
	d, udev := disks[len(disks)-1], t.TempDir()
	record := filepath.Join(udev, "data", "b"+d.attribute("dev"))
	if err := os.Mkdir(filepath.Dir(record), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(record, []byte("S:disk/by-uuid/1234\nE:ID_FS_UUID=1234\nE:ID_FS_TYPE=ext4\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if !d.recordedIn(udev, "1234") || d.recordedIn(udev, "123") {
		t.Error("the record was misread")
	}
}
