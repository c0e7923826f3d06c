package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/attr"
	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/blockstore/block"
	"pstorage/internal/english"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// NamespacePath returns the path of a volume or directory. The root is allowed.
func NamespacePath(name string) string { return "/" + strings.Trim(name, "/") }

// volumePath returns the path of a volume.
func volumePath(name string) (string, error) {
	if path := NamespacePath(name); path != "/" {
		return path, nil
	}
	return "", Errorf(Invalid, "a volume name is required")
}

// newPath is volumePath for a new volume or directory. It refuses spaces around a name: they are a
// mistake that is invisible in a list. Existing names with such spaces can still be used.
func newPath(name string) (string, error) {
	for part := range strings.SplitSeq(name, "/") {
		if part != strings.TrimSpace(part) {
			return "", Errorf(Invalid, "invalid name %q: a name cannot begin or end with a space", name)
		}
	}
	return volumePath(name)
}

func volumePaths(names []string) (paths []string, err error) {
	paths = make([]string, len(names))
	for i, name := range names {
		if paths[i], err = volumePath(name); err != nil {
			return nil, err
		}
	}
	return paths, nil
}

func checkVolumeSize(bytes uint64) error {
	if bytes == 0 || bytes%block.SectorSize != 0 {
		return Errorf(Invalid, "invalid size %d: must be a positive multiple of %d bytes", bytes, block.SectorSize)
	}
	return nil
}

func (c *Client) lookup(ctx context.Context, path string) (*metapb.FileInfo, error) {
	return callMeta(ctx, c, metapb.MetaClient.Lookup, &metapb.LookupRequest{Path: path})
}

// Volume describes a volume or directory.
func (c *Client) Volume(ctx context.Context, name string) (views.Volume, error) {
	file, err := c.lookup(ctx, NamespacePath(name))
	return views.NewVolume(file), c.Explain(name, err)
}

// VolumeOptions describe a new volume.
type VolumeOptions struct {
	Size       uint64      // in bytes, a multiple of 512
	Attributes attr.Values // the others are inherited from its directory
	Labels     views.Labels
	// UUID makes the call safe to repeat. If a call with the same arguments has created a volume with
	// this UUID, that volume is returned. If another call has, the error has the code Exists. If UUID
	// is empty, the cluster assigns one.
	UUID string
	// RequireSpace refuses the volume if CheckPlacement does.
	RequireSpace bool
	// AcceptWeaker allows an encoding that survives fewer failures than the replicas do.
	AcceptWeaker bool
}

// CreateVolume creates a thin volume. It warns if writes to it would have to wait.
func (c *Client) CreateVolume(ctx context.Context, name string, o VolumeOptions) (views.Volume, error) {
	if err := checkVolumeSize(o.Size); err != nil {
		return views.Volume{}, err
	}
	if err := checkLabels(o.Labels); err != nil {
		return views.Volume{}, err
	}
	id, err := chosenUUID(o.UUID)
	if err == nil && o.RequireSpace {
		err = c.requireSpace(ctx, name, o.Attributes)
	}
	if err != nil {
		return views.Volume{}, err
	}
	return c.createFile(ctx, name, o.Attributes, &metapb.CreateRequest{Size: o.Size, Uuid: id, Labels: o.Labels, Check: encodingCheck(o.AcceptWeaker)})
}

// CreateDirectory creates a directory, whose attributes its contents inherit.
func (c *Client) CreateDirectory(ctx context.Context, name string, attributes attr.Values) (views.Volume, error) {
	return c.CreateDirectoryWith(ctx, name, AttributeOptions{Values: attributes})
}

// CreateDirectoryWith is CreateDirectory with options. Recursive has no effect.
func (c *Client) CreateDirectoryWith(ctx context.Context, name string, o AttributeOptions) (views.Volume, error) {
	return c.createFile(ctx, name, o.Values, &metapb.CreateRequest{Directory: true, Check: encodingCheck(o.AcceptWeaker)})
}

func (c *Client) createFile(ctx context.Context, name string, attributes attr.Values, r *metapb.CreateRequest) (_ views.Volume, err error) {
	if r.Path, err = newPath(name); err != nil {
		return views.Volume{}, err
	}
	if r.Attributes, err = c.protoAttributes(ctx, attributes); err != nil {
		return views.Volume{}, err
	}
	file, err := callMeta(ctx, c, metapb.MetaClient.Create, r)
	if err != nil {
		return views.Volume{}, cmp.Or(asWeaker(err), c.explainCreate(r.Path, err))
	}
	c.warnOfWaits(ctx, file)
	c.warnOfAddedReplicas(ctx, file)
	return views.NewVolume(file), nil
}

// explainCreate is Explain for a request that creates a volume or a directory. If something is not
// found, it is the parent directory.
func (c *Client) explainCreate(name string, err error) error {
	if status.Code(err) == codes.NotFound {
		return reword(err, NotFound, "cannot create %s: directory %s does not exist; create it first", name[1:], path.Dir(name)[1:])
	}
	if errors.Is(err, fsm.ErrUUIDExists) {
		return reword(err, Exists, "cannot create %s: %s", name[1:], serverMessage(err))
	}
	return c.Explain(name[1:], err)
}

// ResizeVolume enlarges a volume, in use or not, to a size in bytes.
func (c *Client) ResizeVolume(ctx context.Context, name string, bytes uint64) (views.Volume, error) {
	path, err := volumePath(name)
	if err == nil {
		err = checkVolumeSize(bytes)
	}
	if err != nil {
		return views.Volume{}, err
	}
	file, err := callMeta(ctx, c, metapb.MetaClient.Resize, &metapb.ResizeRequest{Path: path, Size: bytes})
	return views.NewVolume(file), c.Explain(path[1:], err)
}

// RemoveVolumePlan is the removal of a volume with all its data, or of an empty directory.
type RemoveVolumePlan struct {
	Volume   views.Volume
	Identity uint64   // distinguishes the volume from a later one of the same name
	Attached []string // the hosts to which it is attached
	Force    bool     // the caller sets it to remove even a volume that is in use
	// Defer lets the caller remove a volume that has clones. Its name is free at once, and the data
	// that the clones need is deleted with the last of them.
	Defer bool
	// KeepSnapshots implies Defer. The snapshots outlive the volume, and can be cloned, read and
	// deleted by their UUIDs.
	KeepSnapshots bool
	Claims        []views.Claim // that the removal invalidates
	LowOnSpace    bool          // the trash is on, but needs the volume's space
}

// Warning says that the trash may not keep the volume although it is on; empty: no such risk.
func (p *RemoveVolumePlan) Warning() string {
	if !p.LowOnSpace {
		return ""
	}
	return tightTrashWarning(p.Volume.Name)
}

// Question returns what to ask before the removal; empty: nothing would be lost.
func (p *RemoveVolumePlan) Question() string {
	if p.Volume.Directory {
		return ""
	}
	if p.ToTrash() {
		return "Move volume " + p.Summary() + " to the trash, where it stays for up to " + p.Volume.Trash + " unless its space is needed?" + claimsSentence(p.Claims)
	}
	effect := " and all its data? "
	if p.KeepSnapshots {
		effect = " and keep only its snapshots? "
	}
	return strings.TrimSpace("Delete volume "+p.Summary()+effect+p.Warning()) + claimsSentence(p.Claims)
}

// ToTrash reports whether the trash will keep the volume. It keeps no symbolic links and incomplete
// imports.
func (p *RemoveVolumePlan) ToTrash() bool {
	v := p.Volume
	return v.TrashSeconds > 0 && !v.Directory && v.Link == "" && v.Size > 0 && v.Status != "importing" && !p.LowOnSpace
}

// Summary names the volume and what it holds: "db (10GiB, 64MiB allocated, 2 snapshots)".
func (p *RemoveVolumePlan) Summary() string {
	v, more := p.Volume, ""
	if v.Snapshots > 0 {
		more = ", " + english.Count(v.Snapshots, "snapshot")
	}
	if len(p.Attached) > 0 {
		more += ", attached to " + p.AttachedHosts()
	}
	return fmt.Sprintf("%s (%s, %s allocated%s)", v.Name, size.Format(v.Size), size.Format(v.Used()), more)
}

// AttachedHosts names the hosts to which the volume is attached.
func (p *RemoveVolumePlan) AttachedHosts() string {
	return english.Names("host", p.Attached, len(p.Attached))
}

// PlanRemoveVolume returns what removing a volume or directory would destroy.
// It checks the UUID in a condition of If, and the plan is bound to that volume.
func (c *Client) PlanRemoveVolume(ctx context.Context, name string) (*RemoveVolumePlan, error) {
	path, err := volumePath(name)
	if err != nil {
		return nil, err
	}
	file, err := c.lookup(unconditional(ctx), path)
	if err == nil {
		err = checkUUID(ctx, path, file)
	}
	if err != nil {
		return nil, c.Explain(path[1:], err)
	}
	p := &RemoveVolumePlan{Volume: views.NewVolume(file), Identity: file.GetIdentity()}
	claims, err := findClaims(ctx, c, volumeClaims(path), false)
	if err != nil {
		return nil, err
	}
	p.Claims, p.LowOnSpace = views.NewClaims(claims), p.ToTrash() && trashIsTight(ctx, c, path)
	for _, a := range file.GetSharing().GetAttachments() {
		if a.GetState() == metapb.Attachment_ATTACHED {
			p.Attached = append(p.Attached, cmp.Or(a.GetHost().GetShown(), a.GetHost().GetName()))
		}
	}
	return p, nil
}

// RemoveVolume removes the planned volume, and no other of the same name.
func (c *Client) RemoveVolume(ctx context.Context, p *RemoveVolumePlan) error {
	if p == nil {
		return errNoPlan
	}
	return invalidating(ctx, c, volumeClaims(p.Volume.Name), func() error { return removeVolume(ctx, c, p) })
}

func removeVolume(ctx context.Context, c *Client, p *RemoveVolumePlan) error {
	var bases []*metapb.Snapshot // of backups; they are of no use without their volume
	if p.KeepSnapshots && p.Volume.Snapshots > 0 {
		bases = c.backupSnapshots(ctx, "/"+p.Volume.Name)
	}
	err := c.remove(ctx, &metapb.RemoveRequest{Path: "/" + p.Volume.Name, Identity: p.Identity, Force: p.Force, Defer: p.Defer, KeepSnapshots: p.KeepSnapshots})
	if err == nil {
		c.dropBackupSnapshots(bases...)
	}
	switch {
	case status.Code(err) == codes.NotFound:
		return Errorf(NotFound, "%s was deleted by another user in the meantime", p.Volume.Name)
	case errors.Is(err, errContended):
		return Errorf(Unavailable, "%s: %w", p.Volume.Name, err)
	case err == nil && len(p.Attached) > 0:
		c.notify(Warning, "%s was still attached to %s", p.Volume.Name, p.AttachedHosts())
	}
	return c.Explain(p.Volume.Name, err)
}

// RenameVolume renames a volume that is not in use, or moves it to another directory.
func (c *Client) RenameVolume(ctx context.Context, name, newName string) error {
	from, err := volumePath(name)
	if err != nil {
		return err
	}
	to, err := newPath(newName)
	if err != nil {
		return err
	}
	return invalidating(ctx, c, volumeClaims(from), func() error { return renameVolume(ctx, c, from, to) })
}

func renameVolume(ctx context.Context, c *Client, from, to string) error {
	file, err := c.lookup(ctx, from)
	if file.GetHolder() != "" { // a front end keeps a volume for some seconds after its last client
		err = c.Call(ctx, func(ctx context.Context, conn *Conn) error {
			_, err := conn.Client.Recall(ctx, &metapb.RecallRequest{Id: file.GetId()})
			return err
		})
		if err == nil {
			file, err = c.lookup(ctx, from)
		}
	}
	switch {
	case err != nil:
		return c.Explain(from[1:], err)
	case file.GetDirectory():
		return Errorf(Invalid, "%s is a directory; only volumes can be renamed", from[1:])
	case file.GetHolder() != "":
		return Errorf(Refused, "%s is %w on %s; disconnect its clients first", from[1:], fsm.ErrInUse, file.GetHolderHost())
	}
	return c.Call(ctx, func(ctx context.Context, conn *Conn) (err error) {
		request := &metapb.RenameRequest{Id: file.GetId(), Name: path.Base(from), NewName: path.Base(to), How: metapb.RenameRequest_KEEP}
		if request.Folder, err = directoryInode(ctx, conn.Client, path.Dir(from)); err != nil {
			return c.Explain(from[1:], err)
		}
		if request.NewFolder, err = directoryInode(ctx, conn.Client, path.Dir(to)); err != nil {
			return c.explainCreate(to, err)
		}
		if _, err = conn.Client.Rename(ctx, request); status.Code(err) == codes.AlreadyExists {
			return c.Explain(to[1:], err)
		}
		return c.Explain(from[1:], err)
	})
}

// directoryInode returns the number by which mounts know a directory.
func directoryInode(ctx context.Context, meta metapb.FilesClient, dir string) (uint64, error) {
	if dir == "/" {
		return fsm.Root, nil
	}
	parent, err := directoryInode(ctx, meta, path.Dir(dir))
	if err != nil {
		return 0, err
	}
	inode, err := meta.FindInode(ctx, &metapb.FindInodeRequest{Folder: parent, Name: path.Base(dir)})
	return inode.GetId(), err
}
