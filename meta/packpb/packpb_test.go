package packpb

import (
	"fmt"
	"math/rand/v2"
	"testing"
)

func TestParseEncoding(t *testing.T) {
	valid := map[string]Scheme{"": {}, "none": {}}
	for data := 2; data <= 8; data++ {
		for parity := 1; parity <= 3; parity++ {
			valid[fmt.Sprintf("%d+%d", data, parity)] = Scheme{data, parity}
		}
	}
	for text, want := range valid {
		if got, err := ParseEncoding(text); got != want || err != nil || want.Data > 0 && got.String() != text {
			t.Errorf("%q: %v, %v; want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"1+2", "9+1", "4+0", "4+4", "0+0", "10+2", "04+2", "4+2 ", "4 + 2", "4-2", "4+", "+2", "4", "k+m", "None", "zstd"} {
		if got, err := ParseEncoding(text); err == nil || got != (Scheme{}) {
			t.Errorf("%q: %v, %v; want an error", text, got, err)
		}
	}
}

func TestCheckCompression(t *testing.T) {
	for text, valid := range map[string]bool{"": true, "none": true, "zstd": true, "ZSTD": false, "lz4": false, "4+2": false} {
		if err := CheckCompression(text); (err == nil) != valid {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestSchemeFor(t *testing.T) {
	for _, c := range []struct {
		encoding, compression string
		replicas              int
		want                  Scheme
	}{
		{"", "", 3, Scheme{}},
		{None, None, 3, Scheme{}},
		{"4+2", None, 3, Scheme{4, 2}},
		{"8+3", Zstd, 2, Scheme{8, 3}},
		{None, Zstd, 3, Scheme{1, 2}},
		{"", Zstd, 1, Scheme{1, 0}},
	} {
		if got := SchemeFor(c.encoding, c.compression, c.replicas); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

// The names are those of files on chunk servers, so they must never change.
func TestShardNamesAreStable(t *testing.T) {
	for _, c := range []struct {
		name  ShardName
		file  uint64
		index uint32
	}{
		{ShardName{Pack: 1}, 0x4000_0000_0000_0000, 0x10},
		{ShardName{Pack: 0x123_45678, Number: 10, Copy: 0xbc}, 0x4000_bc00_0000_0123, 0x45678a},
		{ShardName{Pack: 1<<60 - 1, Number: 15, Copy: MaxCopy}, 0x7fff_ffff_ffff_ffff, 0xffffff},
	} {
		if file, index := c.name.Chunk(); file != c.file || index != c.index {
			t.Errorf("%+v: %#x.%#x, want %#x.%#x", c.name, file, index, c.file, c.index)
		}
	}
	if IsShard(FirstShardFile - 1) {
		t.Error("the highest file number of a volume counts as a shard")
	}
}

func TestShardNamesRoundTrip(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for range 10000 {
		name := ShardName{Pack: random.Uint64N(1<<60) >> random.IntN(60), Number: random.IntN(16), Copy: random.Uint32N(MaxCopy+1) >> random.IntN(23)}
		if file, index := name.Chunk(); !IsShard(file) || ShardIn(file, index) != name {
			t.Fatalf("%+v is chunk %#x.%#x, which is %+v", name, file, index, ShardIn(file, index))
		}
	}
}
