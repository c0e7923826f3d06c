// Package ova reads the disks of an OVA file: a tar archive with an OVF descriptor, the files that
// it lists, and optionally a manifest of their checksums (DMTF DSP0243).
//
// # DESIGN
//
// Nothing is extracted by name, and no reference leads out of the archive. A disk is read in place,
// unless it is compressed or split into chunks. Plain functions; no goroutines, no locks.
package ova

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path"
	"strings"

	"pstorage/admin/image"
)

const (
	maxMembers = 10_000
	maxDisks   = 256
	maxText    = 16 << 20 // of the descriptor and the manifest
)

// ErrFormat means that the file is no OVA file, or a corrupt one.
var ErrFormat = errors.New("invalid OVA file")

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrFormat, fmt.Sprintf(format, args...))
}

// Archive is an OVA file.
type Archive struct {
	Disks []Disk // in the order of the descriptor

	members   map[string]image.Part
	dir       string // of the descriptor, to which all references are relative
	manifest  manifest
	temporary []*os.File
}

// Open reads the table of contents, the descriptor and the manifest.
func Open(ctx context.Context, file image.Part) (*Archive, error) {
	a := &Archive{members: map[string]image.Part{}}
	if err := a.list(file); err != nil {
		return nil, err
	}
	name, descriptor, err := a.text(".ovf")
	if err != nil {
		return nil, err
	} else if name == "" {
		return nil, invalid("the archive has no .ovf descriptor; extract it with tar -xf")
	}
	a.dir = path.Dir(name)
	_, sums, err := a.text(".mf")
	if err == nil {
		a.manifest, err = parseManifest(sums)
	}
	if err == nil {
		_, err = a.manifest.verify(ctx, path.Base(name), a.members[name].Reader())
	}
	if err == nil {
		a.Disks, err = parseDescriptor(descriptor)
	}
	return a, err
}

// Close deletes the temporary files of Image.
func (a *Archive) Close() (err error) {
	for _, f := range a.temporary {
		err = errors.Join(err, f.Close())
	}
	return err
}

func (a *Archive) list(file image.Part) error {
	in := file.Reader()
	r := tar.NewReader(in)
	for range maxMembers + 1 {
		h, err := r.Next()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case errors.Is(err, io.ErrUnexpectedEOF):
			return image.ErrCut
		case errors.Is(err, tar.ErrHeader):
			return invalid("the tar archive is corrupt or compressed")
		case err != nil:
			return err
		case isSparse(h):
			return invalid("%q is stored as a sparse file; extract it with tar -xf", h.Name)
		case h.Typeflag != tar.TypeReg:
			continue
		}
		name := path.Clean(h.Name)
		if _, repeated := a.members[name]; repeated {
			return invalid("the archive contains %q twice", name)
		}
		offset, _ := in.Seek(0, io.SeekCurrent) // it cannot fail
		if h.Size > file.Size-offset {
			return fmt.Errorf("%w (the end of %q is missing)", image.ErrCut, name)
		}
		a.members[name] = image.Part{File: file.File, Offset: file.Offset + offset, Size: h.Size}
	}
	return invalid("the archive has more than %d members", maxMembers)
}

func isSparse(h *tar.Header) bool {
	for key := range h.PAXRecords {
		if strings.HasPrefix(key, "GNU.sparse.") {
			return true
		}
	}
	return h.Typeflag == tar.TypeGNUSparse
}

// text returns the only member with an extension, if there is one.
func (a *Archive) text(extension string) (found string, text []byte, err error) {
	for name, member := range a.members {
		isAppleDouble := strings.HasPrefix(path.Base(name), "._") // added by the tar of macOS
		switch {
		case isAppleDouble || !strings.EqualFold(path.Ext(name), extension):
			continue
		case found != "":
			return "", nil, invalid("the archive has several %s files", extension)
		case member.Size > maxText:
			return "", nil, invalid("%q is larger than %d MiB", name, maxText>>20)
		}
		if found = name; err == nil {
			text, err = io.ReadAll(member.Reader())
		}
	}
	return found, text, err
}

// member finds a file by its reference, which not all producers escape.
func (a *Archive) member(reference string) (image.Part, bool) {
	p, found := a.members[path.Join(a.dir, reference)]
	if !found {
		p, found = a.members[path.Join(a.dir, unescape(reference))]
	}
	return p, found
}

func unescape(reference string) string {
	if name, err := url.PathUnescape(reference); err == nil {
		return name
	}
	return reference
}

// Image is the file of a disk.
type Image struct {
	image.Part
	Format   image.Format
	Verified bool // the manifest has its checksum
}

// Image verifies the file of a disk that is not blank. The result is valid until Close.
func (a *Archive) Image(ctx context.Context, d Disk) (i Image, err error) {
	pieces, verified, err := a.pieces(ctx, d)
	if err != nil {
		return i, err
	}
	i.Part, i.Verified = pieces[0], verified
	if len(pieces) > 1 || d.gzipped {
		if i.Part, err = a.unpack(ctx, pieces, d.gzipped); err != nil {
			return i, err
		}
	}
	i.Format, err = d.formatOf(i.Part)
	return i, err
}

// pieces returns the chunks of a disk's file, or else the file itself.
func (a *Archive) pieces(ctx context.Context, d Disk) (all []image.Part, verified bool, err error) {
	var total int64
	verified = true
	for d.chunked {
		name := fmt.Sprintf("%s.%09d", d.File, len(all))
		p, found := a.member(name)
		if !found {
			break
		}
		listed, err := a.manifest.verify(ctx, name, p.Reader())
		if err != nil {
			return nil, false, err
		}
		all, total, verified = append(all, p), total+p.Size, verified && listed
	}
	if len(all) == 0 {
		p, found := a.member(d.File)
		if !found {
			return nil, false, invalid("the disk is missing from the archive, which may be truncated")
		}
		all, total, verified = []image.Part{p}, p.Size, false
	}
	if total < d.fileSize {
		return nil, false, fmt.Errorf("%w (it has %d of %d bytes)", image.ErrCut, total, d.fileSize)
	}
	listed, err := a.manifest.verify(ctx, d.File, join(all))
	return all, verified || listed, err
}

func join(pieces []image.Part) io.Reader {
	var all []io.Reader
	for _, p := range pieces {
		all = append(all, p.Reader())
	}
	return io.MultiReader(all...)
}

func (a *Archive) unpack(ctx context.Context, pieces []image.Part, gzipped bool) (p image.Part, err error) {
	r := join(pieces)
	if gzipped {
		if r, err = gzip.NewReader(r); err != nil {
			return p, invalid("the disk is not compressed with gzip: %v", err)
		}
	}
	p, err = image.Spool(ctx, r, 0)
	if errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, gzip.ErrChecksum) {
		return p, invalid("the compressed disk is corrupt: %v", err)
	} else if err == nil {
		a.temporary = append(a.temporary, p.File)
	}
	return p, err
}

// formatOf determines the format by the contents, which is safe because a Part cannot refer to
// other files. Only its size identifies a raw disk, whose guest may have written any signature.
func (d Disk) formatOf(p image.Part) (image.Format, error) {
	kind, err := image.Identify(p.Reader(), p.Size)
	if err != nil {
		return image.Format{}, err
	}
	named, _ := image.Of(strings.TrimSuffix(d.File, ".gz")) // an error leaves the name empty
	switch {
	case named.Name == image.Raw && p.Size == d.Capacity:
		return named, nil
	case kind.Format == "" || kind.Format == image.OVA:
		return image.Format{}, invalid("the disk is not an image in a supported format")
	}
	return image.Named(kind.Format)
}
