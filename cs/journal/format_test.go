package journal

import (
	"bytes"
	"errors"
	"flag"
	"os"
	"path/filepath"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk/disktest"
	"pstorage/itest/harness/blockdata"
)

var update = flag.Bool("update", false, "rewrite the golden files")

// sampleFile is the beginning of a journal with a record of each kind.
func sampleFile(t *testing.T) []byte {
	m := disktest.NewMem(1)
	j := begun(t, m, Options{})
	must(t, j.Append(sample(1, 2)))
	must(t, j.Sync())
	must(t, j.Append(sample(2, 0)))
	must(t, errors.Join(j.Sync(), j.Confirm()))
	file := make([]byte, ringOffset+int(j.Head().Off))
	_, err := j.f.ReadAt(file, 0)
	must(t, err)
	return file
}

func TestTheFormatNeverChanges(t *testing.T) {
	got := sampleFile(t)
	golden := filepath.Join("testdata", "v3.journal")
	if *update {
		must(t, os.WriteFile(golden, got, 0o644))
	}
	want, err := os.ReadFile(golden)
	must(t, err)
	if !bytes.Equal(got, want) {
		t.Fatal("journals written now differ from the golden file of version 3")
	}
}

func TestEveryVersionIsReplayed(t *testing.T) {
	for _, name := range []string{"v1.journal", "v2.journal"} {
		file, err := os.ReadFile(filepath.Join("testdata", name))
		must(t, err)
		m := disktest.NewMem(1)
		_, err = begun(t, m, Options{}).f.WriteAt(file, 0)
		must(t, err)
		j := opened(t, m, 2, Options{})
		if want := (header{testID, testRing, 2, Position{0, 2 << runShift}, 2 << runShift}); j.header != want {
			t.Errorf("%s: header %+v, want %+v", name, j.header, want)
		}
		if got := replayed(t, j, map[int]Record{1: sample(1, 2), 2: sample(2, 0)}); len(got) != 2 {
			t.Errorf("%s: replayed records %v, want two", name, got)
		}
		if r, err := decodeHead(file[ringOffset+unit+2*chunk.BlockSize:], testID.seed()); err != nil || r.Synced != 2<<runShift+1 {
			t.Errorf("%s: the second record is %+v, %v; want the first to be durable", name, r, err)
		}
	}
}

func TestATornRecordIsNotReplayedEvenIfItsChecksumsMatch(t *testing.T) {
	m := disktest.NewMem(1)
	j := begun(t, m, Options{})
	r := sample(1, 1)
	r.Data = blockdata.Colliding(1, chunk.BlockSize)
	r.Sums[0] = chunk.BlockSum(r.ID, r.First, r.Data)
	must(t, j.Append(r))
	must(t, j.Sync())
	must(t, j.put(blockdata.Colliding(2, chunk.BlockSize), unit)) // what an earlier lap has left there
	if got := replayed(t, opened(t, m, 2, Options{}), nil); len(got) != 0 {
		t.Errorf("replayed records %v, want none", got)
	}
}

func TestDamagedBytesAreRefused(t *testing.T) {
	head := header{id: testID, size: testRing, generation: 3, start: Position{512, 1 << runShift}}.encode()
	for bit := range len(head) * 8 {
		head[bit/8] ^= 1 << (bit % 8)
		if _, err := decodeHeader(head); !errors.Is(err, ErrFormat) {
			t.Fatalf("a header with bit %d flipped: %v", bit, err)
		}
		head[bit/8] ^= 1 << (bit % 8)
	}
	r := sample(1, 2)
	r.tags = make([]byte, 2*tagSize)
	p := make([]byte, r.length())
	r.encode(p, testID.seed())
	for bit := range unit * 8 {
		p[bit/8] ^= 1 << (bit % 8)
		if _, err := decodeHead(p, testID.seed()); !errors.Is(err, ErrFormat) {
			t.Fatalf("a record with bit %d flipped: %v", bit, err)
		}
		p[bit/8] ^= 1 << (bit % 8)
	}
	if _, err := decodeHead(p, ID{}.seed()); !errors.Is(err, ErrFormat) {
		t.Fatalf("another journal's record: %v", err)
	}
	r.Data = append([]byte{1}, r.Data[1:]...)
	if r.verify() {
		t.Error("damaged data match their sums")
	}
}

func FuzzHeader(f *testing.F) {
	f.Add(header{id: testID, size: testRing, generation: 3, start: Position{512, 1 << runShift}}.encode())
	f.Add(header{id: testID, size: testRing, generation: 3}.encode(Entry{chunk.ID{File: 7, Index: 2}, 3, 1 << runShift}))
	f.Fuzz(func(t *testing.T, p []byte) {
		h, err := decodeHeader(p)
		if err != nil {
			if !errors.Is(err, ErrFormat) {
				t.Fatalf("unmarked error %v", err)
			}
			return
		}
		if p[8] == Version && !bytes.Equal(h.encode(decodeListed(p)...), p[:page]) {
			t.Fatal("a header that decodes is not what encoding gives")
		}
	})
}

func TestLostBlocksAreRecorded(t *testing.T) {
	r := Record{ID: chunk.ID{File: 1}, Layer: 2, First: 3, Blocks: 4, Code: chunk.Lost}
	p := make([]byte, r.length())
	r.encode(p, testID.seed())
	if p[48] != 3 || p[49]|p[50]|p[51] != 0 {
		t.Errorf("the code in the record is % x", p[48:52])
	}
	if got, err := decodeHead(p, testID.seed()); err != nil || !same(got, r) || got.Sums != nil {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestACodeIsNoSum(t *testing.T) {
	r := sample(1, 2)
	r.Sums[1] = chunk.Lost
	p := make([]byte, r.length())
	r.encode(p, testID.seed())
	if got, err := decodeHead(p, testID.seed()); !errors.Is(err, ErrFormat) {
		t.Errorf("%+v, %v", got, err)
	}
}

func FuzzRecord(f *testing.F) {
	for n := range 3 {
		r := sample(n, n)
		if n == 2 {
			r.tags = make([]byte, n*tagSize)
		}
		p := make([]byte, r.length())
		r.encode(p, testID.seed())
		f.Add(p)
	}
	for _, r := range []Record{{Blocks: 3, Code: chunk.Lost}, {Layer: 2, Code: entryCode}} {
		p := make([]byte, r.length())
		r.encode(p, testID.seed())
		f.Add(p)
	}
	f.Fuzz(func(t *testing.T, p []byte) {
		if len(p) >= recordFixed { // let the fuzzer get behind the checksum
			if _, s, err := decodeFixed(p); err == nil && len(p) >= s.head() {
				sum := headSum(testID.seed(), p, s)
				p[4], p[5], p[6], p[7] = byte(sum), byte(sum>>8), byte(sum>>16), byte(sum>>24)
			}
		}
		r, err := decodeHead(p, testID.seed())
		if err != nil {
			if !errors.Is(err, ErrFormat) {
				t.Fatalf("unmarked error %v", err)
			}
			return
		}
		again := make([]byte, r.shape().head())
		r.encode(again, testID.seed())
		if !bytes.Equal(again, p[:len(again)]) {
			t.Fatal("a record that decodes is not what encoding gives")
		}
	})
}
