package journal

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"sync"

	"pstorage/cs/chunk"
)

// tagSize is the size of a block's tag. Part of the format.
const tagSize = 16

// tagNonce is the same for all blocks. That is safe because those who choose the data never see the
// key or a tag.
var tagNonce [12]byte

// tagBuffers lets appends compute their tags concurrently, outside the journal's lock.
var tagBuffers = sync.Pool{New: func() any { return new([]byte) }}

// tagger computes the tags that identify the data of a record (R23). Checksums cannot: a torn
// record has old bytes of the ring in place of its data, and those may have the same checksum. A
// tag is an AES-GMAC, which is several times faster than SHA-256.
type tagger struct{ mac cipher.AEAD }

// tagger returns the tagger whose key is the journal's ID.
func (id ID) tagger() (tagger, error) {
	block, err := aes.NewCipher(id[:])
	if err != nil {
		return tagger{}, err
	}
	mac, err := cipher.NewGCM(block)
	return tagger{mac}, err
}

// appendTags appends the tag of each block of data.
func (t tagger) appendTags(tags, data []byte) []byte {
	for ; len(data) > 0; data = data[chunk.BlockSize:] {
		tags = t.mac.Seal(tags, tagNonce[:], nil, data[:chunk.BlockSize])
	}
	return tags
}

// Wrote reports whether data is known to be what a replayed record, or a remnant, has written. That
// is never known for a record of version 1.
func (j *Journal) Wrote(r *Record, data []byte) bool {
	return r.tags != nil && bytes.Equal(r.tags, j.tagger.appendTags(nil, data))
}
