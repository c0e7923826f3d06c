package backupops

// # Backups of directories
//
// The backup of a directory is its listing, stored like the data of a volume under the directory's
// name with a trailing slash. It has one line of JSON for each entry, parents first, and includes
// the contents of small files. Larger files, and the volumes beside them, have backups of their own
// from the same instant. The listing names these and is written last, so it never describes a state
// that the repository lacks.

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"io"
	"io/fs"
	"math"
	"strings"
	"unicode/utf8"

	"pstorage/admin/attr"
	"pstorage/admin/views"
	"pstorage/backup/repo"
	"pstorage/blockstore/block"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// maxListingSize is above the size of the largest capture.
const maxListingSize = 8 << 30

// Types of entries. Part of the format.
const (
	typeDirectory = "directory"
	typeFile      = "file"
	typeLink      = "link"
	typeVolume    = "volume"
)

// Entry is one line of a listing. Its JSON is part of the repository format.
type Entry struct {
	Path string `json:"path"` // relative to the directory, which itself is "."
	Type string `json:"type"`
	Ownership
	Target     string         `json:"target,omitempty"`  // of a link
	Content    []byte         `json:"content,omitempty"` // of a file without a backup of its own
	Backup     repo.ID        `json:"backup,omitzero"`   // of a file or volume, from the same instant
	Attributes attr.Values    `json:"attributes,omitempty"`
	Labels     views.Labels   `json:"labels,omitempty"`
	Quota      uint64         `json:"quota,omitempty"`
	Exports    []ExportRecord `json:"exports,omitempty"` // of a file without a backup of its own
	UUID       string         `json:"uuid,omitempty"`    // of a directory; absent before 0.5
}

// Ownership is what a mount shows of an entry besides its contents. Times are Unix nanoseconds.
type Ownership struct {
	Mode     uint32            `json:"mode"`
	UID      uint32            `json:"uid,omitempty"`
	GID      uint32            `json:"gid,omitempty"`
	Accessed int64             `json:"atime"`
	Modified int64             `json:"mtime"`
	Extended map[string][]byte `json:"xattrs,omitempty"`
}

func ownershipOf(n *metapb.Inode) Ownership {
	return Ownership{n.GetMode(), n.GetUid(), n.GetGid(), n.GetAccessed(), n.GetModified(), n.GetAttributes()}
}

// isInline reports whether the listing has all that a restore of a file or link needs.
func (e *Entry) isInline() bool {
	return e.Type == typeLink || e.Type == typeFile && e.Backup == repo.ID{}
}

// IsListing reports whether a name in the repository is that of a directory.
func IsListing(name string) bool { return strings.HasSuffix(name, "/") }

// ListingName returns the name in the repository of the directory at a path.
func ListingName(path string) string { return strings.Trim(path, "/") + "/" }

// isAcceptedName reports whether a cluster accepts the characters of a name. That includes some
// that must not be printed.
func isAcceptedName(name string) bool {
	return utf8.ValidString(name) && !strings.ContainsFunc(name, func(r rune) bool { return r < ' ' || r == 0x7f })
}

// encodeListing fails if a restore could not decode the result.
func encodeListing(entries []Entry) ([]byte, error) {
	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	for _, e := range entries {
		if err := encoder.Encode(e); err != nil {
			return nil, err
		}
	}
	_, err := decodeListing(bytes.NewReader(out.Bytes()))
	return out.Bytes(), err
}

// decodeListing accepts only a tree below its root, so that a restore cannot write elsewhere.
func decodeListing(r io.Reader) (entries []Entry, _ error) {
	types := map[string]string{}
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, math.MaxInt32)
	for lines.Scan() {
		var e Entry
		if err := json.Unmarshal(lines.Bytes(), &e); err != nil {
			return nil, errorf(ErrDamaged, "entry %d of the listing is invalid: %w", len(entries)+1, err)
		}
		known := e.Type == typeDirectory || e.Type == typeFile || e.Type == typeLink || e.Type == typeVolume
		placed := types[parentOf(e.Path)] == typeDirectory || e.Path == "." && e.Type == typeDirectory
		wellNamed := fs.ValidPath(e.Path) && isAcceptedName(e.Path) && types[e.Path] == ""
		if !known || !placed || !wellNamed || len(e.Content) > fsm.MaxSmall {
			return nil, errorf(ErrDamaged, "entry %q of the listing is invalid", e.Path)
		}
		entries, types[e.Path] = append(entries, e), e.Type
	}
	if lines.Err() == nil && len(entries) == 0 {
		return nil, errorf(ErrDamaged, "the listing is empty")
	}
	return entries, lines.Err()
}

// readListing returns the entries of the backup of a directory.
func (c Catalog) readListing(ctx context.Context, b *repo.Backup) ([]Entry, error) {
	if b.Size > maxListingSize {
		return nil, errorf(ErrDamaged, "the listing has %d bytes, and the maximum is %d", b.Size, maxListingSize)
	}
	var data bytes.Buffer
	err := c.Repo.Read(ctx, b, 0, func(_ int64, block []byte) error {
		data.Write(block)
		return nil
	})
	if err != nil {
		return nil, err
	}
	if int64(data.Len()) != b.Size { // text has no block of zeros, so a salvage has skipped one
		return nil, errorf(ErrDamaged, "a part of the listing is unreadable")
	}
	return decodeListing(bytes.NewReader(bytes.TrimRight(data.Bytes(), "\x00")))
}

// bytesDevice is a read-only device whose last sector is padded with zeros.
type bytesDevice []byte

// Size implements block.Device.
func (d bytesDevice) Size() int64 {
	return (int64(len(d)) + block.SectorSize - 1) / block.SectorSize * block.SectorSize
}

// Submit implements block.Device.
func (d bytesDevice) Submit(batch []*block.Request) {
	for _, r := range batch {
		if r.Op != block.Read {
			r.Err = block.ErrReadOnly
		} else if r.Err = block.Check(r, d.Size()); r.Err == nil {
			clear(r.Data[copy(r.Data, d[min(r.Offset, int64(len(d))):]):])
		}
	}
	block.CompleteAll(batch)
}

// Extents implements block.Device.
func (d bytesDevice) Extents(_ context.Context, offset, length int64, _ int) ([]block.Extent, error) {
	return []block.Extent{{Offset: offset, Length: length, Allocated: true}}, nil
}

// Close implements block.Device.
func (bytesDevice) Close() error { return nil }
