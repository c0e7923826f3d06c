package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/attr"
	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/internal/nqn"
	"pstorage/meta/metapb"
	"pstorage/meta/targetpb"
	"pstorage/ploop/descriptor"
	"pstorage/ploop/namespace"
)

// GrowLUN enlarges a LUN to a size in bytes, even while it is in use.
func (c *Client) GrowLUN(ctx context.Context, target string, number uint32, bytes uint64) (views.Target, error) {
	return c.onTarget(target, func(iqn string, _ Host) (*targetpb.Target, error) {
		if err := checkVolumeSize(bytes); err != nil {
			return nil, err
		}
		return callTargets(ctx, c, fmt.Sprintf("resize LUN %d of %s", number, iqn), targetpb.TargetsClient.GrowLun,
			&targetpb.GrowLunRequest{Name: iqn, Number: number, Size: bytes})
	})
}

// DeleteLUNPlan describes the deletion of a LUN. A plan that has only a name and a number deletes
// the LUN whatever it holds.
type DeleteLUNPlan struct {
	Name     string // of the target
	Number   uint32
	Target   views.Target // with its LUNs and sessions
	Revision uint64       // of the target when it was planned; 0: any
	Force    bool         // delete it although initiators are logged in; the plan sets it if some are
	ToTrash  bool         // its volume goes to the trash
}

// PlanDeleteLUN returns what DeleteLUN would delete, and the initiators that would lose it.
func (c *Client) PlanDeleteLUN(ctx context.Context, target string, number uint32) (*DeleteLUNPlan, error) {
	iqn, err := IQN(target)
	if err != nil {
		return nil, err
	}
	t, _, err := c.findTarget(ctx, "target", iqn, true)
	if err != nil {
		return nil, err
	}
	p := &DeleteLUNPlan{Name: iqn, Number: number, Target: views.NewTarget(t, t.GetHost()), Revision: t.GetRevision()}
	p.ToTrash = c.goToTrash(ctx, slices.DeleteFunc(slices.Clone(p.Target.LUNs), func(l views.LUN) bool { return l.Number != number }))
	p.Force = len(p.Target.Sessions) > 0 && p.Question() != ""
	return p, nil
}

// Question returns what to ask before the deletion. It is empty if there is no such LUN, which
// DeleteLUN reports.
func (p *DeleteLUNPlan) Question() string {
	i := slices.IndexFunc(p.Target.LUNs, func(l views.LUN) bool { return l.Number == p.Number })
	if i < 0 {
		return ""
	}
	l := p.Target.LUNs[i]
	question := fmt.Sprintf("Delete %s of %s and all its data?", lunsText(l), p.Name)
	if p.ToTrash {
		question = fmt.Sprintf("Delete %s of %s, and move its data to the trash?", lunsText(l), p.Name)
	}
	if l.Kept {
		question = fmt.Sprintf("Remove LUN %d from %s? Volume %s is kept.", l.Number, p.Name, l.Volume)
	}
	if l.Disk != "" {
		question = fmt.Sprintf("Remove LUN %d from %s? The ploop disk %s is kept.", l.Number, p.Name, l.Disk)
	}
	if len(p.Target.Sessions) > 0 {
		return "Connected initiators will lose the disk immediately. " + question
	}
	return question
}

// DeleteLUN deletes a LUN and its data. If initiators prevent that, it fails with a
// *ConnectedError. The volume of a kept LUN stays, and DeleteLUN waits until no initiator can write
// to it any more.
func (c *Client) DeleteLUN(ctx context.Context, p *DeleteLUNPlan) (views.Target, error) {
	if p == nil {
		return views.Target{}, errNoPlan
	}
	return c.onTarget(p.Name, func(iqn string, _ Host) (*targetpb.Target, error) {
		before, _, err := c.findTarget(ctx, "target", iqn, false)
		if err != nil {
			return nil, err
		}
		kept := slices.ContainsFunc(before.GetLuns(), func(l *targetpb.Lun) bool { return l.GetNumber() == p.Number && l.GetKept() })
		var t *targetpb.Target
		err = invalidating(ctx, c, lunClaims(iqn, &targetpb.Lun{Number: p.Number}), func() (err error) {
			t, err = callTargets(ctx, c, fmt.Sprintf("delete LUN %d of %s", p.Number, iqn), targetpb.TargetsClient.RemoveLun,
				&targetpb.RemoveLunRequest{Name: iqn, Number: p.Number, Revision: p.Revision, Force: p.Force})
			return err
		})
		if err == nil && kept {
			return c.awaitEnforced(ctx, t, DefaultTargetWait, fmt.Sprintf("LUN %d was removed", p.Number), "initiators may still write to its volume")
		}
		if err == nil || p.Force || CodeOf(err) == NotFound {
			return t, err
		}
		if t, _, _ = c.findTarget(ctx, "target", iqn, true); len(t.GetSessions()) == 0 {
			return nil, err
		}
		text := err.Error() + "; log the initiators out first, or force the deletion"
		return nil, reword(err, Refused, "%w", &ConnectedError{views.NewTarget(t, t.GetHost()), text})
	})
}

// lunsText lists LUNs with their sizes.
func lunsText(luns ...views.LUN) string {
	var texts []string
	for _, l := range luns {
		texts = append(texts, fmt.Sprintf("LUN %d (%s, %s used)", l.Number, size.Format(l.Size), size.Format(l.TotalUsed())))
	}
	return strings.Join(texts, ", ")
}

// From firstFlatLUN on, a LUN has the bit flatAddressing, which Linux takes for a part of the
// number.
const (
	firstFlatLUN   = 256
	flatAddressing = 0x4000
)

// AddLUNOptions describe a new LUN. It has one of Size, From, Disk and Volume.
type AddLUNOptions struct {
	Size       uint64 // of an empty LUN, in bytes
	From       string // snapshot that the LUN is a clone of
	Disk       string // ploop disk in the namespace that it serves: DIR/DiskDescriptor.xml[@UUID]
	Volume     string // existing volume that becomes the LUN, and is kept when the LUN is removed
	BlockSize  uint32 // 512 or 4096; 0: 512
	ReadOnly   bool
	Attributes attr.Values // of its volume
	// Groups limits the LUN to host groups, as in SetLUNOptions.
	Groups []string

	replaces string // NBD export of Volume that is removed in the same step
}

// Check refuses options that exclude each other. sized says that a size was given.
func (o *AddLUNOptions) Check(sized bool) error {
	switch {
	case o.Volume != "" && (o.From != "" || o.Disk != "" || sized):
		return Errorf(Invalid, "a LUN on an existing volume has the size and data of that volume; do not specify a size, a snapshot or a disk")
	case o.Volume != "" && len(o.Attributes) > 0:
		return Errorf(Invalid, "a LUN on an existing volume has the attributes of that volume; change them with set-attr")
	case o.Disk != "" && (o.From != "" || sized):
		return Errorf(Invalid, "a LUN backed by a ploop disk has the size of that disk; do not specify a size or a snapshot")
	case o.From != "" && sized:
		return Errorf(Invalid, "a LUN cloned from a snapshot has the size of that snapshot; omit the size and resize the LUN afterward")
	}
	return nil
}

// AddLUN adds a new or an existing volume to a target. It warns if writes to it would have to wait.
func (c *Client) AddLUN(ctx context.Context, target string, number uint32, o AddLUNOptions) (views.Target, error) {
	return c.onTarget(target, func(iqn string, _ Host) (*targetpb.Target, error) {
		r := &targetpb.AddLunRequest{Name: iqn, Number: number, Size: o.Size, BlockSize: o.BlockSize, ReadOnly: o.ReadOnly, Replaces: o.replaces}
		if err := c.setLUNSource(ctx, r, o); err != nil {
			return nil, err
		}
		a, err := c.protoAttributes(ctx, o.Attributes)
		if err == nil {
			err = checkCacheOfLUN(r.Disk, a)
		}
		if err != nil {
			return nil, err
		}
		if a.GetChunkSize() != 0 {
			return nil, Errorf(Invalid, "the chunk size of a LUN cannot be set")
		}
		r.ReplicasNorm, r.ReplicasMin, r.Tier, r.FailureDomain = a.GetReplicasNorm(), a.GetReplicasMin(), a.GetTier(), a.GetFailureDomain()
		if r.Mask, err = lunMask(o.Groups); err != nil {
			return nil, err
		}
		r.Serving = a
		t, err := callTargets(ctx, c, fmt.Sprintf("add LUN %d to %s", number, iqn), targetpb.TargetsClient.AddLun, r)
		if i := slices.IndexFunc(t.GetLuns(), func(l *targetpb.Lun) bool { return l.GetNumber() == number }); i >= 0 {
			warnOfBlocked(c, t, t.Luns[i])
			if number >= firstFlatLUN && !nqn.Is(iqn) {
				c.notify(Warning, "Linux and libvirt show LUN %d as %d, because SCSI encodes numbers above 255 differently, and Windows "+
					"does not show it; prefer a lower number", number, flatAddressing+number)
			}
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
	case o.Volume != "":
		return c.setLUNVolume(ctx, r, o.Volume)
	case o.Disk != "":
		if err := c.setLUNDisk(ctx, r, o.Disk); err != nil || len(o.Groups) > 0 {
			return err
		}
		return checkDiskUnmasked(ctx, c, r.Disk)
	case o.From != "":
		found, err := describeSnapshot(ctx, c, o.From)
		if r.Snapshot = found.GetSnapshot().GetId(); found.GetMasked() && len(o.Groups) == 0 {
			return Errorf(Refused, "snapshot %s belongs to a LUN that is limited to host groups; specify --group NAME or --group all", o.From)
		}
		return err
	}
	return checkVolumeSize(o.Size)
}

// setLUNVolume makes a new LUN serve an existing volume. A front end keeps a volume open for some
// seconds after its last client, so it is asked to close it.
func (c *Client) setLUNVolume(ctx context.Context, r *targetpb.AddLunRequest, volume string) (err error) {
	if r.Volume, err = volumePath(volume); err != nil {
		return err
	}
	file, err := c.lookup(ctx, r.Volume)
	if status.Code(err) == codes.NotFound && strings.Contains(volume, "@") {
		return Errorf(Invalid, "%s is not a volume; use --from to add a clone of a snapshot as a LUN", volume)
	}
	if file.GetHolder() != "" && file.GetTarget() == "" {
		err = c.Call(ctx, func(ctx context.Context, conn *Conn) error {
			_, err := conn.Client.Recall(ctx, &metapb.RecallRequest{Id: file.GetId()})
			return err
		})
	}
	if err != nil {
		return c.Explain(r.Volume[1:], err)
	}
	return nil
}

// setLUNDisk makes a new LUN serve a ploop disk, or a snapshot of it.
func (c *Client) setLUNDisk(ctx context.Context, r *targetpb.AddLunRequest, disk string) (err error) {
	name, snapshot, _ := strings.Cut(disk, "@")
	if r.Disk = NamespacePath(name); !namespace.IsDisk(r.Disk) {
		return Errorf(Invalid, "%s is not a ploop disk; specify the DiskDescriptor.xml in the disk's own directory", disk)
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
