package csi

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"pstorage/admin"
	"pstorage/admin/csi/datapath"
	"pstorage/admin/views"
)

// # When a volume is formatted
//
// A device without a recognizable file system may be unreadable or corrupt, so its content never
// permits formatting. Two labels do:
//
//   - A volume has the label unformatted from its creation until just before its first use, as a
//     file system or as a raw device. Nothing sets that label again, so no delayed request of a
//     node that was fenced can cause a later format.
//   - The label formatting means that any data stems from an interrupted mkfs. Without it, the
//     chunk servers must also confirm that the volume is empty. That protects data which was
//     written without the driver, and clones whose source was formatted while they were created.
//
// Snapshots and clones inherit only the first label.

func isUnformatted(labels views.Labels) bool { return labels[labelUnformatted] == "true" }

// formatIfNew creates a file system on a volume that has never been used.
func (n *node) formatIfNew(ctx context.Context, v views.Volume, device datapath.Device, f *fileSystem) error {
	if !isUnformatted(v.Labels) {
		return nil
	}
	if v.Labels[labelFormatting] == "" {
		usage, err := n.Admin.VolumeUsage(ctx, v.Name)
		if err != nil {
			return err
		}
		if usage[0].Data > 0 {
			return n.markUsed(ctx, v)
		}
	}
	if device.ReadOnly {
		return refusef("%s has no file system yet, and cannot be formatted while it is published read-only", v.Name)
	}
	if err := n.checkSpace(ctx, "format "+v.Name); err != nil {
		return err
	}
	// Unlike a lookup, the reply to a change cannot be out of date.
	now, err := n.Admin.SetLabels(admin.IfSame(ctx, v), v.Name, admin.LabelChange{Set: views.Labels{labelFormatting: f.name}})
	if err != nil {
		return err
	}
	if isUnformatted(now.Labels()) {
		if err := n.format(f, device.Path); err != nil {
			if full := n.checkSpace(ctx, "format "+v.Name); full != nil {
				return full
			}
			return fmt.Errorf("cannot format %s: %w", v.Name, err)
		}
	}
	return n.markUsed(ctx, *now.Volume)
}

func (n *node) format(f *fileSystem, device string) error {
	// The open file receives the errors of all writes from here on.
	file, err := os.Open(device)
	if err != nil {
		return err
	}
	if _, err = n.run("mkfs."+f.name, slices.Concat(f.mkfsOptions, []string{device})...); err == nil {
		err = file.Sync()
	}
	return errors.Join(err, file.Close())
}

// markUsed records that a volume must never be formatted.
func (n *node) markUsed(ctx context.Context, v views.Volume) error {
	if v.Labels[labelUnformatted] == "" && v.Labels[labelFormatting] == "" {
		return nil
	}
	_, err := n.Admin.SetLabels(admin.IfSame(ctx, v), v.Name, admin.LabelChange{Remove: []string{labelUnformatted, labelFormatting}})
	return err
}
