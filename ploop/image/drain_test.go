package image

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"pstorage/cs/disk/disktest"
	"pstorage/ploop/imagetest"
)

// TestADrainedDiskKeepsWhatWasFlushed kills the process or the machine while the top image is given
// up, and the disk is written to and flushed.
func TestADrainedDiskKeepsWhatWasFlushed(t *testing.T) {
	for seed := range uint64(60) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			drains(t, seed)
		})
	}
}

func drains(t *testing.T, seed uint64) {
	const size = 24 * MinCluster
	m, rnd := disktest.NewMem(seed), rand.New(rand.NewPCG(seed, 2))
	model := imagetest.New(size)
	names := []string{"a", "b", "c"}
	for i, name := range names { // each has something
		create(t, m, name, Geometry{Version: 2, Size: size, Cluster: MinCluster})
		d := open(t, m, Options{}, names[:i+1]...)
		for range 10 {
			if err := model.Change(rnd, d, 20); err != nil {
				t.Fatal(err)
			}
		}
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
	}
	model.Flushed()
	m.Dies(1 + rnd.IntN(1200))
	drained := drainAndWrite(t, rnd, m, model, names)
	m.Kill()
	m.Restart(rnd.IntN(3) > 0)
	if f, err := m.Open("done"); err == nil { // the commit is durable
		f.Close()
		names = names[:2]
	} else if drained {
		t.Fatal("the commit is lost")
	}
	for _, name := range names {
		whole(t, m, name)
	}
	model.Recover(t, open(t, m, Options{}, names...))
}

// drainAndWrite does what Drain does, and changes and flushes the disk meanwhile. It reports
// whether the top is gone.
func drainAndWrite(t *testing.T, rnd *rand.Rand, m *disktest.Mem, model *imagetest.Disk, names []string) bool {
	below := func(write bool) (*Disk, error) {
		var files []File
		for _, name := range names[:2] {
			f, err := m.Open(name)
			if err != nil {
				return nil, err
			}
			files = append(files, imagetest.File{File: f})
		}
		return Open(files, Options{ReadOnly: !write})
	}
	commit := func() error {
		if _, err := m.Create("done"); err != nil {
			return err
		}
		return m.SyncDir(".")
	}
	var files []File
	for _, name := range names {
		f, err := m.Open(name)
		if err != nil {
			return false
		}
		files = append(files, imagetest.File{File: f})
	}
	d, err := Open(files, Options{})
	if err != nil {
		return false
	}
	err = d.beginDrain(below)
	for _, cluster := range rnd.Perm(int(d.Size() / MinCluster)) { // Drain, with all else in between
		for n := rnd.IntN(3); n > 0 && err == nil; n-- {
			err = model.Change(rnd, d, 20)
		}
		if err != nil {
			return false
		}
		flushed := make(chan error)
		go func() { flushed <- d.Flush() }()
		err = d.drainCluster(int64(cluster))
		if err = errors.Join(err, <-flushed); err == nil {
			model.Flushed()
		}
	}
	return err == nil && d.endDrain(commit) == nil
}
