package image

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/cs/disk/disktest"
	"pstorage/ploop/imagetest"
)

const testCluster = 32 << 10

// newFile creates an empty file.
func newFile(t testing.TB, m *disktest.Mem, name string) File {
	t.Helper()
	f, err := m.Create(name)
	if err == nil {
		err = m.SyncDir(".")
	}
	if err != nil {
		t.Fatal(err)
	}
	return imagetest.File{File: f}
}

func openFiles(t testing.TB, m *disktest.Mem, names ...string) (files []File) {
	t.Helper()
	for _, name := range names {
		f, err := m.Open(name)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, imagetest.File{File: f})
	}
	return files
}

func create(t testing.TB, m *disktest.Mem, name string, g Geometry) {
	t.Helper()
	f := newFile(t, m, name)
	if err := Create(f, g); err != nil {
		t.Fatal(err)
	}
	f.Close()
}

func open(t testing.TB, m *disktest.Mem, o Options, names ...string) *Disk {
	t.Helper()
	d, err := Open(openFiles(t, m, names...), o)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// sized is an image whose size is no multiple of a cluster, as others write them.
func sized(t testing.TB, m *disktest.Mem, name string, size int64) {
	t.Helper()
	f := openFiles(t, m, name)[0]
	l, err := openLayer(f)
	if err != nil {
		t.Fatal(err)
	}
	l.head.Size = size
	if _, err := f.WriteAt(l.head.encode(), 0); err != nil {
		t.Fatal(err)
	}
}

func TestAnImageIsABlockDevice(t *testing.T) {
	t.Parallel()
	blocktest.Run(t, func(t *testing.T, size int64) block.Device {
		m := disktest.NewMem(1)
		create(t, m, "a", Geometry{Version: 2, Size: size, Cluster: testCluster})
		sized(t, m, "a", size)
		return open(t, m, Options{}, "a")
	})
}

func TestAnImageAboveOthersIsABlockDevice(t *testing.T) {
	t.Parallel()
	blocktest.Run(t, func(t *testing.T, size int64) block.Device {
		m := disktest.NewMem(1)
		for _, name := range []string{"a", "b", "c"} {
			create(t, m, name, Geometry{Version: 1, Size: size, Cluster: testCluster})
			sized(t, m, name, size)
		}
		lower := open(t, m, Options{}, "a") // has zeros everywhere
		for at := int64(0); at < size; at += testCluster {
			if err := lower.allocate(nil, at/testCluster, func(int64) error { return nil }); err != nil {
				t.Fatal(err)
			}
		}
		if err := lower.Close(); err != nil {
			t.Fatal(err)
		}
		return open(t, m, Options{}, "a", "b", "c")
	})
}

func TestLayersReadAsOneDisk(t *testing.T) {
	m, rnd := disktest.NewMem(1), rand.New(rand.NewPCG(1, 1))
	const size = 20 * testCluster
	raw := newFile(t, m, "base")
	if err := raw.Truncate(size); err != nil {
		t.Fatal(err)
	}
	model := imagetest.New(size)
	names := []string{"base"}
	for i := range 5 {
		d := open(t, m, Options{RawCluster: testCluster}, names...)
		for range 20 {
			if err := model.Change(rnd, d, 100); err != nil {
				t.Fatal(err)
			}
		}
		model.Compare(t, d)
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
		name := fmt.Sprint(i)
		create(t, m, name, Geometry{Version: 1 + i%2, Size: size, Cluster: testCluster})
		names = append(names, name)
		d = open(t, m, Options{RawCluster: testCluster, ReadOnly: true}, names...)
		model.Compare(t, d)
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestDiscardedSpaceIsGivenBack(t *testing.T) {
	m := disktest.NewMem(1)
	create(t, m, "a", Geometry{Version: 2, Size: 1 << 20, Cluster: testCluster})
	empty, _ := m.Allocated("a")
	d := open(t, m, Options{}, "a")
	blocktest.Must(t, d, blocktest.Write(0, blocktest.Bytes(1, 1<<20)))
	full, _ := m.Allocated("a")
	if full < empty+1<<20 {
		t.Fatalf("%d bytes are written, and the file takes %d", 1<<20, full)
	}
	blocktest.Must(t, d, blocktest.Zero(block.Discard, 0, 1<<20))
	blocktest.Must(t, d, &block.Request{Op: block.Flush})
	if now, _ := m.Allocated("a"); now != empty {
		t.Errorf("after a discard of everything the file takes %d bytes; want %d", now, empty)
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	f := openFiles(t, m, "a")[0]
	if length, _ := f.Size(); length != testCluster {
		t.Errorf("the closed file has %d bytes; want no data behind the table's %d", length, testCluster)
	}
}

func TestAFullDiskFailsWritesAndNothingElse(t *testing.T) {
	m, rnd := disktest.NewMem(1), rand.New(rand.NewPCG(1, 1))
	create(t, m, "a", Geometry{Version: 2, Size: 1 << 20, Cluster: testCluster})
	d := open(t, m, Options{}, "a")
	model := imagetest.New(1 << 20)
	for range 10 {
		if err := model.Change(rnd, d, 64); err != nil {
			t.Fatal(err)
		}
	}
	used, _ := m.Allocated("a")
	m.Limit(used)
	r := blocktest.Write(0, make([]byte, 1<<20))
	r.Data = blocktest.Bytes(1, 1<<20)
	blocktest.Do(d, r)
	if r.Err == nil {
		t.Fatal("a write beyond the space succeeds")
	}
	m.Limit(0)
	blocktest.Must(t, d, r, &block.Request{Op: block.Flush})
	if err := d.Close(); err != nil {
		t.Error(err)
	}
}

func TestResizedDisksKeepTheirData(t *testing.T) {
	for version := 1; version <= 2; version++ {
		for _, layers := range []int{1, 2} {
			t.Run(fmt.Sprintf("Version%dLayers%d", version, layers), func(t *testing.T) {
				t.Parallel()
				resizes(t, version, layers)
			})
		}
	}
}

func resizes(t *testing.T, version, layers int) {
	m, rnd := disktest.NewMem(1), rand.New(rand.NewPCG(1, uint64(version)))
	const cluster = MinCluster // a table of a few clusters then has many entries
	model := imagetest.New(100 * cluster)
	var names []string
	for i := range layers {
		names = append(names, fmt.Sprint(i))
		create(t, m, names[i], Geometry{Version: version, Size: 100 * cluster, Cluster: cluster})
		d := open(t, m, Options{}, names...)
		for range 20 {
			if err := model.Change(rnd, d, 100); err != nil {
				t.Fatal(err)
			}
		}
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
	}
	d := open(t, m, Options{}, names...)
	for range 12 {
		size := (1 + rnd.Int64N(3000)) * cluster
		if err := d.Resize(size); err != nil {
			t.Fatal(err)
		}
		model.Resize(size)
		for range 5 {
			if err := model.Change(rnd, d, 100); err != nil {
				t.Fatal(err)
			}
		}
		model.Compare(t, d)
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	model.Compare(t, open(t, m, Options{ReadOnly: true}, names...))
	if report, err := Check(openFiles(t, m, names[layers-1])[0]); err != nil || len(report.Findings) > 0 {
		t.Errorf("%+v, %v", report, err)
	}
}

func TestWhoeverGoesOnAfterACrashHearsOfLosses(t *testing.T) {
	m := disktest.NewMem(1)
	create(t, m, "a", Geometry{Version: 2, Size: 1 << 20, Cluster: testCluster})
	open(t, m, Options{}, "a") // and its process is killed
	d := open(t, m, Options{}, "a")
	flush := func() error {
		r := &block.Request{Op: block.Flush}
		blocktest.Do(d, r)
		return r.Err
	}
	if err := flush(); err != nil {
		t.Errorf("a new user: %v", err)
	}
	block.Resumed(d)
	if err := flush(); err == nil {
		t.Error("who wrote before the crash is told that all is durable")
	}
	if err := flush(); err != nil {
		t.Errorf("again: %v", err)
	}
	if err := d.Close(); err != nil {
		t.Error(err)
	}
}
