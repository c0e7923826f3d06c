package backup

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"pstorage/blockstore/block"
)

// lateDevice executes the requests in flight in any order.
type lateDevice struct{ block.Device }

func (d lateDevice) Submit(batch []*block.Request) {
	for _, r := range batch {
		go d.Device.Submit([]*block.Request{r})
	}
}

func TestAPatchEqualsItsChangesInOrder(t *testing.T) {
	const size = 3 << 20
	for seed := range byte(8) {
		data := rand.NewChaCha8([32]byte{seed})
		random := rand.New(data)
		device, want := block.NewMemory(size), make([]byte, size)
		patch := NewPatch(lateDevice{device}, 0)
		for range 200 {
			offset := random.Int64N(1 + random.Int64N(size))
			length := min(random.Int64N(2<<random.IntN(22)), size-offset)
			if random.IntN(2) == 0 {
				offset, length = offset&^511, length&^511
			}
			var err error
			switch part := want[offset:][:length]; random.IntN(4) {
			case 0:
				clear(part)
				err = patch.Zero(t.Context(), offset, length)
			case 1:
				clear(part)
				err = patch.Write(t.Context(), offset, length, bytes.NewReader(part))
			default:
				_, _ = data.Read(part)
				err = patch.Write(t.Context(), offset, length, bytes.NewReader(part))
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		got := make([]byte, size)
		if err := patch.Flush(); err != nil {
			t.Fatal(err)
		}
		if err := ReadAt(device, got, 0); err != nil || !bytes.Equal(got, want) {
			t.Errorf("seed %d: the device differs (%v)", seed, err)
		}
	}
}
