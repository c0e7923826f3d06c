package netio

import (
	"encoding/binary"
	"hash/crc32"
)

// DigestSize is the size of a CRC32C digest. Its low byte is sent first.
const DigestSize = 4

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// AppendDigest appends the digest of data.
func AppendDigest(b, data []byte) []byte {
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(data, castagnoli))
}

// DigestMatches reports whether d begins with the digest of data.
func DigestMatches(d, data []byte) bool {
	return binary.LittleEndian.Uint32(d) == crc32.Checksum(data, castagnoli)
}
