package mds

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/meta"
)

type recoverOptions struct {
	dir string
	yes bool
}

// RecoverCommand returns `pstorage mds-recover`.
func RecoverCommand(env *cmdutil.Env) *cobra.Command {
	var o recoverOptions
	cmd := &cobra.Command{
		Use: "mds-recover -r DIR", Short: "Recover from a permanent loss of quorum",
		Long: `Make a stopped metadata server the only member of its cluster. Use this command only if so many
metadata servers are permanently lost that no quorum is possible. If you can restart enough of them,
do that instead, because no data is lost that way.

Metadata changes that this server had not received are lost. Choose the server with the most recent
log entry, as shown by mds-dump. After the recovery, volumes can be opened once every chunk server
has reported which of its replicas are current. Drop lost chunk servers with "rm-cs -f".
All volumes are then doubtful, and no space is freed, until you run accept-recovery.

Never start the other metadata servers from their old directories again, because that could split
the cluster in two. Delete those directories first, then start this server with mdsd and add new
servers with join or make-mds. The command exits with code 5 while another server responds.`,
		Example: "  pstorage mds-dump /var/lib/pstorage/pcs1/mds\n  pstorage -c pcs1 mds-recover -r /var/lib/pstorage/pcs1/mds",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.run),
	}
	cmd.Flags().StringVarP(&o.dir, "repository", "r", "", "metadata server's `DIR` (default: the only one on this host)")
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "skip confirmation")
	return cmd
}

func (o *recoverOptions) run(_ context.Context, env *cmdutil.Env, _ []string) error {
	dir, err := host.OwnDir(env, o.dir, "mds")
	if err != nil {
		return err
	}
	return mdsRecover(env, dir, o.yes)
}

func mdsRecover(env *cmdutil.Env, dir string, yes bool) error {
	state, err := meta.Dump(dir, false)
	if err != nil {
		return err
	}
	if err := checkAllStopped(env, dir); err != nil {
		return err
	}
	var others []string
	for _, p := range state.Raft.Servers {
		if p.ID != fmt.Sprint(state.Server.ID) {
			others = append(others, fmt.Sprintf("%s (%s)", p.ID, p.Address))
		}
	}
	fmt.Fprintf(env.Err, "This is metadata server %d of cluster %s. Its last entry is %d of term %d, %s.\n"+
		"Servers to be removed permanently: %s.\n", state.Server.ID, state.Server.Cluster,
		state.Raft.Index, state.Raft.Term, written(state.Raft.Written), strings.Join(orNone(others), ", "))
	if !yes {
		question := "Changes that only those servers received will be lost, and the servers must never be started again. " +
			"Continue with this server alone?"
		if err := env.Confirm(question, "-y"); err != nil {
			return err
		}
	}
	if err := meta.Recover(dir); err != nil {
		return err
	}
	view := map[string]any{"id": state.Server.ID, "last_index": state.Raft.Index, "given_up": orNone(others)}
	return env.Print(view, "metadata server %d is now the only member of cluster %s\n"+
		"start it: %s\ncheck the volumes, and run \"pstorage accept-recovery\"\n"+
		"then add more servers with \"pstorage join\" on other hosts, or: pstorage -c %s make-mds -a IP:PORT -r DIR -b %s",
		state.Server.ID, state.Server.Cluster, host.StartLine(env, "mdsd", dir, state.Server.Address), state.Server.Cluster, state.Server.Address)
}

func orNone(list []string) []string {
	if len(list) == 0 {
		return []string{"none"}
	}
	return list
}

// checkAllStopped fails while other metadata servers of the cluster run. Together with a recovered
// one there would be two clusters of one name, which could give the same volume to different
// clients.
func checkAllStopped(env *cmdutil.Env, dir string) error {
	there, err := meta.Survivors(context.Background(), dir)
	if err != nil {
		return err
	}
	if len(there) > 0 {
		return cmdutil.Coded(cmdutil.ExitRefused,
			fmt.Errorf("other metadata servers are still running: %s; start enough servers to restore the quorum, or stop "+
				"them all and recover the one with the newest entry (see mds-dump)", strings.Join(there, ", ")))
	}
	return nil
}
