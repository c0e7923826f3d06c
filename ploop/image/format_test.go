package image

import (
	"bytes"
	"encoding/hex"
	"errors"
	"flag"
	"os"
	"path/filepath"
	"testing"

	"pstorage/blockstore/blocktest"
	"pstorage/cs/disk/disktest"
)

var update = flag.Bool("update", false, "write the golden files anew")

// golden compares a dump of a file's parts that are not zeros with what is expected.
func golden(t *testing.T, name string, f File) {
	t.Helper()
	length, err := f.Size()
	if err != nil {
		t.Fatal(err)
	}
	all := make([]byte, length)
	if err := readFull(f, all, 0); err != nil {
		t.Fatal(err)
	}
	var dump bytes.Buffer
	for at, line := 0, hex.Dump(all); at < len(all) && line != ""; at += 16 {
		end := bytes.IndexByte([]byte(line), '\n') + 1
		if len(bytes.Trim(all[at:min(at+16, len(all))], "\x00")) > 0 {
			dump.WriteString(line[:end])
		}
		line = line[end:]
	}
	path := filepath.Join("testdata", name+".hex")
	if *update {
		if err := os.WriteFile(path, dump.Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil || !bytes.Equal(want, dump.Bytes()) {
		t.Errorf("%s (%v):\n%s\nwant:\n%s", name, err, dump.Bytes(), want)
	}
}

func TestTheFormatStaysAsItIs(t *testing.T) {
	m := disktest.NewMem(1)
	for version, name := range []string{1: "version1", 2: "version2"} {
		if version == 0 {
			continue
		}
		create(t, m, name, Geometry{Version: version, Size: 1 << 20, Cluster: MinCluster})
		d := open(t, m, Options{}, name)
		if err := d.AddBitmap([16]byte{1, 2, 3}, 64<<10); err != nil {
			t.Fatal(err)
		}
		blocktest.Must(t, d, blocktest.Write(5*MinCluster, []byte("written first"+string(make([]byte, 499)))))
		blocktest.Must(t, d, blocktest.Write(2*MinCluster+512, []byte("written next"+string(make([]byte, 500)))))
		golden(t, name+"-open", openFiles(t, m, name)[0])
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
		golden(t, name, openFiles(t, m, name)[0])
	}
}

func TestBitmapsStayWithAClosedImage(t *testing.T) {
	m := disktest.NewMem(1)
	create(t, m, "a", Geometry{Version: 2, Size: 64 << 20, Cluster: MinCluster})
	d := open(t, m, Options{}, "a")
	for id, granularity := range map[byte]int64{1: 512, 2: 64 << 10} {
		if err := d.AddBitmap([16]byte{id}, granularity); err != nil {
			t.Fatal(err)
		}
	}
	blocktest.Must(t, d, blocktest.Write(1<<20, blocktest.Bytes(1, 4096)))
	for range 3 {
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
		report, err := Check(openFiles(t, m, "a")[0])
		if err != nil || len(report.Findings) > 0 || report.Unused > 0 {
			t.Errorf("%+v, %v", report, err)
		}
		d = open(t, m, Options{}, "a")
		if n := len(d.Bitmaps()); n != 2 {
			t.Fatalf("%d bitmaps", n)
		}
		for _, b := range d.Bitmaps() {
			if !b.Dirty(1<<20, 4096) || b.Dirty(0, 1<<20) || b.Dirty(1<<20+64<<10, 8<<20) {
				t.Errorf("the bitmap for %d bytes a bit is wrong", b.Granularity)
			}
		}
	}
	d = open(t, m, Options{}, "a") // the process was killed
	if n := len(d.Bitmaps()); n != 0 {
		t.Errorf("after a crash there are %d bitmaps", n)
	}
}

func TestUnknownFeaturesProtectAnImage(t *testing.T) {
	for flags, want := range map[uint64]error{0: nil, featureNecessary: ErrKept, featureTransit: ErrKept} {
		m := disktest.NewMem(1)
		create(t, m, "a", Geometry{Version: 2, Size: 1 << 20, Cluster: MinCluster})
		f := openFiles(t, m, "a")[0]
		l, err := openLayer(f)
		if err != nil {
			t.Fatal(err)
		}
		extension, err := encodeExtension([]feature{{magic: 7, flags: flags, data: []byte("abc")}}, MinCluster)
		if err != nil {
			t.Fatal(err)
		}
		l.head.extension, l.head.state = l.head.DataStart, stateExtension
		f.WriteAt(l.head.encode(), 0)
		f.WriteAt(extension, l.head.DataStart)
		if _, err := Open(openFiles(t, m, "a"), Options{ReadOnly: true}); err != nil {
			t.Errorf("flags %d, to read: %v", flags, err)
		}
		if _, err := Open(openFiles(t, m, "a"), Options{}); !errors.Is(err, want) {
			t.Errorf("flags %d, to write: %v; want %v", flags, err, want)
		}
	}
}

// Parallels Desktop marks an image that it has closed with its version.
func TestImagesWithAnUnknownMarkCountAsClosed(t *testing.T) {
	m := disktest.NewMem(1)
	create(t, m, "a", Geometry{Version: 2, Size: 1 << 20, Cluster: MinCluster})
	f := openFiles(t, m, "a")[0]
	if _, err := f.WriteAt([]byte("pd17"), 44); err != nil {
		t.Fatal(err)
	}
	if report, err := Check(f); err != nil || len(report.Findings) > 0 {
		t.Errorf("%+v, %v", report, err)
	}
	if err := open(t, m, Options{}, "a").Close(); err != nil {
		t.Error(err)
	}
}
