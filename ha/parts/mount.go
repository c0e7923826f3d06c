package parts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"pstorage/ha/agent"
	"pstorage/meta/hapb"
)

// Disk makes a volume a disk of this host for one generation of a resource. The host's kernel keeps
// what it has read and not yet written, and that is out of date once another host has had the
// volume. So the disk reaches the volume only from Map to Suspend, and no later generation revives
// it (R16disk).
type Disk interface {
	// Map connects the disk, which it creates if there is none, and returns its path.
	Map(ctx context.Context) (device string, err error)
	// Suspend disconnects the disk, whose requests wait then. It may be called at any time.
	Suspend()
	// Connected reports whether Map was called since Suspend.
	Connected() bool
	// Unmap removes the disk, if there is one. By force it does so although the disk is in use:
	// then all requests fail, and the kernel keeps the disk until nobody has it open.
	Unmap(ctx context.Context, force bool) error
}

const (
	// ploopDisk is the type of a mount whose volume is the descriptor of a ploop disk in the
	// cluster. The file system, of whatever type, is in its first partition.
	ploopDisk = "ploop"
	// unmountTimeout is how long a file system may write back when it has to end by force.
	unmountTimeout = 20 * time.Second
)

// mount is a volume that is a disk of this host, with a file system that is mounted.
type mount struct {
	host   *Host
	is     *hapb.Mount
	disk   Disk
	device string // empty: this process has not mapped the disk
}

func (h *Host) newMount(of agent.Context, m *hapb.Mount) (agent.Part, error) {
	if m.GetVolume() == "" || !strings.HasPrefix(m.GetAt(), "/") {
		return nil, errors.New("a mount requires a volume and a directory path")
	}
	return &mount{host: h, is: m, disk: h.Disk(of, m.GetVolume())}, nil
}

// source returns what is mounted at the folder; empty: nothing. It asks the kernel's table, as a
// file system without its disk does not answer.
func (m *mount) source(ctx context.Context) string {
	all, _ := m.host.command(ctx, nil, "findmnt", "--noheadings", "--nofsroot", "--output", "SOURCE", "--mountpoint", m.is.GetAt()) // fails if it finds nothing
	return all[strings.LastIndex(all, "\n")+1:]
}

// isOwn reports whether a source is the disk, or a partition of it.
func (m *mount) isOwn(source string) bool {
	if m.device == "" {
		return strings.HasPrefix(source, "/dev/nbd")
	}
	return source == m.device || strings.HasPrefix(source, m.device+"p")
}

// Start implements agent.Part.
func (m *mount) Start(ctx context.Context) error {
	device, err := m.disk.Map(ctx)
	if err != nil {
		return err
	}
	m.device = device
	if source := m.source(ctx); m.isOwn(source) {
		return nil
	} else if source != "" {
		return fmt.Errorf("%s is already mounted at %s", source, m.is.GetAt())
	}
	kind := cmp.Or(m.is.GetType(), "auto")
	if kind == ploopDisk {
		kind, device = "auto", m.partition(ctx, device)
	}
	options := []string{"mount", "-t", kind}
	if o := m.is.GetOptions(); o != "" {
		options = append(options, "-o", o)
	}
	_, err = m.host.command(ctx, nil, append(options, device, m.is.GetAt())...)
	return err
}

// partition returns the first partition of a disk, or the disk itself if it has none.
func (m *mount) partition(ctx context.Context, device string) string {
	first, err := m.host.command(ctx, nil, "sh", "-c", firstPartition, "sh", device)
	if err != nil || first == "" {
		return device
	}
	return first
}

// firstPartition has the kernel read the partition table of $1, and prints the path of the first
// partition. The kernel knows none before it is asked.
const firstPartition = `partx --update "$1" && lsblk --noheadings --list --paths --output NAME "$1" | sed -n 2p`

// Check implements agent.Checker.
func (m *mount) Check(ctx context.Context) error {
	if !m.isOwn(m.source(ctx)) {
		return fmt.Errorf("the volume is no longer mounted at %s", m.is.GetAt())
	}
	return nil
}

// Abort implements agent.Aborter. What the file system has not written yet is lost, as if the host
// had lost its power when it lost its lease.
func (m *mount) Abort(ctx context.Context) error {
	if m.disk.Connected() {
		return nil
	}
	return m.disk.Unmap(ctx, true)
}

// Stop implements agent.Part. By force, programs that use the file system get errors.
func (m *mount) Stop(ctx context.Context, force bool) error {
	if m.isOwn(m.source(ctx)) {
		if err := m.unmount(ctx, force); err != nil {
			return err
		}
	}
	if err := ctx.Err(); err != nil { // it is not known what is mounted
		return err
	}
	return m.disk.Unmap(ctx, force)
}

func (m *mount) unmount(ctx context.Context, force bool) error {
	if !force {
		_, err := m.host.command(ctx, nil, "umount", m.is.GetAt())
		return err
	}
	limited, cancel := context.WithTimeout(ctx, unmountTimeout)
	defer cancel()
	_, err := m.host.command(limited, nil, "umount", m.is.GetAt())
	if err != nil && m.isOwn(m.source(ctx)) {
		_, err = m.host.command(ctx, nil, "umount", "--lazy", "--force", m.is.GetAt())
		return err
	}
	return ctx.Err()
}

// Suspend implements agent.Part.
func (m *mount) Suspend() { m.disk.Suspend() }
