package wire

import (
	"encoding/binary"

	"pstorage/cs/chunk"
)

// knowsHashes is set in aux0 of the reply to a Hello, above the version, by a server that can
// verify a chunk.BlockSum.
const knowsHashes = 1 << 32

// blocksToCRCs converts encoded codes in place, for a peer that knows only chunk.BlockCRC. data has
// the packed data of the blocks with a checksum, from the offset in the chunk on.
func blocksToCRCs(id chunk.ID, offset uint32, codes, data []byte) {
	for ; len(codes) > 0; codes = codes[chunk.CodeSize:] {
		size := chunk.BlockSize - offset%chunk.BlockSize
		if code := binary.LittleEndian.Uint32(codes); chunk.HasData(code) {
			part := data[:min(len(data), int(size))]
			binary.LittleEndian.PutUint32(codes, chunk.ToCRC(id, offset/chunk.BlockSize, code, part))
			data = data[len(part):]
		}
		offset += size
	}
}
