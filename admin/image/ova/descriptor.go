package ova

import (
	"encoding/xml"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"pstorage/internal/smallfile"
)

// Limits of a descriptor, which bound the time and memory for parsing it.
const (
	maxDepth    = 100
	maxElements = 200_000
)

// Disk is a virtual disk of the descriptor.
type Disk struct {
	File     string // empty: the disk is blank
	Capacity int64  // bytes; 0: not stated
	// Err says why the disk cannot be converted. It does not affect the other disks.
	Err error

	fileSize         int64
	gzipped, chunked bool
}

type envelope struct {
	Files []fileElement `xml:"References>File"`
	Disks []diskElement `xml:"DiskSection>Disk"`
	// Version 0.9, which oVirt still writes, names all sections alike.
	OldDisks []diskElement `xml:"Section>Disk"`

	Configurations []configurationElement `xml:"DeploymentOptionSection>Configuration"`
	content
}

type fileElement struct {
	ID          string `xml:"id,attr"`
	Reference   string `xml:"href,attr"`
	Size        string `xml:"size,attr"`
	Compression string `xml:"compression,attr"`
	ChunkSize   string `xml:"chunkSize,attr"`
}

type diskElement struct {
	ID       string `xml:"diskId,attr"`
	File     string `xml:"fileRef,attr"`
	Parent   string `xml:"parentRef,attr"`
	Capacity string `xml:"capacity,attr"`
	Units    string `xml:"capacityAllocationUnits,attr"`
}

// limitedTokens passes on the tokens of a descriptor within its limits.
type limitedTokens struct {
	decoder         *xml.Decoder
	depth, elements int
}

// Token implements xml.TokenReader. The outer decoder matches the tags and resolves namespaces.
func (l *limitedTokens) Token() (xml.Token, error) {
	token, err := l.decoder.RawToken()
	switch token.(type) {
	case xml.StartElement:
		l.depth++
		l.elements++
	case xml.EndElement:
		l.depth--
	}
	if l.depth > maxDepth || l.elements > maxElements {
		return nil, fmt.Errorf("it has more than %d elements or %d levels", maxElements, maxDepth)
	}
	return token, err
}

func parseDescriptor(text []byte) (disks []Disk, err error) {
	decoder := xml.NewDecoder(strings.NewReader(strings.ToValidUTF8(smallfile.Text(text), "\ufffd")))
	decoder.CharsetReader = func(_ string, decoded io.Reader) (io.Reader, error) { return decoded, nil }
	var e envelope
	if err := xml.NewTokenDecoder(&limitedTokens{decoder: decoder}).Decode(&e); err != nil {
		return nil, invalid("cannot parse the descriptor: %v", err)
	}
	elements := append(e.Disks, e.OldDisks...)
	if len(elements) == 0 || len(elements) > maxDisks {
		return nil, invalid("the descriptor lists %d disks, but must list 1 to %d", len(elements), maxDisks)
	}
	values := properties{}
	values.add(&e.content, e.defaultConfiguration())
	for _, element := range elements {
		element.Capacity = values.expand(element.Capacity)
		d, err := element.resolve(e.Files)
		d.Err = err
		disks = append(disks, d)
	}
	return disks, nil
}

func (e diskElement) resolve(files []fileElement) (Disk, error) {
	d := Disk{Capacity: e.bytes()}
	i := slices.IndexFunc(files, func(f fileElement) bool { return f.ID == e.File })
	switch {
	case e.Parent != "":
		return d, invalid("disk %q is a delta of another disk; export the guest without snapshots", e.ID)
	case e.File == "" && d.Capacity == 0:
		return d, invalid("disk %q has neither a file nor a default capacity; select the other disks with --disk", e.ID)
	case e.File == "":
		return d, nil
	case i < 0 || files[i].Reference == "":
		return d, invalid("disk %q refers to the unknown file %q", e.ID, e.File)
	}
	f := files[i]
	d.File, d.gzipped, d.chunked = f.Reference, f.Compression == "gzip", f.ChunkSize != ""
	d.fileSize, _ = strconv.ParseInt(f.Size, 10, 64) // it is optional
	if !d.gzipped && f.Compression != "" && f.Compression != "identity" {
		return d, invalid("%q has the unsupported compression %q", d.File, f.Compression)
	}
	return d, nil
}

var unitsPattern = regexp.MustCompile(`^(?:byte(?:\*(2|10)\^(\d\d?))?)?$`)

// unitSpellings removes spaces, and translates the units of version 0.9.
var unitSpellings = strings.NewReplacer(" ", "", "KiloBytes", "byte*2^10", "MegaBytes", "byte*2^20", "GigaBytes", "byte*2^30")

// maxCapacity is far beyond the size of any volume, and prevents overflows.
const maxCapacity = 1 << 58

// bytes returns the capacity, or 0 if it is not a number in known units.
func (e diskElement) bytes() int64 {
	n, err := strconv.ParseInt(strings.TrimSpace(e.Capacity), 10, 64)
	units := unitsPattern.FindStringSubmatch(unitSpellings.Replace(e.Units))
	if err != nil || n < 0 || units == nil {
		return 0
	}
	base, _ := strconv.ParseInt(units[1], 10, 64) // both are absent for plain bytes
	exponent, _ := strconv.Atoi(units[2])
	for range exponent {
		n = min(n, maxCapacity) * base
	}
	return min(n, maxCapacity)
}
