package csi

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"path"
	"slices"

	spec "github.com/container-storage-interface/spec/lib/go/csi"

	"pstorage/admin"
	"pstorage/admin/size"
	"pstorage/admin/views"
)

// CreateVolume creates an empty volume, restores a snapshot, or clones a volume.
func (c *controller) CreateVolume(ctx context.Context, r *spec.CreateVolumeRequest) (*spec.CreateVolumeResponse, error) {
	if len(r.GetVolumeCapabilities()) == 0 {
		return nil, checkCapability(nil)
	}
	class, err := parseClass(r.GetParameters(), r.GetMutableParameters())
	if err = cmp.Or(checkName(r.GetName()), checkCapabilities(r.GetVolumeCapabilities()), err); err != nil {
		return nil, err
	}
	id := derivedID("volume", r.GetName())
	class.labels[labelName], class.labels[labelRequest] = nameLabel(r.GetName()), requestDigest(class, r.GetVolumeContentSource())
	v, err := c.volume(ctx, id)
	if isNotFound(err) {
		v, err = c.create(ctx, id, class, r)
	}
	if admin.CodeOf(err) == admin.Exists { // another controller may have been faster
		if other, lookup := c.volume(ctx, id); lookup == nil {
			v, err = other, nil
		}
	}
	switch {
	case err != nil:
		return nil, explainQuota(err)
	case v.Labels[labelRequest] != class.labels[labelRequest]:
		return nil, admin.Errorf(admin.Exists, "%s already exists with different parameters or a different source", v.Name)
	case !inRange(r.GetCapacityRange(), int64(v.Size)):
		return nil, admin.Errorf(admin.Exists, "%s already exists with a size of %s", v.Name, size.Format(v.Size))
	}
	described := describeVolume(v)
	described.ContentSource = r.GetVolumeContentSource()
	return &spec.CreateVolumeResponse{Volume: described}, nil
}

// requestDigest identifies the arguments that a repeated request must have in common with the
// first.
func requestDigest(c class, from *spec.VolumeContentSource) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q", // fmt sorts maps
		c.directory, c.attributes, from.GetSnapshot().GetSnapshotId(), from.GetVolume().GetVolumeId()))
	return hex.EncodeToString(sum[:16])
}

// source is the initial content of a volume.
type source struct {
	name        string // of a volume, or the UUID of a snapshot; empty: the volume starts empty
	size        int64
	unformatted bool
	volume      views.Volume // if the source is one
}

func (c *controller) findSource(ctx context.Context, from *spec.VolumeContentSource) (source, error) {
	switch {
	case from == nil:
		return source{unformatted: true}, nil
	case from.GetSnapshot() != nil:
		s, err := c.snapshot(ctx, from.GetSnapshot().GetSnapshotId())
		return source{name: s.UUID, size: int64(s.Size), unformatted: isUnformatted(s.Labels)}, err
	}
	v, err := c.volume(ctx, from.GetVolume().GetVolumeId())
	return source{v.Name, int64(v.Size), isUnformatted(v.Labels), v}, err
}

func (c *controller) create(ctx context.Context, id string, class class, r *spec.CreateVolumeRequest) (views.Volume, error) {
	from, err := c.findSource(ctx, r.GetVolumeContentSource())
	if err != nil {
		return views.Volume{}, err
	}
	minimum := from.size
	if from.unformatted {
		class.labels[labelUnformatted] = "true"
		minimum = max(minimum, minimumSize(r.GetVolumeCapabilities()))
	}
	bytes, err := chooseSize(r.GetCapacityRange(), minimum, cmp.Or(from.size, defaultSize))
	if err != nil {
		return views.Volume{}, err
	}
	if rounded := roundedLabel(r.GetCapacityRange().GetRequiredBytes(), bytes); rounded != "" {
		class.labels[labelRounded] = rounded
	}
	name := path.Join(class.directory, storedName(r.GetName(), id))
	hasWriters := slices.ContainsFunc(r.GetVolumeCapabilities(), func(c *spec.VolumeCapability) bool { return !isReaderOnly(c) })
	if hasWriters || from.unformatted {
		if err := c.checkSpace(ctx, "create", name, class.attributes); err != nil {
			return views.Volume{}, err
		}
	}
	if err := c.ensureDirectory(ctx, class.directory); err != nil {
		return views.Volume{}, err
	}
	if from.name == "" {
		return c.Admin.CreateVolume(ctx, name,
			admin.VolumeOptions{Size: uint64(bytes), Attributes: class.attributes, Labels: class.labels, UUID: id, AcceptWeaker: class.weaker})
	}
	if from.volume.UUID != "" {
		ctx = admin.IfSame(ctx, from.volume)
	}
	clones, err := c.Admin.CreateClones(ctx, from.name, []string{name},
		admin.CloneOptions{Size: uint64(bytes), Attributes: class.attributes.Changeable(), Labels: class.labels, UUID: id, AcceptWeaker: class.weaker})
	if err != nil {
		return views.Volume{}, err
	}
	return clones[0], nil
}

// ensureDirectory creates a directory and its parents, unless they exist.
func (c *controller) ensureDirectory(ctx context.Context, name string) error {
	if _, err := c.Admin.Volume(ctx, name); !isNotFound(err) {
		return err
	}
	if parent := path.Dir(name); parent != "." {
		if err := c.ensureDirectory(ctx, parent); err != nil {
			return err
		}
	}
	if _, err := c.Admin.CreateDirectory(ctx, name, nil); admin.CodeOf(err) != admin.Exists {
		return err
	}
	return nil
}
