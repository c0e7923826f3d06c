package image

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"pstorage/blockstore/blocktest"
	"pstorage/cs/disk/disktest"
	"pstorage/ploop/imagetest"
)

func TestRepairMendsWhatCheckFinds(t *testing.T) {
	const clusters = 8
	entry := func(n int, value uint32) func(*layer) {
		return func(l *layer) { l.table.set(int64(n), value) }
	}
	for _, c := range []struct {
		name, finding string
		damage        func(*layer)
		fatal         bool
		lost          int // the cluster that is lost
	}{
		{"NotClosed", "was not closed", func(l *layer) { l.head.state = stateOpen }, false, -1},
		{"Half", "partial cluster", func(l *layer) { l.file.Truncate((1+clusters)*MinCluster + 512) }, false, -1},
		{"OldExtension", "older than the data", func(l *layer) { l.head.extension = MinCluster }, false, -1},
		{"BehindTheFile", "beyond the end of the file", entry(3, 100), true, 3},
		{"InTheTable", "not cluster-aligned", func(l *layer) { l.head.DataStart = 2 * MinCluster }, true, 0},
		{"Twice", "referenced twice", func(l *layer) { l.table.set(3, l.table.get(2)) }, true, 3},
		{"Cut", "beyond the end of the file", func(l *layer) { l.file.Truncate(clusters * MinCluster) }, true, clusters - 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := disktest.NewMem(1)
			create(t, m, "a", Geometry{Version: 2, Size: clusters * MinCluster, Cluster: MinCluster})
			d := open(t, m, Options{}, "a")
			for n := range int64(clusters) {
				blocktest.Must(t, d, blocktest.Write(n*MinCluster, blocktest.Bytes(uint64(n), MinCluster)))
			}
			if err := d.Close(); err != nil {
				t.Fatal(err)
			}
			f := openFiles(t, m, "a")[0]
			l, err := openLayer(f)
			if err != nil {
				t.Fatal(err)
			}
			c.damage(l)
			f.WriteAt(l.head.encode(), 0)
			f.WriteAt(l.table.encode(0, clusters), headerSize)
			report, err := Check(f)
			if err != nil || !strings.Contains(fmt.Sprint(report.Findings), c.finding) || report.Fatal() != c.fatal {
				t.Fatalf("%+v, %v", report, err)
			}
			if _, err := Repair(f, false); errors.Is(err, ErrDamaged) != c.fatal {
				t.Errorf("without force: %v", err)
			}
			if _, err := Repair(f, true); err != nil {
				t.Fatal(err)
			}
			if report, err := Check(f); err != nil || len(report.Findings) > 0 {
				t.Errorf("after the repair: %+v, %v", report, err)
			}
			d = open(t, m, Options{ReadOnly: true}, "a")
			for n := range int64(clusters) {
				r := blocktest.Read(n*MinCluster, MinCluster)
				blocktest.Must(t, d, r)
				if good := string(r.Data) == string(blocktest.Bytes(uint64(n), MinCluster)); good != (int(n) != c.lost) {
					t.Errorf("cluster %d: %v", n, good)
				}
			}
		})
	}
}

func TestHostileImagesAreRefusedQuickly(t *testing.T) {
	for name, change := range map[string]func(b []byte){
		"TooManyClusters": func(b []byte) { binary.LittleEndian.PutUint32(b[32:], 1<<32-1) },
		"TableBeyondFile": func(b []byte) { binary.LittleEndian.PutUint32(b[32:], 1<<20) },
		"NoCluster":       func(b []byte) { binary.LittleEndian.PutUint32(b[28:], 0) },
		"HugeCluster":     func(b []byte) { binary.LittleEndian.PutUint32(b[28:], 1<<31) },
		"HugeDisk":        func(b []byte) { binary.LittleEndian.PutUint64(b[36:], 1<<63) },
		"BiggerThanTable": func(b []byte) { binary.LittleEndian.PutUint64(b[36:], 1<<20) },
		"DataInTable":     func(b []byte) { binary.LittleEndian.PutUint32(b[48:], 0) },
		"DataInCluster":   func(b []byte) { binary.LittleEndian.PutUint32(b[48:], 9) },
		"DataFarAway":     func(b []byte) { binary.LittleEndian.PutUint32(b[48:], 1<<31) },
		"Converting":      func(b []byte) { b[52] = flagConverting },
		"Type":            func(b []byte) { b[16] = 3 },
		"Magic":           func(b []byte) { b[0] = 'w' },
	} {
		m := disktest.NewMem(1)
		create(t, m, "a", Geometry{Version: 2, Size: 8 * MinCluster, Cluster: MinCluster})
		f := openFiles(t, m, "a")[0]
		b := make([]byte, headerSize)
		f.ReadAt(b, 0)
		change(b)
		f.WriteAt(b, 0)
		if _, err := Open([]File{f}, Options{}); err == nil {
			t.Errorf("%s: it is opened", name)
		}
	}
}

func TestMergedLayersReadAsBefore(t *testing.T) {
	for _, raw := range []bool{false, true} {
		m, rnd := disktest.NewMem(1), rand.New(rand.NewPCG(1, 1))
		const size = 50 * MinCluster
		o := Options{}
		if raw {
			o.RawCluster = MinCluster
			if err := newFile(t, m, "a").Truncate(size); err != nil {
				t.Fatal(err)
			}
		} else {
			create(t, m, "a", Geometry{Version: 2, Size: size, Cluster: MinCluster})
		}
		model := imagetest.New(size)
		for names := []string{"a"}; len(names) < 4; names = append(names, fmt.Sprint(len(names))) {
			if len(names) > 1 {
				create(t, m, names[len(names)-1], Geometry{Version: 2, Size: size, Cluster: MinCluster})
			}
			d := open(t, m, o, names...)
			for range 20 {
				if err := model.Change(rnd, d, 40); err != nil {
					t.Fatal(err)
				}
			}
			if err := d.Close(); err != nil {
				t.Fatal(err)
			}
		}
		merge(t, m, Options{}, "1", "2", false)
		model.Compare(t, open(t, m, Options{ReadOnly: true, RawCluster: o.RawCluster}, "a", "1"))
		merge(t, m, o, "a", "1", true)
		model.Compare(t, open(t, m, Options{ReadOnly: true, RawCluster: o.RawCluster}, "a"))
	}
}

func merge(t *testing.T, m *disktest.Mem, o Options, lower, upper string, lowest bool) {
	t.Helper()
	d := open(t, m, o, lower)
	if err := d.Merge(open(t, m, Options{ReadOnly: true}, upper), lowest); err != nil {
		t.Fatal(err)
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
}
