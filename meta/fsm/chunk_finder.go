package fsm

import (
	"bytes"
	"fmt"

	"pstorage/internal/boltsum"
)

// ChunkFinder looks up many chunks in one view. It reuses a cursor, so it is faster than
// [View.Chunk], above all in the order of the keys.
type ChunkFinder struct {
	view   *View
	cursor *boltsum.Cursor
}

// NewChunkFinder returns a finder that is valid for as long as the view.
func NewChunkFinder(v *View) ChunkFinder { return ChunkFinder{v, v.chunks.Cursor()} }

// Find reads a chunk's record into c, and reports whether the chunk exists.
func (f ChunkFinder) Find(k ChunkKey, c *Chunk) bool {
	want := k.bytes()
	key, value := f.cursor.Seek(want)
	if !bytes.Equal(key, want) {
		return false
	}
	if err := decodeChunk(value, c); err != nil {
		f.view.fail(fmt.Errorf("chunk %d.%d: %w", k.File, k.Index, err))
		return false
	}
	return true
}
