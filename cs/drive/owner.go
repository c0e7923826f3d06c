package drive

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// ownerAttribute is the extended attribute of a file system's root that names its Owner. Unlike a
// file, it needs no free space, and earlier versions do not take it for somebody's data.
const ownerAttribute = "trusted.pstorage.owner"

// maxOwner bounds the record. A host name has at most 64 bytes.
const maxOwner = 256

// Owner is the host that has last mounted a file system. The zero value stands for no record, as on
// a disk that only earlier versions have mounted.
type Owner struct {
	ID   string // of the installation
	Name string // the host name at the time; it may be empty
}

// String names the host for a message.
func (o Owner) String() string { return "host " + cmp.Or(o.Name, o.ID) }

func (o Owner) encode() []byte { return []byte(o.ID + " " + o.Name) }

func decodeOwner(record []byte) Owner {
	id, name, _ := strings.Cut(string(record), " ")
	return Owner{id, name}
}

// OwnerOf returns the owner of the file system whose root is at a directory.
func OwnerOf(root string) (Owner, error) {
	record := make([]byte, maxOwner)
	n, err := unix.Getxattr(root, ownerAttribute, record)
	if errors.Is(err, unix.ENODATA) || errors.Is(err, unix.ENOTSUP) {
		return Owner{}, nil
	} else if err != nil {
		return Owner{}, fmt.Errorf("cannot read the name of its last host: %w", err)
	}
	return decodeOwner(record[:n]), nil
}

// write leaves out the name if that does not fit into the inode of a full file system.
func (o Owner) write(root string) error {
	err := unix.Setxattr(root, ownerAttribute, o.encode(), 0)
	if errors.Is(err, unix.ENOSPC) {
		err = unix.Setxattr(root, ownerAttribute, Owner{ID: o.ID}.encode(), 0)
	}
	return err
}

// checkOwner reads the owner without writing to the device. Under c.OwnOnly, it fails for another
// host's file system even if that is unmounted, because both hosts may be booting.
func (c *Claim) checkOwner(device, filesystem string) (last Owner, err error) {
	v := Volume{Type: filesystem}
	err = look(device, v, func(root string) (err error) { last, err = OwnerOf(root); return err }, noReplay[filesystem]...)
	switch {
	case !c.OwnOnly:
	case last.ID != "" && last.ID != c.Owner.ID:
		return last, fmt.Errorf("%w: %v has mounted it last", ErrNotOwned, last)
	case err != nil && !isClean(device, v):
		return last, fmt.Errorf("%w: it was not unmounted, and its last host is unknown: %w", ErrNotOwned, err)
	}
	return last, nil
}

// recordOwner uses a mount of its own. Only an unmount is sure to move the record out of the file
// system's journal, which other hosts cannot read.
func (c *Claim) recordOwner(device, filesystem string) error {
	mount, err := mountDetached(device, filesystem, nil, 0)
	if err != nil {
		return err
	}
	root := descriptorPath(mount)
	if err = c.Owner.write(root); errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.ENOTSUP) {
		if last, errLast := OwnerOf(root); errLast == nil && last == (Owner{}) {
			err = nil // a full disk of an earlier version must still be mounted
		}
	}
	if err != nil {
		err = fmt.Errorf("cannot record this host as its owner: %w", err)
	}
	return errors.Join(err, unix.Close(mount))
}

// ChangeOwnerID updates the mounted file systems of a host whose ID has changed.
func ChangeOwnerID(from, to string) error {
	mounts, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) {
		return m.Root != "/" || !Volume{Type: m.FSType}.Inspectable(), false
	})
	for _, m := range mounts {
		if last, _ := OwnerOf(m.Mountpoint); last.ID != from || from == "" { // a failed disk has no owner
			continue
		} else if errWrite := (Owner{to, last.Name}).write(m.Mountpoint); errWrite != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", m.Mountpoint, errWrite))
		}
	}
	return err
}
