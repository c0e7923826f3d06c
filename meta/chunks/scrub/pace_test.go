package scrub

import (
	"testing"
	"time"

	"pstorage/meta/config"
	"pstorage/meta/fsm"
)

func TestTheDefaultPaceCoversDisksOfAnySizeInTime(t *testing.T) {
	for _, disk := range []uint64{1 << 30, 16e12, 250e12} {
		for _, disks := range []uint64{3, 1000} {
			chunks := disk * disks / 3 / fsm.DefaultChunkSize
			paced := time.Duration(chunks) * chunkInterval(chunks, config.Parse(nil))
			reading := time.Duration(2*disk/readRate(nil, disk)) * time.Second
			if max(paced, reading) > period {
				t.Errorf("%d disks of %d bytes: paced for %v, reading for %v", disks, disk, paced, reading)
			}
		}
	}
}

func TestARateThatTheAdministratorHasSetIsNotRaised(t *testing.T) {
	if rate := readRate(map[string]string{"mds.wd.verify_rate": "1000"}, 16e12); rate != 1000 {
		t.Errorf("the rate is %d", rate)
	}
}
