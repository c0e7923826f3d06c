package position

import (
	"bytes"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"pgregory.net/rapid"
)

var some = Position{Generation: 1, Term: 7, Began: 1766500000123456789, Index: 160}

func open(t *testing.T, path string) *Record {
	t.Helper()
	r, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestARecordKeepsTheLatestPosition(t *testing.T) {
	path := filepath.Join(t.TempDir(), "seen")
	r := open(t, path)
	older := Position{Generation: 1, Term: 6, Index: 900}
	if err := errors.Join(r.Raise(some), r.Raise(older)); err != nil || r.Get() != some {
		t.Fatalf("%v, %v", r.Get(), err)
	}
	if err := r.Close(); err != nil {
		t.Fatal(err)
	}
	r = open(t, path)
	if r.Get() != some {
		t.Fatalf("%v after opening it again", r.Get())
	}
	if err := errors.Join(r.Replace(older), r.Close()); err != nil {
		t.Fatal(err)
	}
	if r = open(t, path); r.Get() != older {
		t.Errorf("%v in place of what was replaced", r.Get())
	}
	if err := r.Close(); err != nil {
		t.Error(err)
	}
}

// A write that was cut off leaves the position before it.
func TestATornSlotLeavesTheOther(t *testing.T) {
	for at := range slotSize {
		path := filepath.Join(t.TempDir(), "seen")
		r := open(t, path)
		next := some
		next.Index++
		if err := errors.Join(r.Raise(some), r.Raise(next), r.Close()); err != nil {
			t.Fatal(err)
		}
		data, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		data[at] ^= 0x10 // the second turn is in the slot at 0
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		if r = open(t, path); r.Get() != some {
			t.Fatalf("byte %d: %v", at, r.Get())
		}
		_ = r.Close()
		data[slotGap+at] ^= 0x10
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		r, err = Open(path)
		if !errors.Is(err, ErrCorrupt) || !r.Get().IsZero() {
			t.Fatalf("byte %d of both: %v, %v", at, r.Get(), err)
		}
		if err := errors.Join(r.Raise(some), r.Close()); err != nil {
			t.Fatal(err)
		}
	}
}

func TestTheFormatStays(t *testing.T) {
	const slot = "70737467706f7331030000000000000001000000000000000700000000000000150d160b64de8318a000000000000000c84d73b8"
	if got := hex.EncodeToString(encodeSlot(3, some)); got != slot {
		t.Errorf("a slot is %s", got)
	}
	const header = "00ff 1.7.1766500000123456789.160 chunk server 1025"
	if got := (Claim{"00ff", "chunk server 1025", some}).Encode(); got != header {
		t.Errorf("a claim is %q", got)
	}
}

func TestClaimsComeThrough(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		n := rapid.Uint64()
		c := Claim{rapid.StringMatching("[0-9a-f]{32}").Draw(rt, "cluster"), rapid.StringMatching("[a-z]+ [0-9]+").Draw(rt, "who"),
			Position{n.Draw(rt, "generation"), n.Draw(rt, "term"), rapid.Int64().Draw(rt, "began"), n.Draw(rt, "index")}}
		if got, ok := Decode(c.Encode()); len(c.Encode()) <= maxClaim && (!ok || got != c) {
			rt.Fatalf("%+v became %+v", c, got)
		}
	})
}

func FuzzDecode(f *testing.F) {
	f.Add(Claim{"00ff", "chunk server 1025", some}.Encode())
	f.Fuzz(func(t *testing.T, s string) {
		c, ok := Decode(s)
		if !ok {
			return
		}
		if again, ok := Decode(c.Encode()); ok && again != c {
			t.Fatalf("%+v became %+v", c, again)
		}
	})
}

func FuzzDecodeSlot(f *testing.F) {
	f.Add(encodeSlot(3, some))
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) != slotSize {
			return
		}
		if turn, p, ok := decodeSlot(b); ok && !bytes.Equal(encodeSlot(turn, p), b) {
			t.Fatalf("%x became another slot", b)
		}
	})
}
