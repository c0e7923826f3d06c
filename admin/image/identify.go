package image

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"regexp"
)

// Kind is the format that a file's content shows, by its beginning or, for some formats, by its
// end.
type Kind struct {
	Name   string // for people; empty: nothing known, as for most raw disks
	Format string // name of the Format in which it can be read; empty: none
	// Parent says that the file only has the differences from another image. qemu-img would ignore the
	// other image.
	Parent bool
	// Importable says that the file is a stream for pstorage import.
	Importable bool
}

const (
	headSize = 64 << 10
	tailSize = 512
)

// signatures are the beginnings of files that are not a disk's plain contents. Encrypted disks
// (LUKS) and file systems without partitions are not among them: they are plain contents.
var signatures = []struct {
	at   int
	text string
	kind Kind
}{
	{0, "QFI\xfb\x00\x00\x00\x01", Kind{Name: "a qcow version 1 image"}},
	{0, "QFI\xfb", Kind{Name: "a qcow2 image", Format: "qcow2"}},
	{0, "WithoutFreeSpace", Kind{Name: "a ploop image", Format: "ploop"}},
	{0, "WithouFreSpacExt", Kind{Name: "a ploop image", Format: "ploop"}},
	{0, "KDMV", Kind{Name: "a VMDK image", Format: "vmdk"}},
	{0, "COWD", Kind{Name: "a VMDK image", Format: "vmdk"}},
	{0, descriptorMark, Kind{Name: "a VMDK descriptor", Format: "vmdk"}},
	{0, "\xef\xbb\xbf" + descriptorMark, Kind{Name: "a VMDK descriptor", Format: "vmdk"}},
	{0, "vhdxfile", Kind{Name: "a VHDX image", Format: "vhdx"}},
	{0x40, "\x7f\x10\xda\xbe", Kind{Name: "a VDI image", Format: "vdi"}},
	{0, "QED\x00", Kind{Name: "a QED image"}},
	{0, "Bochs Virtual HD Image", Kind{Name: "a Bochs image"}},
	{0, "VMA\x00", Kind{Name: "a Proxmox backup (extract it with vma extract)"}},
	{0, "PSEXPORT", Kind{Name: "a pstorage export", Importable: true}},
	{0, "rbd diff v", Kind{Name: "an RBD diff", Importable: true}},
	{0, "rbd image v", Kind{Name: "an RBD export with snapshots", Importable: true}},
	{0, "\xbe\xba\xfe\xca\x00\x00\x00\x00", Kind{Name: "a part of a VMware snapshot (convert its descriptor)"}},
	{0, "\x3a\xff\x26\xed", Kind{Name: "an Android sparse image (expand it with simg2img)"}},
	{0, "partclone-image", Kind{Name: "a Partclone image"}},
	{0, "EVF\x09\x0d\x0a\xff\x00", Kind{Name: "an EnCase image"}},
	{0, "MSWIM\x00\x00\x00", Kind{Name: "a WIM archive"}},
	{0, "\x1f\x8b\x08", Kind{Name: "compressed with gzip (decompress it with gunzip)"}},
	{0, "\x1f\x9d", Kind{Name: "a .Z file (decompress it with gunzip)"}},
	{0, "\xfd7zXZ\x00", Kind{Name: "compressed with xz (decompress it with unxz)"}},
	{0, "BZh", Kind{Name: "compressed with bzip2 (decompress it with bunzip2)"}},
	{0, "\x28\xb5\x2f\xfd", Kind{Name: "compressed with zstd (decompress it with unzstd)"}},
	{0, "\x50\x2a\x4d\x18", Kind{Name: "compressed with pzstd (decompress it with unzstd)"}},
	{0, "\x5d\x00\x00\x80\x00", Kind{Name: "compressed with lzma (decompress it with unlzma)"}},
	{0, "\x04\x22\x4d\x18", Kind{Name: "compressed with lz4 (decompress it with unlz4)"}},
	{0, "\x89LZO\x00\x0d\x0a\x1a\x0a", Kind{Name: "compressed with lzop (decompress it with lzop -d)"}},
	{0, "LZIP", Kind{Name: "compressed with lzip (decompress it with lzip -d)"}},
	{0, "PK\x03\x04", Kind{Name: "a zip archive (extract it with unzip)"}},
	{0, "7z\xbc\xaf\x27\x1c", Kind{Name: "a 7z archive (extract it with 7z x)"}},
	{0, "Rar!\x1a\x07", Kind{Name: "a rar archive (extract it with unrar x)"}},
	{257, "ustar", Kind{Name: "a tar or OVA archive", Format: OVA}},
}

// ovfEnvelope matches the beginning of an OVF descriptor, up to its root element.
var ovfEnvelope = regexp.MustCompile(`(?s)^\x{feff}?\s*(?:(?:<\?.*?\?>|<!--.*?-->)\s*)*<(?:\w+:)?Envelope\s[^>]*ovf`)

// textSignatures are beginnings, after spaces and in any case, of files that a web server has sent
// in place of an image.
var textSignatures = []string{"<!doctype", "<html", "<?xml"}

// Identify determines the kind of a file.
func Identify(r io.ReaderAt, size int64) (Kind, error) {
	head, err := readSome(r, 0, min(size, headSize))
	if err != nil {
		return Kind{}, err
	}
	tail, err := readSome(r, max(0, size-tailSize), min(size, tailSize))
	if err != nil {
		return Kind{}, err
	}
	for _, footer := range [][]byte{head, tail} { // dynamic images have it at both ends, fixed ones only at the end
		if bytes.HasPrefix(footer, []byte(footerVHD)) && len(footer) >= tailSize {
			return Kind{Name: "a VHD image", Format: "vhd", Parent: binary.BigEndian.Uint32(footer[typeAtVHD:]) == differencingVHD}, nil
		}
	}
	if bytes.HasPrefix(tail, []byte("koly")) {
		return Kind{Name: "an Apple disk image"}, nil
	}
	for _, m := range signatures {
		if len(head) >= m.at && bytes.HasPrefix(head[m.at:], []byte(m.text)) {
			kind := m.kind
			kind.Parent = kind.Format == "vdi" && differencesVDI(head) || kind.Format == "vhdx" && differencesVHDX(r)
			return kind, nil
		}
	}
	if ovfEnvelope.Match(head) {
		return Kind{Name: "an OVF descriptor (convert the disk files that it lists, or pack all of them into an OVA file with tar)"}, nil
	}
	begin := bytes.ToLower(bytes.TrimLeft(head[:min(len(head), 64)], "\xef\xbb\xbf \t\r\n"))
	for _, text := range textSignatures {
		if bytes.HasPrefix(begin, []byte(text)) {
			return Kind{Name: "a text file, possibly an error page from a failed download"}, nil
		}
	}
	return Kind{}, nil
}

// footerVHD begins the footer of a VHD image.
const footerVHD = "conectix"

// FooterFormat returns the format that the last sector of a file shows, or "". A fixed VHD image is
// a raw disk up to that sector.
func FooterFormat(last []byte) string {
	if bytes.HasPrefix(last, []byte(footerVHD)) {
		return "vhd"
	}
	return ""
}

// readSome reads n bytes, or fewer at the end of the file.
func readSome(r io.ReaderAt, at, n int64) ([]byte, error) {
	b := make([]byte, n)
	got, err := r.ReadAt(b, at)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return b[:got], nil
}

// Values that mark an image as one with a parent.
const (
	differencingVHD = 4
	differencingVDI = 4
	hasParentVHDX   = 1 << 1
)

func differencesVDI(head []byte) bool {
	return len(head) >= 0x50 && binary.LittleEndian.Uint32(head[0x4c:]) == differencingVDI
}

// Constants of VHDX: the position of the first region table, and the ids of the metadata region and
// of the item with the disk's parameters.
const (
	regionsVHDX    = 192 << 10
	metadataVHDX   = "\x06\xa2\x7c\x8b\x90\x47\x9a\x4b\xb8\xfe\x57\x5f\x05\x0f\x88\x6e"
	parametersVHDX = "\x37\x67\xa1\xca\x36\xfa\x43\x4d\xb3\xb6\x33\xf0\xaa\x44\xe7\x6b"
)

// differencesVHDX follows the tables to the disk's parameters, and reports whether they name a
// parent. qemu-img refuses files that it cannot follow.
func differencesVHDX(r io.ReaderAt) bool {
	regions, err := readSome(r, regionsVHDX, headSize)
	if err != nil {
		return false
	}
	at := bytes.Index(regions, []byte(metadataVHDX))
	if at < 0 || len(regions) < at+24 {
		return false
	}
	region := int64(binary.LittleEndian.Uint64(regions[at+16:]))
	if region < 0 || region > 1<<62 {
		return false
	}
	metadata, err := readSome(r, region, headSize)
	if err != nil {
		return false
	}
	if at = bytes.Index(metadata, []byte(parametersVHDX)); at < 0 || len(metadata) < at+20 {
		return false
	}
	parameters, err := readSome(r, region+int64(binary.LittleEndian.Uint32(metadata[at+16:])), 8)
	return err == nil && len(parameters) == 8 && binary.LittleEndian.Uint32(parameters[4:])&hasParentVHDX != 0
}
