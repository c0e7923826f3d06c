package smallfile

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
)

// ErrChecksum means that a file does not match its checksum.
var ErrChecksum = errors.New("checksum mismatch")

// Checksum returns the CRC32C of a file's content, in eight hexadecimal digits.
func Checksum(content []byte) string {
	return fmt.Sprintf("%08x", crc32.Checksum(content, crc32.MakeTable(crc32.Castagnoli)))
}

const (
	sumMember = ",\n  \"sum\": "
	objectEnd = "\n}"
)

// SealJSON adds the member "sum" to an indented JSON object that is not empty. Its value is the
// Checksum of the object without it. Older versions ignore the member.
func SealJSON(object []byte) []byte {
	return fmt.Appendf(nil, "%s%s%q%s", bytes.TrimSuffix(object, []byte(objectEnd)), sumMember, Checksum(object), objectEnd)
}

// UnsealJSON verifies and removes the member that SealJSON adds. An object without it is returned
// unchanged, so the caller must check the syntax. A bit that hides the member leaves the others
// intact.
func UnsealJSON(text []byte) (object []byte, sealed bool, err error) {
	members, _, sealed := bytes.Cut(text, []byte(sumMember))
	if !sealed {
		return text, false, nil
	}
	object = append(bytes.Clone(members), objectEnd...)
	if !bytes.Equal(SealJSON(object), bytes.TrimSpace(text)) {
		return nil, true, ErrChecksum
	}
	return object, true, nil
}

// SealJSONFile adds the checksum to a file that an older version has written. The caller has
// checked the syntax.
func SealJSONFile(path string) error {
	text, err := Read(path, DefaultLimit)
	if err != nil {
		return err
	}
	if _, sealed, _ := UnsealJSON(text); sealed || !bytes.HasSuffix(text, []byte(objectEnd)) {
		return nil
	}
	return Replace(path, SealJSON(text), 0o600)
}
