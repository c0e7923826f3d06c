package chunk

import (
	"bytes"
	"encoding/binary"
	"errors"
	"flag"
	"hash/crc32"
	"os"
	"path/filepath"
	"testing"

	"pgregory.net/rapid"
)

var update = flag.Bool("update", false, "rewrite the golden files")

var sample = Header{ID: ID{File: 0x1122334455667788, Index: 0x99aabbcc}, Layer: 7, Blocks: MinBlocks}

// sampleFile is a file with one code of each kind, and the data of one block. In one without lost
// blocks, the fourth code is Absent.
func sampleFile(h Header) []byte {
	file := make([]byte, h.DataOffset(3))
	h.Encode(file)
	block := bytes.Repeat([]byte("pstorage"), BlockSize/8)
	copy(file[h.DataOffset(2):], block)
	codes := make([]uint32, h.Blocks)
	codes[1], codes[2] = Zeros, BlockCRC(h.ID, 2, block)
	if h.Lossy || !h.Legacy {
		codes[3] = Lost
	}
	if table := EncodeCodes(file[CodeOffset(0):], codes); !h.Plain() {
		h.EncodeTable(table, 0)
	}
	return file
}

func TestFormatsNeverChange(t *testing.T) {
	for name, h := range map[string]Header{
		"v3.chunk":           {Legacy: true},
		"v4.chunk":           {Legacy: true, Lossy: true},
		"v4-converted.chunk": {Legacy: true, Lossy: true, Converted: true, Guarded: 1},
		"v5.chunk":           {Guarded: 1},
	} {
		h.ID, h.Layer, h.Blocks = sample.ID, sample.Layer, sample.Blocks
		t.Run(name, func(t *testing.T) { checkGolden(t, name, h) })
	}
}

func checkGolden(t *testing.T, name string, expect Header) {
	golden, got := filepath.Join("testdata", name), sampleFile(expect)
	if *update {
		if err := os.WriteFile(golden, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Fatal("files written now differ from the golden file")
	}
	h, err := DecodeHeader(want)
	if err != nil || h != expect {
		t.Fatalf("the golden file decodes to %+v, %v", h, err)
	}
	last := Absent
	if expect.Lossy || !expect.Legacy {
		last = Lost
	}
	var codes [4]uint32
	DecodeCodes(codes[:], h.DecodeTable(want[CodeOffset(0):CodeOffset(4)], 0))
	if codes[3] != last || codes[0] != Absent || codes[1] != Zeros || !Verify(sample.ID, 2, codes[2], want[h.DataOffset(2):]) {
		t.Fatalf("the golden file's codes are %x", codes)
	}
}

func TestDataBeginInTheirPhase(t *testing.T) {
	for blocks := uint32(MinBlocks); blocks <= MaxBlocks; blocks *= 2 {
		h := Header{Blocks: blocks}
		start, table := h.DataOffset(0), HeaderSize+TableSize(blocks)
		if start%dataUnit != dataPhase || start < table || start >= table+dataUnit {
			t.Errorf("data of %d blocks begin at %d", blocks, start)
		}
	}
}

func TestHeaderSurvivesEncoding(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		h := Header{
			ID:      ID{File: rapid.Uint64().Draw(t, "file"), Index: rapid.Uint32().Draw(t, "index")},
			Layer:   rapid.Uint32().Draw(t, "layer"),
			Blocks:  MinBlocks << rapid.IntRange(0, 8).Draw(t, "size"),
			Legacy:  rapid.Bool().Draw(t, "legacy"),
			Guarded: Pages(rapid.Uint64().Draw(t, "guarded")),
		}
		h.Lossy = h.Legacy && rapid.Bool().Draw(t, "lossy")
		h.Converted = h.Legacy && rapid.Bool().Draw(t, "converted")
		p := make([]byte, HeaderSize)
		h.Encode(p)
		if got, err := DecodeHeader(p); err != nil || got != h {
			t.Fatalf("%+v became %+v, %v", h, got, err)
		}
	})
}

func TestDamagedHeaderIsRefused(t *testing.T) {
	p := make([]byte, HeaderSize)
	for bit := range HeaderSize * 8 {
		sample.Encode(p)
		p[bit/8] ^= 1 << (bit % 8)
		if _, err := DecodeHeader(p); !errors.Is(err, ErrFormat) {
			t.Fatalf("a header with bit %d flipped: %v", bit, err)
		}
	}
}

func TestMisdirectedBlockDoesNotVerify(t *testing.T) {
	data := bytes.Repeat([]byte{0xa5}, BlockSize)
	id := ID{File: 5, Index: 6}
	sum := BlockSum(id, 7, data)
	switch {
	case !Verify(id, 7, sum, data):
		t.Error("a block in its place does not verify")
	case Verify(id, 8, sum, data), Verify(ID{5, 7}, 7, sum, data), Verify(ID{6, 6}, 7, sum, data):
		t.Error("a block verifies in another's place")
	}
}

func TestSumIsNeverACode(t *testing.T) {
	// The CRC is linear: from any seed, four bytes can be chosen to give any sum.
	for _, want := range []uint32{Absent, Zeros, Lost, LeastSum, LeastSum + 1} {
		data := append(make([]byte, BlockSize-4), forge(seed(ID{1, 2}, 3), BlockSize-4, want)...)
		got := BlockCRC(ID{1, 2}, 3, data)
		if expect := max(want, LeastSum); got != expect {
			t.Errorf("a sum that computes to %d is %d, want %d", want, got, expect)
		}
	}
}

// A damaged table must not make the store give up blocks of which there are good copies.
func TestLostIsDamageInAFileWithoutLosses(t *testing.T) {
	raw := EncodeCodes(make([]byte, 16), []uint32{Absent, Zeros, Lost, LeastSum})
	for lossy, want := range map[bool]uint32{false: Header{}.Entry(2, Lost), true: Lost} {
		var codes [4]uint32
		DecodeCodes(codes[:], Header{Legacy: true, Lossy: lossy}.DecodeTable(bytes.Clone(raw), 0))
		if codes != [4]uint32{Absent, Zeros, want, LeastSum} {
			t.Errorf("lossy %t: codes %v", lossy, codes)
		}
	}
	for _, sum := range []uint32{0, 1, 2} {
		data := append(make([]byte, BlockSize-4), forge(seed(ID{1, 2}, 3), BlockSize-4, sum)...)
		if !Verify(ID{1, 2}, 3, LeastSum, data) || HasData(Lost) {
			t.Errorf("data whose sum computes to %d do not verify", sum)
		}
	}
}

func TestADamagedMarkerReadsAsAChecksum(t *testing.T) {
	h := sample
	h.Guarded = AllPages(MaxBlocks)
	otherLayer, otherChunk := h, h
	otherLayer.Layer++
	otherChunk.ID.Index++
	for block := uint32(0); block < MaxBlocks; block += 61 {
		for code := range LeastSum {
			damaged := []uint32{code, otherLayer.Entry(block, code), otherChunk.Entry(block, code), h.Entry(block+128, code)}
			for bit := range 32 {
				damaged = append(damaged, h.Entry(block, code)^1<<bit)
			}
			for _, entry := range damaged {
				if got := binary.LittleEndian.Uint32(h.DecodeTable(binary.LittleEndian.AppendUint32(nil, entry), block)); !HasData(got) {
					t.Fatalf("block %d: the entry %#x reads as code %d", block, entry, got)
				}
			}
		}
	}
}

func TestOtherVersionsAreRefused(t *testing.T) {
	p := make([]byte, HeaderSize)
	for _, v := range []uint32{0, losslessVersion - 1, guardedVersion + 1} {
		sample.Encode(p)
		binary.LittleEndian.PutUint32(p[8:], v)
		binary.LittleEndian.PutUint32(p[32:], crc32.Checksum(p[:32], castagnoli))
		if _, err := DecodeHeader(p); !errors.Is(err, ErrFormat) {
			t.Errorf("version %d: %v", v, err)
		}
	}
}

func FuzzDecodeHeader(f *testing.F) {
	p := make([]byte, HeaderSize)
	sample.Encode(p)
	f.Add(p)
	f.Add(p[:40])
	for _, h := range []Header{{Blocks: MinBlocks}, {Blocks: MinBlocks, Legacy: true, Lossy: true, Guarded: 1}} {
		h.Encode(p)
		f.Add(bytes.Clone(p))
	}
	f.Fuzz(func(t *testing.T, p []byte) {
		h, err := DecodeHeader(p)
		if err != nil {
			if !errors.Is(err, ErrFormat) {
				t.Fatalf("unmarked error %v", err)
			}
			return
		}
		again := make([]byte, HeaderSize)
		h.Encode(again)
		if !bytes.Equal(again, p[:HeaderSize]) {
			t.Fatal("a header that decodes is not what encoding gives")
		}
	})
}

func FuzzCodes(f *testing.F) {
	f.Add([]byte{0, 0, 0, 0, 1, 0, 0, 0, 0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, p []byte) {
		p = p[:len(p)/CodeSize*CodeSize]
		codes := make([]uint32, len(p)/CodeSize)
		DecodeCodes(codes, p)
		if got := EncodeCodes(make([]byte, len(p)), codes); !bytes.Equal(got, p) {
			t.Fatalf("%x became %x", p, got)
		}
		h := Header{ID: sample.ID, Guarded: AllPages(MaxBlocks)}
		p = p[:min(len(p), MaxBlocks*CodeSize)]
		if got := h.EncodeTable(h.DecodeTable(bytes.Clone(p), 0), 0); !bytes.Equal(got, p) {
			t.Fatalf("the entries %x became %x", p, got)
		}
	})
}
