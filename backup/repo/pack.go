package repo

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"regexp"
	"strconv"
)

const (
	// defaultPackSize is the size at which a pack is uploaded.
	defaultPackSize = 16 << 20
	// maxPackBlobs is the number of blobs that a pack can hold. It is part of the format.
	maxPackBlobs = 256

	refSize        = 32 + 16 + 4 + 1 + 4 + 4
	tableEntrySize = 32 + 1 + 4
	maxTrailerSize = maxPackBlobs*tableEntrySize + sealOverhead + 4
)

// packID identifies a pack and all of its rewritten versions.
type packID struct {
	upload ID // the backup that wrote it
	number uint32
}

func (p packID) String() string { return fmt.Sprintf("%v/%08x", p.upload, p.number) }

// key returns the key of the original version, which is a prefix of the keys of the others.
func (p packID) key() string { return packsDir + p.String() }

var packPattern = regexp.MustCompile(`^[a-z]+/([0-9a-f]{32})/([0-9a-f]{8})(?:-[0-9a-f]{32})?$`)

// parsePackKey parses the key of a pack or of a damage mark.
func parsePackKey(key string) (p packID, ok bool) {
	m := packPattern.FindStringSubmatch(key)
	if m == nil {
		return p, false
	}
	p.number = uint32(must(strconv.ParseUint(m[2], 16, 32)))
	return p, p.upload.UnmarshalText([]byte(m[1])) == nil
}

// ref locates a blob. The zero value stands for a block or a subtree of zeros.
type ref struct {
	digest digest
	pack   packID
	offset uint32 // in the original version of the pack
	length uint32
	index  uint8 // the blob's number in the pack, which a rewrite preserves
}

func (r ref) isZero() bool { return r.length == 0 }

func (r ref) appendTo(p []byte) []byte {
	p = append(append(p, r.digest[:]...), r.pack.upload[:]...)
	p = append(binary.LittleEndian.AppendUint32(p, r.pack.number), r.index)
	return binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(p, r.offset), r.length)
}

func decodeRef(p []byte) (r ref, ok bool) {
	if len(p) != refSize {
		return r, false
	}
	r = ref{digest: digest(p), pack: packID{ID(p[32:]), binary.LittleEndian.Uint32(p[48:])}, index: p[52],
		offset: binary.LittleEndian.Uint32(p[53:]), length: binary.LittleEndian.Uint32(p[57:])}
	return r, r.length <= maxBlobSize
}

// MarshalText implements encoding.TextMarshaler.
func (r ref) MarshalText() ([]byte, error) {
	return base64.StdEncoding.AppendEncode(nil, r.appendTo(nil)), nil
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (r *ref) UnmarshalText(text []byte) error {
	p, err := base64.StdEncoding.AppendDecode(nil, text)
	decoded, ok := decodeRef(p)
	if err != nil || !ok {
		return fmt.Errorf("invalid reference %q", text)
	}
	*r = decoded
	return nil
}

// packBuilder assembles one version of a pack.
type packBuilder struct {
	id    packID
	data  []byte
	table []byte
}

func (b *packBuilder) blobs() int { return len(b.table) / tableEntrySize }

// add appends a sealed blob.
func (b *packBuilder) add(id digest, index uint8, sealed []byte) ref {
	r := ref{digest: id, pack: b.id, index: index, offset: uint32(len(b.data)), length: uint32(len(sealed))}
	b.data = append(b.data, sealed...)
	b.table = binary.LittleEndian.AppendUint32(append(append(b.table, id[:]...), index), r.length)
	return r
}

// finish appends the table of contents and returns the object.
func (b *packBuilder) finish(k keys) []byte {
	table := k.sealObject(b.id.key(), b.table)
	return binary.LittleEndian.AppendUint32(append(b.data, table...), uint32(len(table)))
}

// decodeTable returns the blobs of a pack version, with their offsets in that version. tail is the
// end of the object, whose size is given.
func (k keys) decodeTable(id packID, tail []byte, size int64) ([]ref, error) {
	end := len(tail) - 4
	if end < 0 || int64(binary.LittleEndian.Uint32(tail[end:])) > int64(end) {
		return nil, errAltered(id)
	}
	start := end - int(binary.LittleEndian.Uint32(tail[end:]))
	table, err := k.openObject(id.key(), tail[start:end])
	if err != nil || len(table)%tableEntrySize != 0 {
		return nil, errAltered(id)
	}
	var blobs []ref
	var offset int64
	for ; len(table) > 0; table = table[tableEntrySize:] {
		r := ref{digest: digest(table), pack: id, index: table[32], offset: uint32(offset), length: binary.LittleEndian.Uint32(table[33:])}
		blobs, offset = append(blobs, r), offset+int64(r.length)
	}
	if offset != size-int64(len(tail)-start) {
		return nil, errAltered(id)
	}
	return blobs, nil
}

// trailerSize returns the size of a pack without its blobs.
func trailerSize(blobs int) int64 { return int64(blobs*tableEntrySize + sealOverhead + 4) }

// packError is damage in a pack. It matches ErrDamaged.
type packError struct {
	pack    packID
	problem string
}

func (e packError) Error() string {
	return fmt.Sprintf("%v: %s %s", ErrDamaged, e.pack.key(), e.problem)
}
func (e packError) Unwrap() error { return ErrDamaged }

func errAltered(id packID) error { return packError{id, "was truncated or altered"} }

func errMissing(id packID) error { return packError{id, "is missing"} }

func errLacksBlob(id packID) error { return packError{id, "lacks a block"} }
