package image

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
	"pstorage/itest/harness/effort"
	"pstorage/ploop/imagetest"
)

// TestCrashesLoseOnlyWhatWasNotFlushed kills the process or the machine at a random step, again and
// again, and then looks at each sector.
func TestCrashesLoseOnlyWhatWasNotFlushed(t *testing.T) {
	for seed := range effort.Seeds(t, 60) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			crashes(t, seed)
		})
	}
}

func crashes(t *testing.T, seed uint64) {
	const size = 24 * MinCluster
	m, rnd := disktest.NewMem(seed), rand.New(rand.NewPCG(seed, 2))
	model := imagetest.New(size)
	names := []string{"base", "top"}[:1+seed%2]
	for _, name := range names {
		create(t, m, name, Geometry{Version: 1 + int(seed/2%2), Size: size, Cluster: MinCluster})
	}
	if len(names) == 2 {
		base := open(t, m, Options{}, "base")
		for range 10 {
			if err := model.Change(rnd, base, 20); err != nil {
				t.Fatal(err)
			}
		}
		if err := base.Close(); err != nil {
			t.Fatal(err)
		}
		model.Flushed()
	}
	for range 15 {
		m.Dies(1 + rnd.IntN(100))
		work(t, rnd, m, model, names)
		m.Restart(rnd.IntN(3) > 0)
		whole(t, m, names[len(names)-1])
		d := open(t, m, Options{}, names...)
		model.Recover(t, d)
	}
}

// work changes the disk until something fails.
func work(t *testing.T, rnd *rand.Rand, m *disktest.Mem, model *imagetest.Disk, names []string) {
	var files []File
	for _, name := range names {
		f, err := m.Open(name)
		if err != nil {
			return
		}
		files = append(files, imagetest.File{File: f})
	}
	d, err := Open(files, Options{})
	for err == nil {
		switch rnd.IntN(6) {
		case 0:
			r := &block.Request{Op: block.Flush}
			blocktest.Do(d, r)
			if err = r.Err; err == nil {
				model.Flushed()
			}
		case 1: // while something changes
			flushed := make(chan error)
			go func() { flushed <- d.Flush() }()
			err = errors.Join(model.Change(rnd, d, 30), <-flushed)
		default:
			err = model.Change(rnd, d, 30)
		}
	}
}

// whole checks the image that a crash has left.
func whole(t *testing.T, m *disktest.Mem, name string) {
	t.Helper()
	report, err := Check(openFiles(t, m, name)[0])
	if err != nil {
		t.Fatal(err)
	}
	if report.Fatal() {
		t.Fatalf("%+v", report.Findings)
	}
}

func TestNothingIsTrustedAfterAFailedSync(t *testing.T) {
	m := disktest.NewMem(1)
	create(t, m, "a", Geometry{Version: 2, Size: 1 << 20, Cluster: testCluster})
	d := open(t, m, Options{}, "a")
	blocktest.Must(t, d, blocktest.Write(0, blocktest.Bytes(1, 4096)))
	m.Fails(func(s disktest.Step) error {
		if s.Op == disktest.OpSync {
			return disk.ErrIO
		}
		return nil
	})
	flush := &block.Request{Op: block.Flush}
	blocktest.Do(d, flush)
	if flush.Err == nil {
		t.Fatal("the flush succeeds")
	}
	m.Fails(nil)
	write := blocktest.Write(0, blocktest.Bytes(2, 4096))
	blocktest.Do(d, flush, write)
	if flush.Err == nil || write.Err == nil {
		t.Errorf("later the device works on: %v, %v", flush.Err, write.Err)
	}
	if err := d.Close(); err == nil {
		t.Error("it closes without an error")
	}
	if report, err := Check(openFiles(t, m, "a")[0]); err != nil || !report.InUse {
		t.Errorf("the image counts as closed: %v", err)
	}
}
