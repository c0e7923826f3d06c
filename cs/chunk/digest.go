package chunk

import "crypto/sha256"

// Digest identifies the content of a block, which its checksum does not (R23). It is the SHA-256 of
// the data, or zero if the block has no data that matches its code.
type Digest [DigestSize]byte

// DigestSize is the size of a Digest in bytes.
const DigestSize = sha256.Size

// Digests computes one digest for each code, of the blocks from first on. packed has the data of
// those blocks that have a checksum.
func Digests(digests []Digest, id ID, first uint32, codes []uint32, packed []byte) {
	for i, code := range codes {
		digests[i] = Digest{}
		if !HasData(code) {
			continue
		}
		if data := packed[:BlockSize]; Verify(id, first+uint32(i), code, data) {
			digests[i] = sha256.Sum256(data)
		}
		packed = packed[BlockSize:]
	}
}
