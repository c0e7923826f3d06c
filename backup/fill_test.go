package backup

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"testing"

	"pstorage/blockstore/block"
)

func TestFillResumesAfterAFailure(t *testing.T) {
	const size, piece = 5<<20 + 512, 2 << 20
	broken := errors.New("broken")
	for seed := range uint64(10) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		source := block.NewMemory(size)
		scribble(t, rnd, source, 6)
		want := contents(t, source)
		s := Sink{Device: block.NewMemory(size)}
		fill := func(pieces int) error {
			s.Note = func(upto int64) error {
				if upto < s.Upto || !bytes.Equal(contents(t, s.Device)[:upto], want[:upto]) {
					t.Errorf("seed %d: noted %d after %d, or the data before it differs", seed, upto, s.Upto)
				}
				s.Upto = upto
				return nil
			}
			return Fill(t.Context(), s, func(from int64, yield func(int64, []byte) error) error {
				for at := from - from%piece; at < size; at += piece {
					if pieces--; pieces < 0 {
						return broken
					}
					data := bytes.Clone(want[at:min(at+piece, size)])
					must(t, yield(at, data))
					clear(data) // it is valid only during the call
				}
				return nil
			})
		}
		if err := fill(rnd.IntN(3)); !errors.Is(err, broken) {
			t.Fatalf("seed %d: got %v", seed, err)
		}
		if must(t, fill(3)); !bytes.Equal(contents(t, s.Device), want) {
			t.Errorf("seed %d: the device differs", seed)
		}
	}
}

func TestNonZeroYieldsRunsOfUnits(t *testing.T) {
	runs := map[int]string{}
	for at, run := range NonZero([]byte("\x00\x00a\x00\x00b\x00\x00\x00\x00c"), 2) {
		runs[at] = string(run)
	}
	if len(runs) != 2 || runs[2] != "a\x00\x00b" || runs[10] != "c" {
		t.Errorf("%#v", runs)
	}
}
