// Package blockdata generates test data with the properties of real disk content that random bytes
// lack: different blocks with equal checksums, repeated blocks, zeros, and blocks that change back
// to an earlier value. The checksums that are equal are CRCs (see chunk.UseCRCForTests).
package blockdata

import (
	"encoding/binary"
	"hash/crc32"
	"math/rand/v2"
	"slices"
)

const (
	// SectorSize is the unit in which a disk tears a write.
	SectorSize = 512
	// BlockSize is the unit that has one checksum in the product.
	BlockSize = 4096

	// recurring is the number of distinct blocks that Fill repeats.
	recurring = 2
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Seal stores the CRC32C of p in its last four bytes, as ext4 does in its metadata. All sealed
// slices of one length have the same CRC32C, with any seed.
func Seal(p []byte) { seal(p, 0) }

// SealAsZeros changes the last four bytes of p, so that it has the CRC32C of as many zeros.
func SealAsZeros(p []byte) { seal(p, ^uint32(0)) }

func seal(p []byte, seed uint32) {
	body := len(p) - crc32.Size
	binary.LittleEndian.PutUint32(p[body:], ^crc32.Update(seed, castagnoli, p[:body]))
}

// Collide seals every whole sector of p. A block of such sectors keeps its checksum when it is
// overwritten with another, even if that write is torn.
func Collide(p []byte) {
	for ; len(p) >= SectorSize; p = p[SectorSize:] {
		Seal(p[:SectorSize])
	}
}

// Colliding returns n bytes that differ for each seed, but whose blocks all have one checksum.
func Colliding(seed uint64, n int) []byte {
	p := make([]byte, n)
	random(p, seed)
	Collide(p)
	return p
}

// Fill overwrites p with a mix of blocks that depends only on the seed. Half of them collide with
// each other. The others are random, zeros, collide with zeros, or recur with every seed.
func Fill(p []byte, seed uint64) {
	rnd := rand.New(rand.NewPCG(seed, 1))
	for block := range slices.Chunk(p, BlockSize) {
		switch rnd.IntN(8) {
		case 0:
			clear(block)
		case 1:
			random(block, rnd.Uint64N(recurring))
		case 2:
			random(block, rnd.Uint64())
		case 3:
			if random(block, rnd.Uint64()); len(block) == BlockSize {
				SealAsZeros(block)
			}
		default:
			random(block, rnd.Uint64())
			Collide(block)
		}
	}
}

// Mixed returns n bytes from Fill.
func Mixed(seed uint64, n int) []byte {
	p := make([]byte, n)
	Fill(p, seed)
	return p
}

func random(p []byte, seed uint64) {
	source := rand.NewPCG(seed, 2)
	for ; len(p) >= 8; p = p[8:] {
		binary.LittleEndian.PutUint64(p, source.Uint64())
	}
	for i := range p {
		p[i] = byte(source.Uint64())
	}
}
