package ploop

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/ploop"
	"pstorage/ploop/descriptor"
)

// snapshotCommand and those that follow change the tree of snapshots.
func (c *command) snapshotCommand() *cobra.Command {
	var id string
	cmd := &cobra.Command{
		Use: "snapshot DiskDescriptor.xml", Short: "Create a snapshot",
		Long:    `Create a snapshot of a disk and print its UUID. The disk can be mounted.`,
		Example: "  ploop snapshot /srv/disk/DiskDescriptor.xml",
		Args:    arguments("DiskDescriptor.xml"),
		RunE: func(cmd *cobra.Command, args []string) error {
			snapshot := descriptor.NewGUID()
			if id != "" {
				var err error
				if snapshot, err = guid(id); err != nil {
					return err
				}
			}
			if err := c.snapshot(cmd.Context(), args[0], snapshot); err != nil {
				return err
			}
			_, err := fmt.Fprintf(c.out, "ploop snapshot %s has been successfully created\n", snapshot)
			return err
		},
	}
	cmd.Flags().StringVarP(&id, "uuid", "u", "", "`UUID` of the snapshot (default: random)")
	return cmd
}

// snapshot takes a snapshot of a disk, which may be mounted.
func (c *command) snapshot(ctx context.Context, path string, name descriptor.GUID) error {
	id, err := c.resolve(path, name)
	if err != nil {
		return err
	}
	r, err := c.mounted(path)
	if err != nil {
		return err
	}
	if r == nil {
		return c.with(path, func(t *ploop.Tree) error { return t.Snapshot(id) })
	}
	dirs, err := mountedAt(r.Device)
	if err != nil {
		return err
	}
	return frozen(ctx, dirs, func() error { return r.ask(ctx, order{Snapshot: id}) })
}

// frozen calls f while the file system that is mounted on some directories holds its writes back,
// and has everything on the disk.
func frozen(ctx context.Context, dirs []string, f func() error) error {
	if len(dirs) == 0 {
		return f()
	}
	if err := tool(ctx, exitSystem, 0, "fsfreeze", "--freeze", dirs[0]); err != nil {
		return err
	}
	err := f()
	return errors.Join(err, tool(context.WithoutCancel(ctx), exitSystem, 0, "fsfreeze", "--unfreeze", dirs[0]))
}

// onSnapshot is a command that does one thing with a snapshot.
func (c *command) onSnapshot(name, short, done string, do func(ctx context.Context, path string, id descriptor.GUID) error) *cobra.Command {
	var id string
	cmd := &cobra.Command{
		Use: name + " -u UUID DiskDescriptor.xml", Short: short,
		Example: "  ploop " + name + " -u a1f54314-bc06-40c6-a587-965feb9d85bb /srv/disk/DiskDescriptor.xml",
		Args:    arguments("DiskDescriptor.xml"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if id == "" {
				return usagef("-u UUID is missing")
			}
			snapshot, err := guid(id)
			if err != nil {
				return err
			}
			if err := do(cmd.Context(), args[0], snapshot); err != nil {
				return err
			}
			_, err = fmt.Fprintf(c.out, "ploop snapshot %s has been successfully %s\n", snapshot, done)
			return err
		},
	}
	cmd.Flags().StringVarP(&id, "uuid", "u", "", "`UUID` of the snapshot")
	return cmd
}

func (c *command) rollbackCommand() *cobra.Command {
	cmd := c.onSnapshot("snapshot-rollback", "Roll a disk back to a snapshot", "switched to",
		func(ctx context.Context, path string, id descriptor.GUID) error {
			return c.with(path, func(t *ploop.Tree) error {
				if id = t.Resolve(id); t.Find(id) != nil { // otherwise, Switch fails
					if err := c.prepareRollback(ctx, path); err != nil {
						return err
					}
				}
				return t.Switch(id)
			})
		})
	cmd.Aliases = []string{"snapshot-switch"}
	cmd.Long = `Roll a disk back to a snapshot. All changes since the most recent snapshot are lost, and the command
does not ask for confirmation. The disk must not be mounted or in use by a client.`
	return cmdutil.WithClaimsFlag(cmd)
}

// prepareRollback invalidates the claims to a disk in a cluster. The disk is locked.
func (c *command) prepareRollback(ctx context.Context, path string) error {
	path, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	disks, dir, err := c.clusters.Disks(filepath.Dir(path))
	if err != nil || disks == nil {
		return err
	}
	return disks.PrepareRollback(ctx, filepath.Join(dir, filepath.Base(path)))
}

func (c *command) deleteCommand() *cobra.Command {
	cmd := c.onSnapshot("snapshot-delete", "Delete a snapshot", "deleted", c.delete)
	cmd.Long = `Delete a snapshot without changing the current contents of the disk. While the disk is mounted, only
the most recent snapshot can be deleted. A deleted snapshot with several children is retained until
only one child remains.`
	return cmd
}

// delete deletes a snapshot. If a mounted disk stands on it, the disk's server does that.
func (c *command) delete(ctx context.Context, path string, id descriptor.GUID) error {
	r, err := c.mounted(path)
	if err != nil {
		return err
	}
	below := false
	err = c.with(path, func(t *ploop.Tree) error {
		id = t.Resolve(id)
		children := t.Children(id)
		below = r != nil && len(children) == 1 && children[0] == descriptor.Top
		if below {
			return nil
		}
		if id == descriptor.Top { // deleting the top is a rollback to its parent
			if err := c.prepareRollback(ctx, path); err != nil {
				return err
			}
		}
		return t.Delete(id)
	})
	if err != nil || !below {
		return err
	}
	return r.ask(ctx, order{Delete: id})
}

func (c *command) mergeCommand() *cobra.Command {
	var id, into string
	var all bool
	cmd := &cobra.Command{
		Use: "snapshot-merge [-u UUID | -A] DiskDescriptor.xml", Short: "Merge a snapshot with its parent",
		Long: `Merge a snapshot with its parent. The parent snapshot no longer exists afterward. Without -u, the
current state of the disk is merged with its most recent snapshot.`,
		Example: "  ploop snapshot-merge -A /srv/disk/DiskDescriptor.xml",
		Args:    arguments("DiskDescriptor.xml"),
		RunE: func(cmd *cobra.Command, args []string) error {
			snapshot := descriptor.Top
			switch {
			case id != "" && all:
				return usagef("-u cannot be used with -A")
			case into != "" && all:
				return usagef("-n cannot be used with -A")
			case id != "":
				var err error
				if snapshot, err = guid(id); err != nil {
					return err
				}
				if snapshot, err = c.resolve(args[0], snapshot); err != nil {
					return err
				}
			}
			if into != "" {
				name, err := within(filepath.Dir(args[0]), into)
				if err != nil {
					return err
				}
				into = name
			}
			if r, err := c.mounted(args[0]); err != nil || r != nil && snapshot == descriptor.Top && into == "" {
				return errors.Join(err, c.mergeMounted(cmd.Context(), args[0], r, all))
			}
			return c.with(args[0], func(t *ploop.Tree) error { return merge(t, snapshot, into, all) })
		},
	}
	cmd.Flags().StringVarP(&id, "uuid", "u", "", "`UUID` of the snapshot (default: the current state of the disk)")
	cmd.Flags().BoolVarP(&all, "all", "A", false, "merge the entire chain of images")
	cmd.Flags().StringVarP(&into, "new", "n", "", "merge into a new image `FILE`")
	return cmd
}

// mergeMounted merges a mounted disk with the snapshot below it, or with all of them.
func (c *command) mergeMounted(ctx context.Context, path string, r *record, all bool) error {
	for r != nil {
		parent, err := withResult(c, path, func(t *ploop.Tree) (descriptor.GUID, error) { return t.Find(descriptor.Top).Parent, nil })
		if err != nil || parent == descriptor.None {
			return err
		}
		if err := r.ask(ctx, order{Delete: parent}); err != nil || !all {
			return err
		}
	}
	return nil
}

func merge(t *ploop.Tree, id descriptor.GUID, into string, all bool) error {
	for {
		if err := t.Merge(id, into); err != nil || !all || t.Find(id).Parent == descriptor.None {
			return err
		}
	}
}

// columns are the fields of snapshot-list.
var columns = map[string]struct {
	title string
	width int
	value func(t *ploop.Tree, s descriptor.State, current descriptor.GUID, dir string) string
}{
	"uuid": {"UUID", 38, func(t *ploop.Tree, s descriptor.State, _ descriptor.GUID, _ string) string {
		return string(t.Name(s.ID))
	}},
	"parent_uuid": {"PARENT_UUID", 38, func(t *ploop.Tree, s descriptor.State, _ descriptor.GUID, _ string) string {
		return string(t.Name(s.Parent))
	}},
	"current": {"C", 1, func(_ *ploop.Tree, s descriptor.State, current descriptor.GUID, _ string) string {
		if s.ID == current {
			return "*"
		}
		return ""
	}},
	"fname": {"FNAME", 32, func(_ *ploop.Tree, s descriptor.State, _ descriptor.GUID, dir string) string {
		return filepath.Join(dir, s.File)
	}},
}

// listOptions is what snapshot-list was told.
type listOptions struct {
	fields            []string
	id                string
	bare, onlyHistory bool
}

func (c *command) snapshotListCommand() *cobra.Command {
	var o listOptions
	cmd := &cobra.Command{
		Use: "snapshot-list DiskDescriptor.xml", Short: "List the snapshots of a disk",
		Example: "  ploop snapshot-list /srv/disk/DiskDescriptor.xml",
		Args:    arguments("DiskDescriptor.xml"),
		RunE: func(_ *cobra.Command, args []string) error {
			return c.with(args[0], func(t *ploop.Tree) error {
				dir, err := filepath.Abs(filepath.Dir(args[0]))
				if err != nil {
					return err
				}
				return c.list(t, dir, o)
			})
		},
	}
	cmd.Flags().StringSliceVarP(&o.fields, "output", "o", []string{"parent_uuid", "current", "uuid", "fname"}, "comma-separated `FIELDS` to show")
	cmd.Flags().StringVarP(&o.id, "uuid", "u", "", "include only the snapshot `UUID` and its ancestors")
	cmd.Flags().StringVar(&o.id, "id", "", "same as -u `UUID`")
	cmd.Flags().BoolVarP(&o.bare, "no-header", "H", false, "omit the header")
	cmd.Flags().BoolVarP(&o.onlyHistory, "snapshot", "s", false, "list only snapshots; * marks the one on which the disk is based")
	return cmd
}

func (c *command) list(t *ploop.Tree, dir string, o listOptions) error {
	for i, field := range o.fields {
		o.fields[i] = strings.ToLower(field)
		if _, known := columns[o.fields[i]]; !known {
			return coded(exitCreate, fmt.Errorf("unknown field: %s", field))
		}
	}
	states, err := statesUpTo(t, o.id, exitCreate)
	if err != nil {
		return err
	}
	current := descriptor.Top
	if o.onlyHistory {
		current = t.Find(descriptor.Top).Parent
	}
	var b strings.Builder
	if !o.bare {
		for _, field := range o.fields {
			fmt.Fprintf(&b, "%-*s ", columns[field].width, columns[field].title)
		}
		b.WriteByte('\n')
	}
	for _, s := range states {
		if o.onlyHistory && s.ID == descriptor.Top {
			continue
		}
		for i, field := range o.fields {
			column := columns[field]
			if text := column.value(t, s, current, dir); i == len(o.fields)-1 {
				fmt.Fprintln(&b, text)
			} else {
				fmt.Fprintf(&b, "%-*s ", column.width, text)
			}
		}
	}
	_, err = fmt.Fprint(c.out, b.String())
	return err
}

// statesUpTo returns the chain of the snapshot that -u names, or all states without -u. code is the
// exit code for a snapshot that does not exist.
func statesUpTo(t *ploop.Tree, text string, code int) ([]descriptor.State, error) {
	if text == "" {
		return t.States, nil
	}
	id, err := guid(text)
	if err != nil {
		return nil, err
	}
	states, err := t.Chain(t.Resolve(id))
	return states, coded(code, err)
}
