package drive

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/google/uuid"

	"pstorage/cs/luks"
	"pstorage/internal/lockfile"
)

// Encrypted reports whether the volume has a LUKS header.
func (v Volume) Encrypted() bool { return v.Type == luks.Type }

// mapping is an encrypted volume that was opened with a cluster's key.
type mapping struct {
	Disk         // the mapped device
	below string // device file of the volume
}

func (m mapping) name() string { return m.attribute("dm/name") }

// isMapping reports whether a device is the plaintext of an encrypted volume of ours.
func (d Disk) isMapping() bool {
	return strings.HasPrefix(d.attribute("dm/name"), luks.NamePrefix) && strings.HasPrefix(d.attribute("dm/uuid"), "CRYPT-")
}

// mappings returns the open encrypted volumes of the disk.
func (d Disk) mappings() (all []mapping) {
	for _, dir := range d.devices() {
		holders, _ := os.ReadDir(filepath.Join(dir, "holders"))
		for _, holder := range holders {
			if mapped := Disk(holder.Name()); mapped.isMapping() {
				all = append(all, mapping{mapped, node(filepath.Base(dir))})
			}
		}
	}
	return all
}

// closeIdle closes the mappings that a killed command has left behind. Those in use remain, and are
// reported as users of the disk.
func (d Disk) closeIdle(ctx context.Context) {
	if mounts, _ := d.Mounts(); len(mounts) > 0 || len(d.mappings()) == 0 {
		return
	}
	lock, err := os.Open(d.Path())
	if err != nil {
		return
	}
	defer lock.Close()
	if lockfile.Await(ctx, lock, lockTimeout) != nil { // another claim may be about to mount it
		return
	}
	for _, m := range d.mappings() {
		_ = luks.Close(ctx, m.name())
	}
}

// CloseVolume closes the mapping of an encrypted volume if there is one, even if its disk is gone.
func CloseVolume(ctx context.Context, id string) error {
	all, err := List()
	for _, d := range all {
		if name := luks.NamePrefix + id; d.attribute("dm/name") == name {
			return luks.Close(ctx, name)
		}
	}
	return err
}

// Header returns the LUKS device of an encrypted volume. The disk may be in use.
func (d Disk) Header(ctx context.Context, v Volume) (luks.Device, error) {
	path, err := (&Claim{Disk: d}).device(ctx, v)
	return luks.Device{Path: path, UUID: v.UUID}, err
}

// formatEncrypted writes a LUKS header, and makes the file system inside it.
func formatEncrypted(ctx context.Context, device string, o Options) error {
	header := luks.Device{Path: device, UUID: o.UUID}
	if err := header.Format(ctx, o.Keys[0], o.Name); err != nil {
		return err
	}
	if err := header.Open(ctx, o.Keys); err != nil {
		return err
	}
	o.UUID = uuid.NewString() // two devices must not have the same
	return errors.Join(format(ctx, header.Mapped(), o), CloseVolume(ctx, header.UUID))
}

// unlock opens an encrypted volume, and returns its mapped device and its type of file system.
func (c *Claim) unlock(ctx context.Context, header luks.Device) (device, filesystem string, err error) {
	// A disk that was pulled and has returned under another name leaves its old mapping behind.
	if err := CloseVolume(ctx, header.UUID); err != nil {
		return "", "", err
	}
	if err := header.Open(ctx, c.Keys); err != nil {
		return "", "", err
	}
	out, err := run(ctx, "", "blkid", "--probe", "--output", "value", "--match-tag", "TYPE", header.Mapped())
	if err != nil {
		return "", "", errors.Join(err, CloseVolume(ctx, header.UUID))
	}
	return header.Mapped(), strings.TrimSpace(out), nil
}

// Unlocked returns the mount points of the open encrypted volumes on attached disks, by UUID.
func Unlocked() map[string]string {
	found := map[string]string{}
	all, _ := List()
	for _, d := range all {
		for _, m := range d.mappings() {
			if mounts, _ := m.Mounts(); len(mounts) > 0 {
				found[strings.TrimPrefix(m.name(), luks.NamePrefix)] = mounts[0].Dir
			}
		}
	}
	return found
}

// MayBeLocked reports whether the disk has a LUKS header and is not in use. A mapping that a killed
// command has left behind is no use. It runs no program, and reads only a few blocks.
func (d Disk) MayBeLocked() (bool, error) {
	if mounts, _ := d.Mounts(); len(mounts) > 0 || d.IsHeld() && len(d.mappings()) == 0 {
		return false, nil
	}
	disk, err := d.glance()
	if err != nil {
		return false, err
	}
	defer disk.Close()
	starts := []int64{0, 1 << 20} // the kernel may not know the partition of Prepare
	for _, dir := range d.devices()[1:] {
		start, _ := strconv.ParseInt(attribute(dir, "start"), 10, 64)
		starts = append(starts, start*sector)
	}
	return hasLUKSHeader(disk, starts)
}

// luksMagic has the beginnings of the two copies of a LUKS2 header, by their default offsets.
var luksMagic = []struct {
	at   int64
	text string
}{{0, "LUKS\xba\xbe"}, {16 << 10, "SKUL\xba\xbe"}}

func hasLUKSHeader(disk io.ReaderAt, starts []int64) (bool, error) {
	for _, start := range starts {
		for _, magic := range luksMagic {
			found := make([]byte, len(magic.text))
			if _, err := disk.ReadAt(found, start+magic.at); err != nil && !errors.Is(err, io.EOF) {
				return false, err
			}
			if string(found) == magic.text {
				return true, nil
			}
		}
	}
	return false, nil
}
