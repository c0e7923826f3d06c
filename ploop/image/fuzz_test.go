package image

import (
	"bytes"
	"encoding/binary"
	"testing"

	"pstorage/blockstore/blocktest"
	"pstorage/cs/disk/disktest"
)

// fuzzLimit keeps a fuzzed image small: what is beyond it is tested with hostile values below.
const fuzzLimit = 1 << 24

func FuzzImage(f *testing.F) {
	m := disktest.NewMem(1)
	for version := 1; version <= 2; version++ {
		create(f, m, "a", Geometry{Version: version, Size: 3 * MinCluster, Cluster: MinCluster})
		d := open(f, m, Options{}, "a")
		blocktest.Do(d, blocktest.Write(MinCluster, blocktest.Bytes(1, 512)))
		if err := d.Close(); err != nil {
			f.Fatal(err)
		}
		file := openFiles(f, m, "a")[0]
		length, _ := file.Size()
		all := make([]byte, length)
		if err := readFull(file, all, 0); err != nil {
			f.Fatal(err)
		}
		f.Add(all[:headerSize+3*entrySize], uint32(length))
		if err := m.Remove("a"); err != nil {
			f.Fatal(err)
		}
	}
	f.Fuzz(fuzzImage)
}

// fuzzImage repairs a file that begins with b, and then uses it as a disk.
func fuzzImage(t *testing.T, b []byte, length uint32) {
	b = append(b, make([]byte, max(0, headerSize-len(b)))...)
	if head, err := decodeHeader(b); err == nil && (head.Size > fuzzLimit || head.DataStart > fuzzLimit || head.Cluster > 1<<20) {
		return
	}
	m := disktest.NewMem(1)
	file := newFile(t, m, "a")
	if _, err := file.WriteAt(b, 0); err != nil {
		t.Fatal(err)
	}
	if err := file.Truncate(int64(length % fuzzLimit)); err != nil {
		t.Fatal(err)
	}
	if _, err := Repair(file, true); err != nil {
		return
	}
	if report, err := Check(file); err != nil || len(report.Findings) > 0 {
		t.Fatalf("after a repair: %v, %+v", err, report)
	}
	d := open(t, m, Options{}, "a")
	if size := d.Size(); size > 0 {
		blocktest.Must(t, d, blocktest.Read(0, size), blocktest.Write(0, blocktest.Bytes(1, int(size))))
		if err := d.Resize(2 * size); err != nil {
			t.Fatal(err)
		}
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
}

func FuzzExtension(f *testing.F) {
	bitmap := storedBitmap{sectors: 8, granularity: 1, parts: []uint64{0, 1, 5}}
	extension, err := encodeExtension([]feature{{magic: magicBitmap, data: bitmap.encode()}, {magic: 5, flags: 3}}, MinCluster)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(extension[checkedFrom:])
	f.Fuzz(func(t *testing.T, b []byte) {
		whole := append(binary.LittleEndian.AppendUint64(nil, magicExtension), make([]byte, checkedFrom-8)...)
		whole = append(whole, b...)
		copy(whole[8:], sumOf(b))
		features, err := decodeExtension(whole)
		if err != nil {
			return
		}
		for _, f := range features {
			if s, err := decodeBitmap(f.data); err == nil && !bytes.HasPrefix(f.data, s.encode()) {
				t.Errorf("%x is read as %+v", f.data, s)
			}
		}
		again, err := encodeExtension(features, roundUp(int64(len(whole))+featureHead, 8))
		if err != nil {
			t.Fatal(err)
		}
		if more, err := decodeExtension(again); err != nil || len(more) != len(features) {
			t.Errorf("%d features, then %d: %v", len(features), len(more), err)
		}
	})
}
