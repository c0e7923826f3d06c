package disk_test

import (
	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
)

func init() { disk.NewMemoryFS = func() disk.FS { return disktest.NewMem(1) } }
