package files

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/blockstore"
	"pstorage/meta/metapb"
	"pstorage/meta/rules"
)

const (
	// defaultIdle is how long a file is held after its last Close.
	defaultIdle = 5 * time.Second
	// defaultWait is how long a write waits for another client to close the file.
	defaultWait = 10 * time.Second
	// defaultCommitDelay is how long a length or a small file may remain uncommitted.
	defaultCommitDelay = time.Second
)

// Meta is what a Client asks of the metadata servers: a *client.Client has it.
type Meta interface {
	metapb.MetaClient
	metapb.FilesClient
}

// Config is what a Client needs.
type Config struct {
	Meta     Meta
	Store    *blockstore.Client
	Identity blockstore.Identity // of Store
	Logger   *slog.Logger        // nil: none
	// RoomWait is how long a write waits for space in a full cluster, before it fails with ENOSPC; 0:
	// it fails at once.
	RoomWait time.Duration
	// Idle is how long a file is held after its last Close; 0: some seconds.
	Idle time.Duration
	// Wait is how long a write waits for another client to close the file, before it fails with EBUSY;
	// 0: some seconds.
	Wait time.Duration
	// CommitDelay is how soon a new length, or a change of a small file, is committed unasked; 0: a
	// second.
	CommitDelay time.Duration
	// Mount says that arbitrary programs use the client. They cannot open the files of a started
	// target's LUNs for writing, nor remove or rename those of any LUN (EBUSY). A target does not
	// start while they have one of its files open for writing.
	Mount   bool
	LeftOut rules.Set // set by tests
}

// Client is the namespace of a cluster.
type Client struct {
	cfg   Config
	me    *metapb.Client
	opens *opens
	alive context.Context // ends with Close
	end   context.CancelFunc

	mu      sync.Mutex
	inodes  map[ID]*inode
	created map[ID]created
}

// NewClient returns the namespace of a cluster. Close it before its Store.
func NewClient(cfg Config) *Client {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.Idle <= 0 {
		cfg.Idle = defaultIdle
	}
	if cfg.Wait <= 0 {
		cfg.Wait = defaultWait
	}
	if cfg.CommitDelay <= 0 {
		cfg.CommitDelay = defaultCommitDelay
	}
	host, _ := os.Hostname() // only for messages
	c := &Client{cfg: cfg, inodes: map[ID]*inode{},
		me: &metapb.Client{Id: cfg.Identity.ID[:], Incarnation: cfg.Identity.Incarnation, Host: host, Mount: cfg.Mount}}
	c.opens = newOpens(c)
	c.alive, c.end = context.WithCancel(context.Background())
	return c
}

// Close commits everything that was written, and gives all leases back. Commits that still wait for
// the cluster after closeLimit fail.
func (c *Client) Close() error {
	defer time.AfterFunc(closeLimit, c.end).Stop()
	defer c.opens.closeAll()
	c.mu.Lock()
	all := slices.Collect(maps.Values(c.inodes))
	c.mu.Unlock()
	var errs []error
	for _, n := range all {
		if v := n.leased.Load(); v != nil {
			v.SuspendLimits(closeLimit) // release waits for the calls in progress
		}
		errs = append(errs, n.release(true))
	}
	return errors.Join(errs...)
}

// inodeOf returns the inode of a file that is open or held here; nil: it is neither.
func (c *Client) inodeOf(id ID) *inode {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.inodes[id]
}

// Lookup implements Namespace.
func (c *Client) Lookup(ctx context.Context, folder ID, name string) (Info, error) {
	if err := checkText(syscall.ENOENT, name); err != nil {
		return Info{}, err
	}
	return c.find(ctx, &metapb.FindInodeRequest{Folder: uint64(folder), Name: name})
}

// Stat implements Namespace.
func (c *Client) Stat(ctx context.Context, id ID) (Info, error) {
	info, err := c.find(ctx, &metapb.FindInodeRequest{Id: uint64(id)})
	if Errno(err) == syscall.ENOENT {
		if n := c.inodeOf(id); n != nil && n.inUse() && n.lastSmall.Load() != nil { // its readers keep the content
			info, err = *n.lastSmall.Load(), nil
			info.Links = 0
			n.update(&info, 1)
		}
	}
	return info, err
}

func (c *Client) find(ctx context.Context, in *metapb.FindInodeRequest) (Info, error) {
	return c.described(c.cfg.Meta.FindInode(ctx, in))
}

// described is infoOf, with what was written here and is not committed yet.
func (c *Client) described(i *metapb.Inode, err error) (Info, error) {
	if err != nil {
		return Info{}, err
	}
	info := infoOf(i)
	if n := c.inodeOf(info.ID); n != nil {
		n.update(&info, i.Revision)
	}
	return info, nil
}

func infoOf(i *metapb.Inode) Info {
	return Info{ID: ID(i.Id), Kind: Kind(i.Kind), Mode: i.Mode, UID: i.Uid, GID: i.Gid, Size: int64(i.Size), Space: int64(i.Space), Links: i.Links,
		Accessed: time.Unix(0, i.Accessed), Modified: time.Unix(0, i.Modified), Changed: time.Unix(0, i.Changed)}
}

// List implements Namespace.
func (c *Client) List(ctx context.Context, folder ID, after string, limit int) ([]Entry, error) {
	rep, err := c.cfg.Meta.ListInodes(ctx, &metapb.ListInodesRequest{Folder: uint64(folder), After: after, Limit: uint32(min(limit, MaxPage))})
	if err != nil {
		return nil, err
	}
	var out []Entry
	for _, i := range rep.Inodes {
		info, _ := c.described(i, nil)
		out = append(out, Entry{i.Name, info})
	}
	return out, nil
}

// Parent implements Namespace.
func (c *Client) Parent(ctx context.Context, folder ID) (ID, error) {
	i, err := c.cfg.Meta.FindInode(ctx, &metapb.FindInodeRequest{Id: uint64(folder)})
	switch {
	case err != nil:
		return 0, err
	case folder == Root:
		return Root, nil
	}
	return ID(i.Parent), nil
}

// Locate implements Locator.
func (c *Client) Locate(ctx context.Context, id ID) (Location, error) {
	i, err := c.cfg.Meta.FindInode(ctx, &metapb.FindInodeRequest{Id: uint64(id)})
	return Location{Parent: ID(i.GetParent()), Name: i.GetName(), Path: i.GetPath(), Target: i.GetTarget()}, err
}

// Create implements Namespace.
func (c *Client) Create(ctx context.Context, folder ID, name string, n New) (Info, error) {
	if err := checkText(syscall.EILSEQ, name, n.Target); err != nil {
		return Info{}, err
	}
	in := &metapb.MakeInodeRequest{Folder: uint64(folder), Name: name, Kind: metapb.InodeKind(n.Kind),
		Mode: n.Mode, Uid: n.UID, Gid: n.GID, Target: n.Target, Token: rand.Uint64() | 1}
	if n.Writing {
		in.Client, in.Claim = c.me, c.opens.next(0, metapb.OpenState_WRITE).Sequence
	}
	asked := time.Now()
	i, err := c.cfg.Meta.MakeInode(ctx, in)
	if i.GetClaimed() {
		c.noteCreated(i, asked)
	}
	return c.described(i, err)
}

// Remove implements Namespace.
func (c *Client) Remove(ctx context.Context, folder ID, name string, kind Kind) error {
	return c.remove(ctx, folder, name, kind, false)
}

// Retire implements SnapshotKeeper.
func (c *Client) Retire(ctx context.Context, directory ID, name string) error {
	return c.remove(ctx, directory, name, Regular, true)
}

func (c *Client) remove(ctx context.Context, folder ID, name string, kind Kind, keepSnapshots bool) error {
	if err := checkText(syscall.ENOENT, name); err != nil {
		return err
	}
	i, err := c.cfg.Meta.FindInode(ctx, &metapb.FindInodeRequest{Folder: uint64(folder), Name: name})
	if err != nil {
		return err
	}
	gone, err := c.keepOpen(ctx, i)
	if err != nil {
		return err
	}
	_, err = c.cfg.Meta.RemoveName(ctx, &metapb.RemoveNameRequest{Folder: uint64(folder), Name: name, Directory: kind == Folder, Client: c.me, Id: i.Id,
		KeepSnapshots: keepSnapshots})
	gone(err == nil)
	return err
}

// keepOpen prepares that a file loses its name. If it is open here, this client has to hold it: so
// it goes when this client closes it. The caller says afterwards whether the name is gone.
func (c *Client) keepOpen(ctx context.Context, i *metapb.Inode) (gone func(bool), err error) {
	if i.Kind != metapb.InodeKind_REGULAR {
		return func(bool) {}, nil
	}
	n, inUse, err := c.unname(ctx, ID(i.Id))
	if err != nil {
		return nil, err
	}
	if inUse && !n.staysHeld() { // a write that waits for space holds n.mu
		if err := n.hold(ctx); err != nil {
			n.named(false)
			return nil, err
		}
	}
	return n.named, nil
}

// Rename implements Namespace.
func (c *Client) Rename(ctx context.Context, directory ID, name string, newDirectory ID, newName string, mode RenameMode) error {
	return c.rename(ctx, directory, name, newDirectory, newName, mode, false)
}

// Supersede implements SnapshotKeeper.
func (c *Client) Supersede(ctx context.Context, directory ID, name string, newDirectory ID, newName string) error {
	return c.rename(ctx, directory, name, newDirectory, newName, Replace, true)
}

func (c *Client) rename(ctx context.Context, directory ID, name string, newDirectory ID, newName string, mode RenameMode, keepSnapshots bool) error {
	if err := cmp.Or(checkText(syscall.ENOENT, name), checkText(syscall.EILSEQ, newName)); err != nil {
		return err
	}
	i, err := c.cfg.Meta.FindInode(ctx, &metapb.FindInodeRequest{Folder: uint64(directory), Name: name})
	if err != nil {
		return err
	}
	in := &metapb.RenameRequest{Folder: uint64(directory), Name: name, NewFolder: uint64(newDirectory), NewName: newName,
		How: metapb.RenameRequest_How(mode), Client: c.me, Id: i.Id, KeepSnapshots: keepSnapshots}
	if mode != Replace {
		_, err = c.cfg.Meta.Rename(ctx, in)
		return err
	}
	for {
		replaced, gone, err := c.keepReplaced(ctx, i.Id, newDirectory, newName)
		if err != nil {
			return err
		}
		in.Replaces = &replaced
		_, err = c.cfg.Meta.Rename(ctx, in)
		gone(err == nil)
		if status.Code(err) != codes.Aborted { // otherwise another file has the name now, and may be open here
			return err
		}
	}
}

// keepReplaced is keepOpen for whatever has a name now, unless that is the file which is to get it.
// It returns the ID of the file that has the name, or 0.
func (c *Client) keepReplaced(ctx context.Context, renamed uint64, directory ID, name string) (id uint64, gone func(bool), err error) {
	for {
		old, err := c.cfg.Meta.FindInode(ctx, &metapb.FindInodeRequest{Folder: uint64(directory), Name: name})
		if Errno(err) == syscall.ENOENT || err == nil && old.Id == renamed {
			return old.GetId(), func(bool) {}, nil
		}
		if err != nil {
			return 0, nil, err
		}
		named, err := c.keepOpen(ctx, old)
		if Errno(err) == syscall.ENOENT { // another host has just replaced it
			continue
		}
		return old.Id, func(gone bool) { named(gone && c.isUnlinked(ctx, ID(old.Id))) }, err
	}
}

// isUnlinked reports whether a file that was to be replaced has no name. Another host may have
// renamed it just before, and a lease that is held here must then end with a flush.
func (c *Client) isUnlinked(ctx context.Context, id ID) bool {
	if n := c.inodeOf(id); n == nil || n.leased.Load() == nil && !n.inUse() {
		return true
	}
	i, err := c.cfg.Meta.FindInode(ctx, &metapb.FindInodeRequest{Id: uint64(id)})
	return err == nil && i.Links == 0 || Errno(err) == syscall.ENOENT
}

// Change implements Namespace.
func (c *Client) Change(ctx context.Context, id ID, ch Changes) (Info, error) {
	in := &metapb.ChangeInodeRequest{Id: uint64(id), Mode: ch.Mode, Uid: ch.UID, Gid: ch.GID,
		Accessed: nanoseconds(ch.Accessed), Modified: nanoseconds(ch.Modified)}
	if n := c.inodeOf(id); n != nil && ch.Modified != nil {
		n.modified.Store(0) // the time that is set now counts, not that of earlier writes
	}
	return c.described(c.cfg.Meta.ChangeInode(ctx, in))
}

// Readlink implements Namespace.
func (c *Client) Readlink(ctx context.Context, id ID) (string, error) {
	i, err := c.cfg.Meta.FindInode(ctx, &metapb.FindInodeRequest{Id: uint64(id)})
	if err == nil && i.Kind != metapb.InodeKind_SYMLINK {
		err = syscall.EINVAL
	}
	return i.GetTarget(), err
}

// Attributes implements Namespace.
func (c *Client) Attributes(ctx context.Context, id ID) (map[string][]byte, error) {
	i, err := c.cfg.Meta.FindInode(ctx, &metapb.FindInodeRequest{Id: uint64(id)})
	return i.GetAttributes(), err
}

// SetAttribute implements Namespace.
func (c *Client) SetAttribute(ctx context.Context, id ID, name string, value []byte, mode AttributeMode) error {
	if err := checkText(syscall.EILSEQ, name); err != nil {
		return err
	}
	how := [...]metapb.AttributeChange{metapb.AttributeChange_SET, metapb.AttributeChange_CREATE, metapb.AttributeChange_REPLACE}[mode]
	_, err := c.cfg.Meta.ChangeInode(ctx, &metapb.ChangeInodeRequest{Id: uint64(id), Attribute: name, Value: value, How: how})
	return err
}

// RemoveAttribute implements Namespace.
func (c *Client) RemoveAttribute(ctx context.Context, id ID, name string) error {
	if err := checkText(syscall.ENODATA, name); err != nil {
		return err
	}
	_, err := c.cfg.Meta.ChangeInode(ctx, &metapb.ChangeInodeRequest{Id: uint64(id), Attribute: name, How: metapb.AttributeChange_REMOVE})
	return err
}

// Space implements Namespace.
func (c *Client) Space(ctx context.Context) (Space, error) {
	s, err := c.cfg.Meta.Status(ctx, &metapb.StatusRequest{})
	a := s.GetAllocatable()
	return Space{Total: int64(a.GetCapacity()), Free: int64(a.GetAvailable()), Files: s.GetFiles()}, err
}

var (
	_ Namespace      = (*Client)(nil)
	_ Locator        = (*Client)(nil)
	_ SnapshotKeeper = (*Client)(nil)
)
