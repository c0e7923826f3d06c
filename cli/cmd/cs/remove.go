package cs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/meta/metapb"
)

// removeOptions has the flags of rm-cs.
type removeOptions struct {
	ids                      []uint32
	wait, cancel, force, yes bool
}

func RemoveCommand(env *cmdutil.Env) *cobra.Command {
	var r removeOptions
	cmd := &cobra.Command{
		Use: "rm-cs [--wait] [--cancel] [-f] ID [ID...]", Short: "Take chunk servers out of the cluster",
		Long: `Take chunk servers out of the cluster. stat shows the ids. A server that is up is released: its data are copied to the others, and never fewer copies
are kept than wanted; when nothing is left on it, it is dropped, and its daemon ends. That goes on without this command; --wait waits for the end, --cancel
ends it, and what has been moved by then stays where it is. A dropped server never comes back: its folder can be removed, and make-cs makes a new one.

This is refused if the other servers could not hold everything. With -f it begins all the same, and waits for new servers.

A server that is not up, and whose data are lost for good, is dropped at once with -f: what it had is copied from other servers.
One that has no data is dropped at once: on a terminal it asks before.
Chunks of which nobody else has a copy are lost, and it says how many these are before it asks. Reading them fails then, until they are written again;
the rest of their volumes goes on.`,
		Example: `  pstorage -c pcs1 rm-cs --wait 1028
  pstorage -c pcs1 rm-cs --cancel 1028
  pstorage -c pcs1 rm-cs -f 1027`,
		ValidArgsFunction: env.CompleteServers(cmdutil.ChunkServerIDs),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if r.ids, err = serverIDs(args); err != nil {
				return err
			}
			if r.cancel && (r.force || r.wait) {
				return cmdutil.Usagef("--cancel goes with neither -f nor --wait")
			}
			return removeCS(env, cmd, r)
		},
	}
	cmd.Flags().BoolVar(&r.wait, "wait", false, "wait until they are empty and dropped, and show how far that is")
	cmd.Flags().BoolVar(&r.cancel, "cancel", false, "let servers that are being released stay")
	cmd.Flags().BoolVarP(&r.force, "force", "f", false, "drop those that are lost for good; release the others although there is no room")
	cmd.Flags().BoolVarP(&r.yes, "yes", "y", false, "do not ask")
	return cmd
}

func serverIDs(args []string) (ids []uint32, err error) {
	if len(args) == 0 {
		return nil, cmdutil.Usagef("ID is missing")
	}
	for _, arg := range args {
		id, err := strconv.ParseUint(arg, 10, 32)
		if err != nil || id == 0 {
			return nil, cmdutil.Usagef("%q is not the id of a chunk server: stat shows them", arg)
		}
		ids = append(ids, uint32(id))
	}
	return ids, nil
}

func removeCS(env *cmdutil.Env, cmd *cobra.Command, r removeOptions) error {
	meta, closer, err := env.Connect()
	if err != nil {
		return err
	}
	defer closer.Close()
	ask := func(action metapb.RemoveServersRequest_Action) (*metapb.RemoveServersReply, error) {
		ctx, cancel := context.WithTimeout(cmd.Context(), env.Timeout)
		defer cancel()
		reply, err := meta.RemoveServers(ctx, &metapb.RemoveServersRequest{Ids: r.ids, Action: action})
		return reply, explainCS(env, "remove chunk servers", err)
	}
	action := metapb.RemoveServersRequest_RELEASE
	switch {
	case r.cancel:
		action = metapb.RemoveServersRequest_CANCEL
	case r.force:
		action = metapb.RemoveServersRequest_FORCE
		check := func() (*metapb.RemoveServersReply, error) { return ask(metapb.RemoveServersRequest_CHECK) }
		if err := confirmDrop(env, check, r.yes); err != nil {
			return err
		}
	case env.Interactive && !r.yes:
		if err := confirmEmpty(env, ask); err != nil {
			return err
		}
	}
	reply, err := ask(action)
	if err != nil {
		return err
	}
	if r.wait {
		return awaitRemoval(cmd.Context(), env, meta, r.ids)
	}
	return env.Show(views.NewRemovals(reply), func(w io.Writer) error { return printRemovals(w, reply, r) })
}

func explainCS(env *cmdutil.Env, what string, err error) error {
	if status.Code(err) == codes.NotFound {
		return cmdutil.Coded(cmdutil.ExitNotFound, fmt.Errorf("%s: %s: stat shows them", what, status.Convert(err).Message()))
	}
	return env.Explain(what, err)
}

// confirmDrop asks for confirmation before it drops servers that are not up. It asks again if more
// would be lost by then than was confirmed: another server may have gone down, or one with the last
// other copies.
func confirmDrop(env *cmdutil.Env, check func() (*metapb.RemoveServersReply, error), yes bool) error {
	confirmed := map[uint32]uint64{} // servers to drop, and the chunks that are lost with each
	for {
		would, err := check()
		if err != nil {
			return err
		}
		question, more := dropQuestion(would, confirmed)
		if !more || yes {
			return nil
		}
		if err := env.Confirm(question, "-y"); err != nil {
			return err
		}
	}
}

// confirmEmpty asks for confirmation before it releases servers that hold no chunks, since there
// would be no time to cancel that. Without a terminal it does not ask, because a release has to be
// requested by name.
func confirmEmpty(env *cmdutil.Env, ask func(metapb.RemoveServersRequest_Action) (*metapb.RemoveServersReply, error)) error {
	would, err := ask(metapb.RemoveServersRequest_CHECK)
	if err != nil {
		return err
	}
	var empty []string
	for _, s := range would.GetServers() {
		if s.GetReplicas() == 0 && s.GetState() != metapb.Server_DROPPED {
			empty = append(empty, strconv.FormatUint(uint64(s.GetId()), 10))
		}
	}
	if len(empty) == 0 {
		return nil
	}
	return env.Confirm(fmt.Sprintf("Nothing is on chunk servers %s: they are dropped at once, and never come back. Go on?", strings.Join(empty, ", ")), "-y")
}

// dropQuestion lists what would be dropped and lost, and records it in noted. more reports whether
// that exceeds what was recorded before.
func dropQuestion(would *metapb.RemoveServersReply, noted map[uint32]uint64) (question string, more bool) {
	for _, s := range would.GetServers() {
		if s.GetState() == metapb.Server_ACTIVE {
			continue
		}
		lost := ""
		if s.GetLost() > 0 {
			lost = ": LOST"
		}
		question += fmt.Sprintf("Chunk server %d is %s. Of the %d chunks that count on it, %d would have too few copies, and %d none at all%s.\n",
			s.GetId(), strings.ToLower(s.GetState().String()), s.GetReplicas(), s.GetDegraded(), s.GetLost(), lost)
		before, known := noted[s.GetId()]
		more = more || !known || s.GetLost() > before
		noted[s.GetId()] = s.GetLost()
	}
	return question + "Drop for good?", more
}

func printRemovals(w io.Writer, reply *metapb.RemoveServersReply, r removeOptions) (err error) {
	for _, s := range reply.GetServers() {
		switch {
		case r.cancel:
			_, err = fmt.Fprintf(w, "chunk server %d stays\n", s.GetId())
		case r.force && s.GetState() != metapb.Server_ACTIVE:
			_, err = fmt.Fprintf(w, "chunk server %d is dropped\n", s.GetId())
		case s.GetReplicas() == 0:
			_, err = fmt.Fprintf(w, "chunk server %d is releasing: 0 chunks to be moved, so it is dropped at once\n", s.GetId())
		default:
			_, err = fmt.Fprintf(w, "chunk server %d is releasing: %d chunks to be moved\n", s.GetId(), s.GetReplicas())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// errRemovalCancelled means that the release was cancelled by another command.
var errRemovalCancelled = errors.New("the release was cancelled: it stays")

// awaitRemoval waits until all servers are dropped.
func awaitRemoval(ctx context.Context, env *cmdutil.Env, meta metapb.MetaClient, ids []uint32) error {
	said := ""
	for {
		reply, err := statusOnce(ctx, env, meta)
		if err != nil {
			return env.Explain("wait for chunk servers to be dropped", err)
		}
		left, line, err := removalState(reply, ids)
		if err != nil {
			return cmdutil.Coded(cmdutil.ExitRefused, err)
		}
		if left == 0 {
			for _, id := range ids {
				env.Say("chunk server %d is dropped; its folder can be removed", id)
			}
			return nil
		}
		if line != said && !env.JSON {
			fmt.Fprintln(env.Err, line)
			said = line
		}
		timer := time.NewTimer(cmdutil.PollEvery)
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return ctx.Err()
		}
	}
}

func statusOnce(ctx context.Context, env *cmdutil.Env, meta metapb.MetaClient) (*metapb.StatusReply, error) {
	ctx, cancel := context.WithTimeout(ctx, env.Timeout)
	defer cancel()
	return meta.Status(ctx, &metapb.StatusRequest{})
}

// removalState counts the servers that are not dropped yet. line has the progress, and the servers
// that are down: the rest may have to wait for them.
func removalState(reply *metapb.StatusReply, ids []uint32) (left int, line string, err error) {
	var chunks uint64
	var away []string
	for _, s := range reply.GetServers() {
		if s.GetState() == metapb.Server_DROPPED {
			continue
		}
		if s.GetState() != metapb.Server_ACTIVE {
			away = append(away, strconv.FormatUint(uint64(s.GetId()), 10))
		}
		switch {
		case !slices.Contains(ids, s.GetId()):
		case !s.GetReleasing():
			return 0, "", fmt.Errorf("chunk server %d: %w", s.GetId(), errRemovalCancelled)
		default:
			left++
			chunks += s.GetMembers()
		}
	}
	line = fmt.Sprintf("%d chunk servers releasing, %d chunks left%s", left, chunks, views.Pace(reply.GetRecovery()))
	if len(away) > 0 {
		line += "; not up: " + strings.Join(away, ", ")
	}
	return left, line, nil
}
