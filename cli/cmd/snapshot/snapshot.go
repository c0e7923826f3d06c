package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

func Command(env *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "snapshot", Short: "Take, show and delete snapshots of volumes",
		Long: `Take snapshots of volumes, in use or not. A snapshot is what the volume held at one moment, after every write that had been acknowledged then. It
takes no space until the volume is written to again. Writes wait for a moment, however much there is to flush. Snapshots are named VOLUME@NAME, VOLUME@UUID or by
their UUID alone.`,
		Example: `  pstorage -c pcs1 snapshot create demo --name before-upgrade
  pstorage -c pcs1 snapshot list demo
  pstorage -c pcs1 snapshot info demo@before-upgrade
  pstorage -c pcs1 snapshot delete demo@before-upgrade`,
		Args: env.UnknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(snapshotCreateCommand(env), snapshotListCommand(env), snapshotInfoCommand(env), snapshotSwitchCommand(env), snapshotDeleteCommand(env), snapshotScheduleCommand(env), snapshotUsageCommand(env),
		snapshotProtectCommand(env, "protect", "Keep a snapshot from being deleted", true),
		snapshotProtectCommand(env, "unprotect", "Let a snapshot be deleted again", false))
	return cmd
}

// SnapshotOptions are the flags that all commands share which take snapshots.
type SnapshotOptions struct {
	Name, Description, id string
	protected             bool
}

func (o *SnapshotOptions) Flags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&o.Name, "name", "", "`NAME` of the snapshot, one of its own among those of the volume")
	f.StringVar(&o.Description, "description", "", "`TEXT` that info shows")
	f.BoolVar(&o.protected, "protected", false, "it cannot be deleted, nor can the volume, before it is unprotected")
	f.StringVarP(&o.id, "uuid", "u", "", "`UUID` of the snapshot (default: a random one)")
}

// Request returns the request for snapshots of all these files at the same moment.
func (o *SnapshotOptions) Request(paths []string) (*metapb.SnapshotRequest, error) {
	in := &metapb.SnapshotRequest{Paths: paths, Name: o.Name, Description: o.Description, Protected: o.protected}
	if o.id != "" && len(paths) > 1 {
		return nil, cmdutil.Usagef("--uuid names one snapshot, and %d would be taken", len(paths))
	}
	for range paths {
		id, err := SnapshotID(o.id)
		if err != nil {
			return nil, err
		}
		in.Ids = append(in.Ids, id)
	}
	return in, nil
}

func snapshotCreateCommand(env *cmdutil.Env) *cobra.Command {
	var o SnapshotOptions
	cmd := &cobra.Command{
		Use: "create VOLUME|FOLDER/...", Short: "Take a snapshot of a volume, or of several at once",
		Long: `Take a snapshot of a volume, or of all volumes in a folder. Snapshots of several volumes are of the same moment: no write of one is in its snapshot that came
after a write of another that is not in the other's.`,
		Example: `  pstorage -c pcs1 snapshot create demo --name before-upgrade --description "before 2.0"
  pstorage -c pcs1 snapshot create db/ --name nightly`,
		Args: cmdutil.AtLeast("VOLUME"), ValidArgsFunction: env.CompleteVolumes,
		RunE: func(cmd *cobra.Command, args []string) error {
			paths, err := groupPaths(env, cmd, args)
			if err != nil {
				return err
			}
			request, err := o.Request(paths)
			if err != nil {
				return err
			}
			taken, err := TakeSnapshots(env, cmd, request)
			if err != nil {
				return err
			}
			shown := views.NewSnapshots(taken)
			return env.Show(shown, func(w io.Writer) (err error) {
				for _, s := range shown {
					text := "created " + s.At()
					if s.Name != "" {
						text += ", " + s.UUID
					}
					_, err = fmt.Fprintln(w, text)
				}
				return err
			})
		},
	}
	o.Flags(cmd)
	return cmd
}

// groupPaths returns the paths of volumes, each once. FOLDER/ stands for all volumes in the folder.
func groupPaths(env *cmdutil.Env, cmd *cobra.Command, args []string) (paths []string, err error) {
	for _, arg := range args {
		path, err := cmdutil.VolumePath(arg)
		if err != nil {
			return nil, err
		}
		found := []string{path}
		if strings.HasSuffix(arg, "/") {
			if found, err = volumesIn(env, cmd, path); err != nil {
				return nil, err
			}
		}
		for _, p := range found {
			if !slices.Contains(paths, p) {
				paths = append(paths, p)
			}
		}
	}
	return paths, nil
}

func volumesIn(env *cmdutil.Env, cmd *cobra.Command, folder string) (paths []string, err error) {
	err = env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
		reply, err := meta.List(ctx, &metapb.ListRequest{Path: folder, Recursive: true})
		for _, f := range reply.GetFiles() {
			if !f.GetDirectory() {
				paths = append(paths, f.GetPath())
			}
		}
		return env.Explain("list "+folder[1:], err)
	})
	if err == nil && len(paths) == 0 {
		err = cmdutil.Coded(cmdutil.ExitNotFound, fmt.Errorf("%s/ has no volumes", folder[1:]))
	}
	return paths, err
}

func snapshotListCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "list [VOLUME]", Short: "List the snapshots of a volume, or all",
		Long: `List snapshots, oldest first. PARENT: what the volume had begun with when it was taken; C: what the volume has now began with the snapshot marked;
P: protected.`,
		Example: `  pstorage -c pcs1 snapshot list
  pstorage -c pcs1 snapshot list demo --json`,
		Args: cmdutil.AtMost(1), ValidArgsFunction: env.CompleteVolumes,
		RunE: func(cmd *cobra.Command, args []string) error {
			request := &metapb.ListSnapshotsRequest{All: len(args) == 0}
			if len(args) > 0 {
				path, err := cmdutil.VolumePath(args[0])
				if err != nil {
					return err
				}
				request.Path = path
			}
			return env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
				reply, err := meta.ListSnapshots(ctx, request)
				if err != nil {
					return ExplainSnapshot(env, "list snapshots", err)
				}
				shown := views.NewSnapshots(reply.GetSnapshots())
				return env.Show(shown, func(w io.Writer) error { return print.SnapshotTable(w, shown) })
			})
		},
	}
}

func snapshotInfoCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "info VOLUME@NAME", Short: "Show a snapshot",
		Long:    "Show a snapshot in detail, named as VOLUME@NAME, VOLUME@UUID, or by its UUID alone.",
		Example: "  pstorage -c pcs1 snapshot info demo@before-upgrade\n  pstorage -c pcs1 snapshot info a1f54314-bc06-40c6-a587-965feb9d85bb",
		Args:    cmdutil.Exactly("VOLUME@NAME"), ValidArgsFunction: env.CompleteSnapshots,
		RunE: func(cmd *cobra.Command, args []string) error {
			return env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
				found, err := FindSnapshot(ctx, env, meta, args[0])
				if err != nil {
					return err
				}
				view := views.NewSnapshot(found)
				return env.Show(view, func(w io.Writer) error { return print.SnapshotText(w, view) })
			})
		},
	}
}

func snapshotProtectCommand(env *cmdutil.Env, name, short string, protected bool) *cobra.Command {
	return &cobra.Command{
		Use: name + " VOLUME@NAME", Short: short,
		Long:    short + ". A volume with a protected snapshot is removed by force only.",
		Example: "  pstorage -c pcs1 snapshot " + name + " demo@before-upgrade",
		Args:    cmdutil.Exactly("VOLUME@NAME"), ValidArgsFunction: env.CompleteSnapshots,
		RunE: func(cmd *cobra.Command, args []string) error {
			return env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
				found, err := FindSnapshot(ctx, env, meta, args[0])
				if err != nil {
					return err
				}
				reply, err := meta.ProtectSnapshot(ctx, &metapb.ProtectSnapshotRequest{Id: found.GetId(), Protected: protected})
				if err != nil {
					return ExplainSnapshot(env, name+" "+args[0], err)
				}
				view := views.NewSnapshot(reply.GetSnapshot())
				return env.Show(view, func(w io.Writer) error {
					_, err := fmt.Fprintf(w, "%sed %s\n", name, view.At())
					return err
				})
			})
		},
	}
}

func snapshotDeleteCommand(env *cmdutil.Env) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "delete VOLUME@NAME...", Short: "Delete snapshots",
		Long: `Delete snapshots. What later snapshots, or the volume itself, still need is merged into them, in the background, and the rest of the space given back. Volumes may be
in use. It asks first, and refuses what is protected.`,
		Example: `  pstorage -c pcs1 snapshot delete demo@before-upgrade
  pstorage -c pcs1 snapshot delete demo@monday demo@tuesday --yes    # from a script`,
		Args: cmdutil.AtLeast("VOLUME@NAME"), ValidArgsFunction: env.CompleteSnapshots,
		RunE: func(cmd *cobra.Command, args []string) error {
			found, err := FindSnapshots(env, cmd, args)
			if err != nil {
				return err
			}
			var names []string
			for _, s := range found {
				names = append(names, s.At())
			}
			if err := DeleteSnapshots(env, cmd, found, yes, "Delete "+strings.Join(names, ", ")+"?"); err != nil {
				return err
			}
			env.Say("deleted %s", strings.Join(names, ", "))
			return nil
		},
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask")
	return cmd
}

// FindSnapshots finds all snapshots, each once, before the command changes any of them.
func FindSnapshots(env *cmdutil.Env, cmd *cobra.Command, names []string) (found []views.Snapshot, err error) {
	err = env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
		for _, name := range names {
			s, err := FindSnapshot(ctx, env, meta, name)
			if err != nil {
				return err
			}
			view := views.NewSnapshot(s)
			if !slices.ContainsFunc(found, func(f views.Snapshot) bool { return f.UUID == view.UUID }) {
				found = append(found, view)
			}
		}
		return nil
	})
	return found, err
}

// DeleteSnapshots deletes the found snapshots by their ids, so that exactly those are deleted that
// were confirmed. It closes the connection before it asks, as the answer may take long. If one of
// the snapshots cannot be deleted, it deletes none.
func DeleteSnapshots(env *cmdutil.Env, cmd *cobra.Command, found []views.Snapshot, confirmed bool, question string) error {
	if err := allDeletable(found); err != nil {
		return err
	}
	if !confirmed {
		if err := env.Confirm(question, "--yes"); err != nil {
			return err
		}
	}
	return env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
		for i, s := range found {
			id, err := SnapshotID(s.UUID)
			if err == nil {
				_, err = meta.DeleteSnapshot(ctx, &metapb.DeleteSnapshotRequest{Id: id})
			}
			if err = ExplainSnapshot(env, "delete "+s.At(), err); err != nil && i > 0 {
				err = fmt.Errorf("%w (%d of the %d were deleted before it)", err, i, len(found))
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// allDeletable checks all snapshots before the first of several is deleted.
func allDeletable(found []views.Snapshot) error {
	for _, s := range found {
		switch {
		case len(found) == 1: // the metadata servers report it
		case s.Protected:
			return cmdutil.Coded(cmdutil.ExitRefused, fmt.Errorf("delete %s: it is protected against being deleted; none was deleted", s.At()))
		case len(s.Clones) > 0:
			return cmdutil.Coded(cmdutil.ExitRefused, fmt.Errorf("delete %s: clones need it (%s); none was deleted", s.At(), strings.Join(s.Clones, ", ")))
		}
	}
	return nil
}

// FindSnapshot finds a snapshot by its name on the command line.
func FindSnapshot(ctx context.Context, env *cmdutil.Env, meta metapb.MetaClient, text string) (*metapb.Snapshot, error) {
	request, err := snapshotNamed(text)
	if err != nil {
		return nil, err
	}
	request.ReadsParent = true // the command does not read it
	reply, err := meta.OpenSnapshot(ctx, request)
	if err != nil {
		return nil, ExplainSnapshot(env, "snapshot "+text, err)
	}
	return reply.GetSnapshot(), nil
}

// snapshotNamed parses VOLUME@NAME, VOLUME@UUID or UUID. The name begins after the last "@".
func snapshotNamed(text string) (*metapb.OpenSnapshotRequest, error) {
	if id, ok := fsm.ParseSnapshotID(text); ok {
		return &metapb.OpenSnapshotRequest{Id: id}, nil
	}
	at := strings.LastIndexByte(text, '@')
	if at <= 0 || at == len(text)-1 {
		return nil, cmdutil.Usagef("%q names no snapshot: give VOLUME@NAME, VOLUME@UUID or UUID", text)
	}
	path, err := cmdutil.VolumePath(text[:at])
	return &metapb.OpenSnapshotRequest{Path: path, Name: text[at+1:]}, err
}

// ExplainSnapshot converts an error of a call about snapshots to one that says what to do. Errors
// of the metadata servers name their subject.
func ExplainSnapshot(env *cmdutil.Env, what string, err error) error {
	if err == nil {
		return nil
	}
	message := strings.TrimPrefix(status.Convert(err).Message(), "/") // it begins with its subject
	switch status.Code(err) {
	case codes.NotFound:
		return cmdutil.Coded(cmdutil.ExitNotFound, errors.New(strings.Replace(message, fsm.ErrNotFound.Error(), "no such volume or folder", 1)))
	case codes.AlreadyExists:
		return cmdutil.Coded(cmdutil.ExitRefused, errors.New(message))
	case codes.Aborted:
		return cmdutil.Coded(cmdutil.ExitUnreachable, fmt.Errorf("%s: %s; try again", what, message))
	}
	return env.Explain(what, err)
}
