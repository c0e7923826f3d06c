// Package wwid derives the NAA identifier of a SCSI disk from its serial number.
//
// Linux tools disagree on whether a locally assigned identifier (NAA 3) outranks the T10 vendor ID,
// but all prefer NAA 6. A disk must never change its identifier, so the serial number itself says
// which one it has. Backups and mirrors preserve the serial number, and with it the choice.
//
// # Format
//
//	marked serial number   a UUID of version 8 that ends with the bytes "NAA6"
//	NAA 6, if marked       6h, the company ID, and bits 28 to 127 of the hash
//	NAA 3, otherwise       3h, and bits 4 to 63 of the hash
//	hash                   SHA-256 of "pstorage volume " and the serial number
package wwid

import (
	"crypto/sha256"
	"encoding/binary"
)

// companyID is in the administratively assigned range of IEEE 802c, which no vendor owns.
const companyID = 0x725053

// Mark returns a serial number whose disk has an NAA 6 identifier.
func Mark(serial [16]byte) [16]byte {
	serial[6] = 0x80 | serial[6]&0x0f
	copy(serial[12:], "NAA6")
	return serial
}

// IsMarked reports whether a serial number selects NAA 6.
func IsMarked(serial [16]byte) bool { return serial == Mark(serial) }

// NAA returns the identifier of the disk with a serial number.
func NAA(serial [16]byte) []byte {
	sum := sha256.Sum256(append([]byte("pstorage volume "), serial[:]...))
	if !IsMarked(serial) {
		sum[0] = 0x30 | sum[0]&0x0f
		return sum[:8]
	}
	binary.BigEndian.PutUint32(sum[:], 6<<28|companyID<<4|uint32(sum[3]&0x0f))
	return sum[:16]
}
