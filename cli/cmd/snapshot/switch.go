package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/meta/metapb"
)

// SwitchExplanation is the help text that both commands share which switch a volume to a snapshot.
const SwitchExplanation = `What was written since the newest snapshot is lost (take one before, if it is needed); all snapshots stay, and one can switch to any
of them at any time. It takes no time, and copies nothing: what is not written again is read from the snapshot. Nobody may be using it.`

func snapshotSwitchCommand(env *cmdutil.Env) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "switch VOLUME@NAME", Short: "Have a volume go on from a snapshot",
		Long:    "Have a volume hold again what it held when a snapshot was taken. " + SwitchExplanation + " It asks first.",
		Example: "  pstorage -c pcs1 snapshot create demo --name after\n  pstorage -c pcs1 snapshot switch demo@before-upgrade",
		Args:    cmdutil.Exactly("VOLUME@NAME"), ValidArgsFunction: env.CompleteSnapshots,
		RunE: func(cmd *cobra.Command, args []string) error {
			found, err := FindSnapshots(env, cmd, args)
			if err != nil {
				return err
			}
			s := found[0]
			file, err := SwitchSnapshot(env, cmd, s, yes, fmt.Sprintf("Switch %s to %s? What was written since its newest snapshot is lost.", s.Volume, s.At()))
			if err != nil {
				return err
			}
			return env.Show(views.NewVolume(file), func(w io.Writer) error {
				_, err := fmt.Fprintf(w, "%s is as it was at %s\n", s.Volume, s.At())
				return err
			})
		},
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask")
	return cmd
}

// SwitchSnapshot switches a volume, if it is still the same file as when the user was asked. If the
// volume's last client did not close it, switchSnapshot opens and closes it first.
func SwitchSnapshot(env *cmdutil.Env, cmd *cobra.Command, s views.Snapshot, confirmed bool, question string) (file *metapb.FileInfo, err error) {
	id, err := SnapshotID(s.UUID)
	if err != nil {
		return nil, err
	}
	var before *metapb.FileInfo
	err = env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) (err error) {
		before, err = meta.Lookup(ctx, &metapb.LookupRequest{Path: "/" + s.Volume})
		return env.Explain("switch "+s.Volume, err)
	})
	switch shrinks := shrinkWarning(s, before.GetSize()); {
	case err != nil:
	case !confirmed:
		err = env.Confirm(strings.TrimSpace(question+" "+shrinks), "--yes")
	case shrinks != "":
		fmt.Fprintln(env.Err, "warning:", shrinks)
	}
	if err != nil {
		return nil, err
	}
	meta, closer, err := env.Connect()
	if err != nil {
		return nil, err
	}
	defer closer.Close()
	request := &metapb.SwitchSnapshotRequest{Id: id, File: before.GetId()}
	for range cmdutil.HoldTries {
		if file, err = askSwitch(cmd.Context(), env, meta, request); len(notOpen(err)) == 0 {
			return file, explainSwitch(env, s, err)
		}
		if err := openAndClose(cmd.Context(), env, meta, notOpen(err)); err != nil {
			return nil, explainSwitch(env, s, err)
		}
	}
	return nil, cmdutil.Coded(cmdutil.ExitUnreachable, fmt.Errorf("switch %s: it is opened and closed by others all the time; try again", s.Volume))
}

// shrinkWarning says that a rollback undoes an enlargement of the volume; empty: it does not.
func shrinkWarning(s views.Snapshot, now uint64) string {
	if s.Size >= now {
		return ""
	}
	return fmt.Sprintf("The rollback shrinks %s from %s to %s, its size when the snapshot was taken.", s.Volume, size.Format(now), size.Format(s.Size))
}

func askSwitch(ctx context.Context, env *cmdutil.Env, meta metapb.MetaClient, request *metapb.SwitchSnapshotRequest) (*metapb.FileInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, env.Timeout)
	defer cancel()
	return meta.SwitchSnapshot(ctx, request)
}

// openAndClose leaves files clean. It ignores those that another client has opened by now.
func openAndClose(ctx context.Context, env *cmdutil.Env, meta metapb.MetaClient, paths []string) error {
	h, err := env.Hold(ctx, env, meta, paths)
	if err != nil && cmdutil.Busy(err) {
		err = nil
	}
	if h != nil {
		err = errors.Join(err, h.Close())
	}
	return err
}

func explainSwitch(env *cmdutil.Env, s views.Snapshot, err error) error {
	if status.Code(err) == codes.Aborted {
		return cmdutil.Coded(cmdutil.ExitRefused, fmt.Errorf("switch %s: it was switched by somebody else meanwhile", s.Volume))
	}
	return ExplainSnapshot(env, "switch "+s.Volume, err)
}
