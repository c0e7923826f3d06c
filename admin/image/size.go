package image

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// ErrMisread means that the tool would copy another disk than the image describes.
var ErrMisread = errors.New(Tool + " cannot read the whole image")

// statedSizes has the formats in which the tool may disagree with an image about the size of its
// disk, except for VMDK, whose descriptor states the size.
var statedSizes = map[string]func(imageFile) (uint64, error){"vhd": sizeVHD, "qcow2": sizeQcow2}

// checkSize fails if the tool sees less of a disk than its image states.
func checkSize(c imageFile, format string, seen int64) error {
	if statedSizes[format] == nil {
		return nil
	}
	stated, err := statedSizes[format](c)
	if err != nil {
		return err
	}
	return checkSeen(stated, seen)
}

func checkSeen(stated uint64, seen int64) error {
	if stated > uint64(seen) {
		return fmt.Errorf("%w: it sees %d of the %d bytes that the image states; export the disk again as a single file", ErrMisread, seen, stated)
	}
	return nil
}

// checkFileSize is checkSize for a file name.
func checkFileSize(name, format string, seen int64) error {
	c, f, err := openImageFile(name)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := checkSize(c, format, seen); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

func sizeQcow2(c imageFile) (uint64, error) {
	field, err := c.read(24, 8)
	if err != nil {
		return 0, err
	}
	return binary.BigEndian.Uint64(field), nil
}

// maxSectors is far beyond any disk, and prevents overflows.
const maxSectors = 1 << 50
