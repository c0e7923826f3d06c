package cache

import (
	"bytes"
	"errors"
	"io"
	"path/filepath"
	"sync"
	"testing"

	"pstorage/blockstore/block"
	"pstorage/cs/disk"
)

func TestAsynchronousReadsGetTheirOwnBlocks(t *testing.T) {
	const blocks = 3 * maxReads
	plain, err := openFile(filepath.Join(t.TempDir(), "cache"))
	if err != nil {
		t.Fatal(err)
	}
	f, all := withAIO(plain), disk.Buffer(blocks*block.Size)
	for i := range all {
		all[i] = byte(i / block.Size)
	}
	if _, err := f.WriteAt(all, 0); err != nil {
		t.Fatal(err)
	}
	var reading sync.WaitGroup
	for i := range blocks {
		reading.Go(func() {
			p := disk.Buffer(block.Size)
			if _, err := f.ReadAt(p, int64(i)*block.Size); err != nil || bytes.Count(p, []byte{byte(i)}) != len(p) {
				t.Errorf("block %d begins with %d: %v", i, p[0], err)
			}
		})
	}
	reading.Wait()
	if n, err := f.ReadAt(all, block.Size); n != len(all)-block.Size || !errors.Is(err, io.EOF) {
		t.Errorf("beyond the end: %d bytes, %v", n, err)
	}
	if err := f.Close(); err != nil {
		t.Error(err)
	}
}
