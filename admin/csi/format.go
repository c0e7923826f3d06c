package csi

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/google/uuid"

	"pstorage/admin"
	"pstorage/admin/csi/datapath"
	"pstorage/admin/views"
)

// # When a volume is formatted
//
// A device without a recognizable file system may be unreadable or corrupt, so its content never
// permits formatting. A volume has the label unformatted from its creation until just before its
// first use, as a file system or as a raw device. Nothing sets that label again, so no delayed
// request of a fenced node can cause a later format. Snapshots and clones inherit it.
//
// A volume with that label may have been written without the driver, so it is formatted only if the
// chunk servers confirm that it is empty, or if its data stems from an interrupted mkfs:
//
//   - The label formatting has the UUID that mkfs was given. The first block must contain that UUID
//     or only zeros.
//   - The label formatter identifies the attachment that may repeat mkfs. Anyone may have written
//     to the volume between two attachments, so the controller takes a snapshot before it passes
//     that right on.

func isUnformatted(labels views.Labels) bool { return labels[labelUnformatted] == "true" }

// formatter identifies an attachment of a node.
func formatter(nodeID, generation string) string {
	return derivedID("attachment", nodeID+"\x00"+generation)
}

// formatIfNew creates a file system on a volume that has never been used.
func (n *node) formatIfNew(ctx context.Context, v views.Volume, device datapath.Device, f *fileSystem) error {
	if !isUnformatted(v.Labels) {
		return nil
	}
	switch used, err := n.holdsUserData(ctx, v, device); {
	case err != nil:
		return err
	case used:
		return n.markUsed(ctx, v)
	case device.ReadOnly:
		return refusef("%s has no file system yet, and cannot be formatted while it is published read-only", v.Name)
	}
	if err := n.checkSpace(ctx, "format", v.Name, nil); err != nil {
		return err
	}
	id := cmp.Or(v.Labels[labelFormatting], uuid.NewString())
	// Unlike a lookup, the reply to a change cannot be out of date.
	now, err := n.Admin.SetLabels(admin.IfSame(ctx, v), v.Name,
		admin.LabelChange{Set: views.Labels{labelFormatting: id, labelFormatter: formatter(n.NodeID, device.Generation)}})
	if err != nil {
		return err
	}
	if isUnformatted(now.Labels()) {
		if err := n.format(f, device.Path, id); err != nil {
			return cmp.Or(n.checkSpace(ctx, "format", v.Name, nil), fmt.Errorf("cannot format %s: %w", v.Name, err))
		}
	}
	return n.markUsed(ctx, *now.Volume)
}

// holdsUserData reports whether a volume has data that no interrupted mkfs has written.
func (n *node) holdsUserData(ctx context.Context, v views.Volume, device datapath.Device) (bool, error) {
	if empty, err := n.isEmpty(ctx, v); err != nil || empty {
		return false, err
	}
	id, err := uuid.Parse(v.Labels[labelFormatting])
	if err != nil {
		return true, nil
	}
	first, err := readFirstBlock(device.Path)
	switch {
	case err != nil:
		return false, fmt.Errorf("cannot read %s: %w", v.Name, err)
	case !bytes.Contains(first, id[:]) && bytes.Count(first, []byte{0}) < len(first):
		return true, nil
	case !device.ReadOnly && v.Labels[labelFormatter] != formatter(n.NodeID, device.Generation):
		return false, refusef("the formatting of %s was interrupted under an earlier attachment; publish it to node %s again", v.Name, n.NodeID)
	}
	return false, nil
}

func (c *Config) isEmpty(ctx context.Context, v views.Volume) (bool, error) {
	usage, err := c.Admin.VolumeUsage(ctx, v.Name)
	return err == nil && usage[0].Data == 0, err
}

// passOnFormatting permits a new attachment to repeat an interrupted mkfs.
func (c *controller) passOnFormatting(ctx context.Context, v views.Volume, nodeID string, a views.Attachment) error {
	next := formatter(nodeID, datapath.Generation(a))
	if !isUnformatted(v.Labels) || v.Labels[labelFormatting] == "" || v.Labels[labelFormatter] == next || a.ReadOnly {
		return nil
	}
	if empty, err := c.isEmpty(ctx, v); err != nil || empty {
		return err
	}
	id := derivedID("before-format", v.UUID+next)
	o := admin.SnapshotOptions{Name: "before-format-" + id[:8], UUID: id, Description: "The content before the CSI driver repeated an interrupted mkfs"}
	if _, err := c.Admin.TakeSnapshots(admin.IfSame(ctx, v), []string{v.Name}, o); err != nil {
		return err
	}
	c.Logger.Warn("formatting was interrupted; a snapshot keeps the volume's content", "volume", v.Name, "snapshot", o.Name)
	_, err := c.Admin.SetLabels(admin.IfSame(ctx, v), v.Name, admin.LabelChange{Set: views.Labels{labelFormatter: next}})
	return err
}

func (n *node) format(f *fileSystem, device, id string) error {
	// The open file receives the errors of all writes from here on.
	file, err := os.Open(device)
	if err != nil {
		return err
	}
	if _, err = n.run("mkfs."+f.name, slices.Concat(f.mkfsOptions, []string{f.uuidOption + id, device})...); err == nil {
		err = file.Sync()
	}
	return errors.Join(err, file.Close())
}

// markUsed records that a volume must never be formatted.
func (n *node) markUsed(ctx context.Context, v views.Volume) error {
	if v.Labels[labelUnformatted] == "" && v.Labels[labelFormatting] == "" {
		return nil
	}
	_, err := n.Admin.SetLabels(admin.IfSame(ctx, v), v.Name, admin.LabelChange{Remove: []string{labelUnformatted, labelFormatting, labelFormatter}})
	return err
}
