package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"pstorage/admin/attr"
	"pstorage/admin/views"
	"pstorage/meta/targetpb"
	"pstorage/ploop/descriptor"
	"pstorage/ploop/namespace"
)

// AddLUNOptions describe a new LUN. It has one of Size, From and Disk.
type AddLUNOptions struct {
	Size       uint64 // of an empty LUN, in bytes
	From       string // snapshot that the LUN is a clone of
	Disk       string // ploop disk in the namespace that it serves: DIR/DiskDescriptor.xml[@UUID]
	BlockSize  uint32 // 512 or 4096; 0: 512
	ReadOnly   bool
	Attributes attr.Values // of its volume
}

// Check refuses options that exclude each other. sized says that a size was given.
func (o *AddLUNOptions) Check(sized bool) error {
	switch {
	case o.Disk != "" && (o.From != "" || sized):
		return Errorf(Invalid, "a LUN --disk is as large as the disk: leave -s and --from out")
	case o.From != "" && sized:
		return Errorf(Invalid, "a LUN --from a snapshot begins as large as that: leave -s out, and enlarge it with lun-grow")
	}
	return nil
}

// AddLUN creates a volume and adds it to a target. It warns if writes to it would have to wait.
func (c *Client) AddLUN(ctx context.Context, target string, number uint32, o AddLUNOptions) (views.Target, error) {
	return c.onTarget(target, func(iqn string, _ Host) (*targetpb.Target, error) {
		r := &targetpb.AddLunRequest{Name: iqn, Number: number, Size: o.Size, BlockSize: o.BlockSize, ReadOnly: o.ReadOnly}
		if err := c.setLUNSource(ctx, r, o); err != nil {
			return nil, err
		}
		a, err := protoAttributes(o.Attributes)
		if err != nil {
			return nil, err
		}
		if a.GetChunkSize() != 0 {
			return nil, Errorf(Invalid, "the chunk size of a LUN cannot be set")
		}
		r.ReplicasNorm, r.ReplicasMin, r.Tier, r.FailureDomain = a.GetReplicasNorm(), a.GetReplicasMin(), a.GetTier(), a.GetFailureDomain()
		t, err := callTargets(ctx, c, fmt.Sprintf("add LUN %d to %s", number, iqn), targetpb.TargetsClient.AddLun, r)
		if i := slices.IndexFunc(t.GetLuns(), func(l *targetpb.Lun) bool { return l.GetNumber() == number }); i >= 0 {
			if file, err := c.lookup(ctx, t.Luns[i].GetPath()); err == nil { // the LUN was added in any case
				c.warnOfWaits(ctx, file)
			}
		}
		return t, err
	})
}

// setLUNSource sets what a new LUN begins with.
func (c *Client) setLUNSource(ctx context.Context, r *targetpb.AddLunRequest, o AddLUNOptions) error {
	switch err := o.Check(o.Size != 0); {
	case err != nil:
		return err
	case o.Disk != "":
		return c.setLUNDisk(ctx, r, o.Disk)
	case o.From != "":
		s, err := c.findSnapshot(ctx, o.From)
		r.Snapshot = s.GetId()
		return err
	}
	return checkVolumeSize(o.Size)
}

// setLUNDisk makes a new LUN serve a ploop disk, or a snapshot of it.
func (c *Client) setLUNDisk(ctx context.Context, r *targetpb.AddLunRequest, disk string) (err error) {
	name, snapshot, _ := strings.Cut(disk, "@")
	if r.Disk = NamespacePath(name); !namespace.IsDisk(r.Disk) {
		return Errorf(Invalid, "%s is no ploop disk: name its DiskDescriptor.xml, which is in a folder of its own", disk)
	}
	disks, err := c.OpenPloopDisks()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, disks.Close()) }()
	described, _, err := disks.Describe(ctx, r.Disk)
	if err != nil {
		return ploopError(err)
	}
	r.Size, r.ReadOnly = uint64(described.Size), r.ReadOnly || described.Split() || snapshot != ""
	if snapshot == "" {
		return nil
	}
	id, err := descriptor.ParseGUID(snapshot)
	if err != nil || described.Find(described.Resolve(id)) == nil {
		return Errorf(NotFound, "%s: no such snapshot", disk)
	}
	r.Disk += "@" + string(id)
	return nil
}
