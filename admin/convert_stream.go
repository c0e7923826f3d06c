package admin

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/image"
	"pstorage/admin/image/ova"
	"pstorage/admin/image/source"
	"pstorage/backup"
	"pstorage/blockstore/block"
)

// streamPiece is how much of a stream is read at a time.
const streamPiece = 4 << 20

// sourceError names the source of an error, and gives the error its code.
func sourceError(name string, err error) error {
	if err == nil {
		return nil
	}
	err = fmt.Errorf("%s: %w", name, err)
	for _, damage := range []error{image.ErrCut, image.ErrDamaged, ova.ErrFormat, ova.ErrChecksum, source.ErrCut, source.ErrChanged} {
		if errors.Is(err, damage) {
			return &Error{Damaged, err}
		}
	}
	return imageError(err)
}

// streamConversion is a conversion from a pipe or a URL.
type streamConversion struct {
	*conversion
	in       *source.Stream
	head     []byte // the beginning, which was read to check the format
	position int64
	sizeFrom string // what states in.Size, for messages
}

func (t *conversion) convertStream(ctx context.Context, from, to string) error {
	if from == source.Stdin && t.o.Stdin == nil {
		return errMissing("standard input")
	}
	if err := t.checkFree(ctx, to); err != nil {
		return err
	}
	in, err := source.Open(ctx, from, t.o.Stdin)
	if errors.Is(err, source.ErrURL) {
		return &Error{Invalid, err}
	} else if err != nil {
		return err
	}
	defer in.Close()
	s := &streamConversion{conversion: t, in: in, sizeFrom: "its source"}
	format, err := s.begin()
	switch {
	case err != nil:
		return err
	case format.Name == image.Raw:
		return s.convertRaw(ctx, to)
	}
	return s.convertImage(ctx, format, to)
}

// checkFree reports a name that is taken before the download rather than after it.
func (t *conversion) checkFree(ctx context.Context, to string) error {
	name, isVolume := strings.CutPrefix(to, VolumePrefix)
	if !isVolume {
		return nil
	}
	f, err := t.lookup(ctx, NamespacePath(name))
	if err == nil && f.GetIncoming() == nil {
		return Errorf(Exists, "convert to %s: the volume already exists; choose another name", name)
	} else if status.Code(err) == codes.NotFound {
		return nil
	}
	return t.Explain("convert to "+name, err)
}

// begin reads the head of the stream, and returns its format.
func (s *streamConversion) begin() (image.Format, error) {
	switch given := s.o.Size; {
	case given > 0 && s.in.Size == source.Unknown:
		s.in.Size, s.sizeFrom = given, "--size"
	case given > 0 && given != s.in.Size:
		return image.Format{}, Errorf(Invalid, "%s has %d bytes, but --size is %d", s.in.Name, s.in.Size, given)
	}
	head := make([]byte, streamPiece)
	n, err := image.ReadFull(s.in, head)
	if s.head, s.position = head[:n], int64(n); err != nil {
		return image.Format{}, sourceError(s.in.Name, err)
	}
	if n == 0 {
		return image.Format{}, Errorf(Damaged, "%s is empty", s.in.Name)
	}
	if s.o.Format != "" {
		return namedFormat(s.o.Format)
	}
	format, unnamed := image.Of(s.in.File)
	return format, checkContent(s.in.Name, bytes.NewReader(s.head), int64(n), format, unnamed)
}

// Read implements io.Reader for the data after the head. It fails unless the stream has exactly its
// stated size.
func (s *streamConversion) Read(b []byte) (int, error) {
	n, err := s.in.Read(b)
	s.position += int64(n)
	switch {
	case s.in.Size == source.Unknown:
	case s.position > s.in.Size:
		return 0, s.tooLong()
	case errors.Is(err, io.EOF) && s.position < s.in.Size:
		return n, fmt.Errorf("%w after %d bytes of the %d bytes that %s states", source.ErrCut, s.position, s.in.Size, s.sizeFrom)
	}
	return n, err
}

func (s *streamConversion) tooLong() error {
	return Errorf(Invalid, "the data exceeds the %d bytes that %s states; specify the exact length with --size", s.in.Size, s.sizeFrom)
}

// convertImage stores the stream, whose format then shows whether it is complete.
func (s *streamConversion) convertImage(ctx context.Context, format image.Format, to string) error {
	part, err := image.Spool(ctx, io.MultiReader(bytes.NewReader(s.head), downloadProgress{s}), s.in.Size)
	if err != nil {
		return sourceError(s.in.Name, err)
	}
	defer part.File.Close()
	if format.Name == image.OVA {
		return s.convertOVA(ctx, s.in.Name, part, to)
	}
	has, err := part.Inspect(ctx, format)
	if err != nil {
		return sourceError(s.in.Name, err)
	}
	return s.newDisk(ctx, to, has, func(disk block.Device) error { return sourceError(s.in.Name, readPart(ctx, part, format, disk)) })
}

// downloadProgress reports the position in a stream of known size.
type downloadProgress struct{ *streamConversion }

// Read implements io.Reader.
func (p downloadProgress) Read(b []byte) (int, error) {
	if p.options.Progress != nil && p.in.Size != source.Unknown {
		p.options.Progress(p.position, p.in.Size)
	}
	return p.streamConversion.Read(b)
}

// readPart copies an image to a disk that reads as zeros.
func readPart(ctx context.Context, p image.Part, format image.Format, to block.Device) error {
	if format.NeedsTool() {
		return image.Serve(ctx, to, false, func(disk *os.File) error { return p.Read(ctx, format, disk) })
	}
	from, err := p.Disk(format)
	if err != nil {
		return err
	}
	return copyDisk(ctx, deviceFile{to}, from)
}

// convertRaw writes the stream as it arrives. Only a known size tells a complete raw disk from one
// whose producer has died.
func (s *streamConversion) convertRaw(ctx context.Context, to string) error {
	if size := image.SizeByGPT(s.head); s.in.Size == source.Unknown && size > 0 {
		s.in.Size, s.sizeFrom = size, "its partition table"
	}
	switch {
	case s.in.Size == source.Unknown:
		return Errorf(Invalid, "the length of %s is unknown, so a truncated raw disk would go unnoticed; specify the exact length with --size",
			s.in.Name)
	case s.position > s.in.Size:
		return sourceError(s.in.Name, s.tooLong())
	}
	s.warnOfPartitionsIn(s.in.Name, bytes.NewReader(s.head), s.in.Size)
	return s.newDisk(ctx, to, s.in.Size, func(disk block.Device) error {
		return backup.Fill(ctx, backup.Sink{Device: disk, Note: func(int64) error { return nil }}, s.blocks)
	})
}

// blocks implements backup.Blocks.
func (s *streamConversion) blocks(_ int64, yield func(offset int64, data []byte) error) error {
	buffer, n := s.head[:streamPiece], len(s.head)
	var tail []byte
	for n > 0 {
		padded := buffer[:wholeSectors(int64(n))]
		clear(padded[n:])
		if err := yield(s.position-int64(n), padded); err != nil {
			return err
		}
		tail = append(tail[:0], padded[len(padded)-block.SectorSize:]...)
		err := s.skipZeros()
		if err == nil {
			n, err = image.ReadFull(s, buffer)
		}
		if err != nil {
			return sourceError(s.in.Name, err)
		}
	}
	if format := image.FooterFormat(tail); format != "" && s.o.Format == "" {
		return Errorf(Invalid, "%s ends like a %s image; use --format %[2]s to read it in that format, or --format raw to copy it unchanged",
			s.in.Name, format)
	}
	return nil
}

func (s *streamConversion) skipZeros() error {
	for {
		n, err := s.in.SkipZeros()
		if s.position += n; n == 0 {
			return err
		}
	}
}
