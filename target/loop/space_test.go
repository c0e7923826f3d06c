package loop

import (
	"bytes"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore/block"
)

// fullDevice has no space for writes until a certain time.
type fullDevice struct {
	block.Device
	until time.Time
}

func (d fullDevice) Submit(batch []*block.Request) {
	if !block.Modifies(batch[0]) || time.Now().After(d.until) {
		d.Device.Submit(batch)
		return
	}
	batch[0].Err = block.ErrNoSpace
	block.CompleteAll(batch)
}

func TestWritesWaitUntilThereIsSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := &tree{device: WaitForSpace(fullDevice{block.NewMemory(1 << 20), time.Now().Add(time.Hour)})}
		data, got := bytes.Repeat([]byte{7}, block.Size), make([]byte, block.Size)
		if err := file.WriteAt(t.Context(), data, 0); err != nil {
			t.Fatal(err)
		}
		if _, err := file.ReadAt(t.Context(), got, 0); err != nil || !bytes.Equal(got, data) {
			t.Errorf("the data was not written: %v", err)
		}
		if err := file.WriteAt(t.Context(), data, 1<<20); !errors.Is(err, block.ErrRange) {
			t.Errorf("another error: %v", err)
		}
	})
}
