package pack

import (
	"crypto/sha256"
	"hash"
)

// SelfCheck checks a shard against the digest in its own index. That finds damage which the CRC of
// a page misses: the parity of blocks that contain their own CRC can have the same CRC as zeros.
type SelfCheck struct {
	index []byte
	body  hash.Hash
}

// NewSelfCheck returns a check that has seen no page yet.
func NewSelfCheck() *SelfCheck { return &SelfCheck{body: sha256.New()} }

// Add adds the next page that the shard has.
func (c *SelfCheck) Add(offset int64, page []byte) {
	if offset < bodyOffset {
		c.index = append(c.index, page...)
		return
	}
	c.body.Write(page)
}

// Err returns nil if the pages are a complete and intact shard.
func (c *SelfCheck) Err() error {
	x, shard, err := DecodeIndex(c.index)
	if err != nil {
		return err
	}
	return x.checkDigest(shard, c.body)
}
