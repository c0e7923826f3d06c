package csi

import (
	"cmp"
	"context"
	"errors"
	"path"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"pstorage/admin"
	"pstorage/admin/attr"
	"pstorage/admin/views"
	"pstorage/internal/catalog"
	"pstorage/meta/fsm"
)

// GetCapacity estimates how much more data the volumes of a class can store. Volumes are thin, so
// only quotas limit the size of a new one.
func (c *controller) GetCapacity(ctx context.Context, r *spec.GetCapacityRequest) (*spec.GetCapacityResponse, error) {
	class, err := parseClass(r.GetParameters(), nil)
	if err != nil {
		return nil, err
	}
	cluster, err := c.Admin.Status(ctx, 0)
	if err != nil {
		return nil, err
	}
	if cluster.Allocatable == nil {
		return nil, admin.Errorf(admin.Unavailable, "the free space is unknown until all chunk servers have reported")
	}
	root, err := c.Admin.Volume(ctx, "/")
	if err != nil {
		return nil, err
	}
	directory, err := c.nearestDirectory(ctx, class.directory)
	if err != nil {
		return nil, err
	}
	own, _ := class.attributes.Proto() // parseClass has validated them
	replicas := cmp.Or(attr.NewView(own).ReplicasNorm, directory.ReplicasNorm, 1)
	free := freeSpace(cluster, cmp.Or(own.GetFailureDomain(), directory.FailureDomain)) * uint64(root.ReplicasNorm) / uint64(replicas)
	largest := uint64(fsm.MaxSize)
	for _, q := range directory.Quotas {
		largest = min(largest, q.Limit-min(q.Used, q.Limit))
	}
	if free == 0 {
		largest = 0
	}
	return &spec.GetCapacityResponse{AvailableCapacity: int64(min(free, largest)), MaximumVolumeSize: wrapperspb.Int64(int64(largest))}, nil
}

// freeSpace returns how much data fits with the root's number of replicas. The tier does not
// matter, because a volume uses other tiers when its own is full.
func freeSpace(cluster views.Status, domain string) uint64 {
	for _, room := range cluster.Rooms {
		if room.Tier == nil && room.Domain == domain && room.Total > 0 {
			return room.Free
		}
	}
	return cluster.Allocatable.Free
}

// nearestDirectory returns a directory, or the ancestor from which it would inherit.
func (c *controller) nearestDirectory(ctx context.Context, name string) (views.Volume, error) {
	for name = admin.NamespacePath(name); ; name = path.Dir(name) {
		if v, err := c.Admin.Volume(ctx, name); !isNotFound(err) || name == "/" {
			return v, err
		}
	}
}

// checkSpace refuses an action on a volume whose data cannot be placed. A thin volume could still
// be created, but its first write would hang.
func (c *Config) checkSpace(ctx context.Context, action, name string, attributes attr.Values) error {
	err := c.Admin.CheckPlacement(ctx, name, attributes)
	if _, isBlocked := errors.AsType[*admin.PlacementError](err); isBlocked {
		return status.Errorf(codes.ResourceExhausted, "cannot %s %s: %v", action, name, err)
	}
	return err
}

// checkPlacement refuses the first use of a volume whose replicas cannot be placed. Its first write
// would wait indefinitely, and a process that waits for a device cannot be killed.
func checkPlacement(v views.Volume) error {
	for _, c := range v.Conditions {
		if isUnformatted(v.Labels) && c.Is(catalog.Placement) && c.Severity == "blocked" {
			return refusef("%s %s", c.Summary, c.Advice)
		}
	}
	return nil
}

// explainQuota gives a refusal by a quota the code for exhausted resources.
func explainQuota(err error) error {
	if errors.Is(err, fsm.ErrQuota) {
		return status.Error(codes.ResourceExhausted, err.Error())
	}
	return err
}
