package drive

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
)

// Content is what is on a disk.
type Content struct {
	Table   string   // type of the partition table: gpt, dos, ...; empty: none
	Volumes []Volume // the partitions, and what has a signature on the whole disk
	// Unknown says that the disk has no volumes, but bytes that somebody has written.
	Unknown bool
	// Unfinished is the name of the partition whose preparation was interrupted; empty: none. Such
	// a disk has no data.
	Unfinished string
}

// Volume is a partition or a whole disk, with what it holds.
type Volume struct {
	Number      int    // of the partition; 0: the whole disk
	Start, Size int64  // in bytes
	Name        string // of the partition
	Type        string // as blkid(8) calls it: ext4, swap, LVM2_member, ...; empty: not known
	Label, UUID string
	PartUUID    string // of the partition

	kind string // the partition's type
}

// HasData reports whether preparing the disk would destroy anything.
func (c Content) HasData() bool { return c.Unfinished == "" && (c.Unknown || len(c.Volumes) > 0) }

// String describes the volume, without its size.
func (v Volume) String() string {
	text := "whole disk"
	if v.Number > 0 {
		text = "partition " + strconv.Itoa(v.Number)
	}
	if v.Name != "" {
		text += fmt.Sprintf(" %q", v.Name)
	}
	text += ": " + cmp.Or(v.Type, "no recognized file system")
	if v.Label != "" {
		text += fmt.Sprintf(", label %q", v.Label)
	}
	return text
}

// String describes the content in one line.
func (c Content) String() string {
	switch {
	case c.Unfinished != "":
		return "an incomplete layout from an interrupted preparation"
	case c.Unknown:
		return "unrecognized data"
	case len(c.Volumes) == 0:
		return "nothing"
	}
	parts := make([]string, len(c.Volumes))
	for i, v := range c.Volumes {
		parts[i] = v.String()
	}
	return strings.Join(parts, "; ")
}

// Probe reads the disk's partition table and signatures, which is possible while it is in use. It
// fills Table and Volumes only: whether a disk has data is known from a Claim. It fails if read
// errors may have hidden a signature, and then returns the part of the content that it has found.
func (d Disk) Probe(ctx context.Context) (Content, error) {
	c, err := d.signatures(ctx)
	if err != nil {
		return c, err
	}
	if err := d.checkReadable(c); err != nil {
		return c, fmt.Errorf("cannot tell what is on %s: %w", d.Path(), err)
	}
	return c, nil
}

// signatures is Probe for a search by UUID. Its result never shows that a disk is empty.
func (d Disk) signatures(ctx context.Context) (c Content, err error) {
	out, err := run(ctx, "", "wipefs", "--no-act", "--json", "--output", "TYPE,LABEL,UUID,USAGE", d.Path())
	if err != nil || strings.TrimSpace(out) == "" {
		return c, err
	}
	var found struct {
		Signatures []struct{ Type, Label, UUID, Usage string }
	}
	if err := json.Unmarshal([]byte(out), &found); err != nil {
		return c, fmt.Errorf("cannot parse the output of wipefs: %w", err)
	}
	for _, s := range found.Signatures {
		whole := Volume{Size: d.Size(), Type: s.Type, Label: s.Label, UUID: s.UUID}
		if s.Usage == "partition-table" {
			c.Table = cmp.Or(c.Table, s.Type)
		} else if !slices.Contains(c.Volumes, whole) {
			c.Volumes = append(c.Volumes, whole)
		}
	}
	if c.Table == "" {
		return c, nil
	}
	partitions, err := d.partitions(ctx)
	c.Volumes = append(c.Volumes, partitions...)
	return c, err
}

// checkReadable reads both ends of each volume without a signature. wipefs and blkid report
// nothing, not even what they have found, if a read fails there.
func (d Disk) checkReadable(c Content) error {
	disk, err := d.glance()
	if err != nil {
		return err
	}
	defer disk.Close()
	volumes := c.Volumes
	if len(volumes) == 0 {
		volumes = []Volume{{Size: d.Size()}}
	}
	for _, v := range volumes {
		if v.Type != "" || v.kind == biosBoot {
			continue
		}
		length := min(endArea, v.Size)
		for _, at := range []int64{v.Start, v.Start + v.Size - length} {
			if _, err := io.Copy(io.Discard, io.NewSectionReader(disk, at, length)); err != nil {
				return err
			}
		}
	}
	return nil
}

// partitions reads the table on the disk, which may differ from what the kernel has.
func (d Disk) partitions(ctx context.Context) (volumes []Volume, err error) {
	out, err := run(ctx, "", "partx", "--raw", "--noheadings", "--output", "NR,START,SECTORS,TYPE,UUID,NAME", d.Path())
	if endedWith(err, 1) && strings.Contains(err.Error(), "failed to read partition table") {
		return nil, nil // only a part of a table is there; isBlank judges what is left of it
	}
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(out) {
		var v Volume
		if _, err := fmt.Sscan(line, &v.Number, &v.Start, &v.Size); err != nil {
			return nil, fmt.Errorf("cannot parse the output of partx: %q: %w", line, err)
		}
		v.Start, v.Size = v.Start*sector, v.Size*sector
		fields := append(strings.Split(strings.TrimSuffix(line, "\n"), " "), "", "", "")
		v.kind, v.PartUUID, v.Name = fields[3], fields[4], unescape(fields[5])
		if err := d.identify(ctx, &v); err != nil {
			return nil, err
		}
		volumes = append(volumes, v)
	}
	return volumes, nil
}

// Unlisted returns the volume that is where Prepare puts one, on a disk that has lost its partition
// table. Its Type is empty if there is none.
func (d Disk) Unlisted(ctx context.Context) (Volume, error) {
	v := Volume{Start: 1 << 20, Size: d.Size() - 1<<20}
	err := d.identify(ctx, &v)
	return v, err
}

// Exit codes of blkid.
const (
	nothingFound = 2
	severalFound = 8
)

// identify fills in what a partition holds.
func (d Disk) identify(ctx context.Context, v *Volume) error {
	out, err := run(ctx, "", "blkid", "--probe", "--output", "udev",
		"--offset", strconv.FormatInt(v.Start, 10), "--size", strconv.FormatInt(v.Size, 10), d.Path())
	switch {
	case endedWith(err, nothingFound):
		return nil
	case endedWith(err, severalFound):
		v.Type = "multiple signatures"
		return nil
	}
	values := map[string]string{}
	for line := range strings.Lines(out) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		values[key] = unescape(value)
	}
	v.Type = cmp.Or(values["ID_FS_TYPE"], values["ID_PART_TABLE_TYPE"], values["ID_FS_AMBIVALENT"])
	v.Label, v.UUID = values["ID_FS_LABEL_ENC"], values["ID_FS_UUID_ENC"]
	return err
}

// unescape undoes the \xNN by which partx and blkid write special characters.
func unescape(text string) string {
	if plain, err := strconv.Unquote(`"` + text + `"`); err == nil {
		return plain
	}
	return text
}

// NamedUnfinished reports whether the volume is a partition that Prepare has begun and not
// finished.
func (v Volume) NamedUnfinished() bool {
	return v.Name == PlainName+unfinishedSuffix || v.Name == HotplugName+unfinishedSuffix
}

// Prepared reports whether the volume has a name or label that Prepare gives.
func (v Volume) Prepared() bool {
	return v.namedByPrepare() || v.Label == PlainName || v.Label == HotplugName
}

func (v Volume) namedByPrepare() bool {
	return v.NamedUnfinished() || v.Name == PlainName || v.Name == HotplugName
}

// Opaque reports whether the volume may contain a server's file system that Inspect cannot reach,
// as a member of LVM or RAID may.
func (v Volume) Opaque() bool {
	return !v.Inspectable() && v.kind != biosBoot && !slices.Contains([]string{"swap", "vfat", "exfat", "ntfs", "iso9660"}, v.Type)
}
