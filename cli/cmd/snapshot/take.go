package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/google/uuid"
	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/cli/cmdutil"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// SnapshotID parses a snapshot's UUID, or makes a new one.
func SnapshotID(text string) ([]byte, error) {
	if text == "" {
		id := uuid.New()
		return id[:], nil
	}
	id, ok := fsm.ParseSnapshotID(text)
	if !ok {
		return nil, cmdutil.Usagef("%q is no UUID (uuidgen makes one)", text)
	}
	return id, nil
}

// TakeSnapshots takes snapshots of all files at the same moment. The clients that have the volumes
// open hold back their writes meanwhile. This process opens the volumes that no client has open,
// which makes sure that no earlier client can still write to them.
func TakeSnapshots(env *cmdutil.Env, cmd *cobra.Command, request *metapb.SnapshotRequest) (taken []*metapb.Snapshot, err error) {
	client, closer, err := env.Connect()
	if err != nil {
		return nil, err
	}
	defer closer.Close()
	var held []io.Closer
	defer func() {
		for _, h := range held {
			if closeErr := h.Close(); closeErr != nil && err == nil {
				fmt.Fprintf(env.Err, "warning: %v\n", closeErr) // the snapshot was taken nevertheless
			}
		}
	}()
	for range cmdutil.HoldTries {
		free, reply, err := AskSnapshots(env, cmd, client, request)
		if len(free) == 0 {
			return reply.GetSnapshots(), ExplainSnapshot(env, "take a snapshot", err)
		}
		h, err := env.Hold(cmd.Context(), env, client, free)
		if h != nil {
			held = append(held, h)
		}
		if err != nil && !cmdutil.Busy(err) {
			return nil, ExplainSnapshot(env, "take a snapshot", err)
		}
	}
	return nil, cmdutil.Coded(cmdutil.ExitUnreachable, errors.New("take a snapshot: the volumes are opened and closed by others all the time; try again"))
}

// AskSnapshots requests the snapshots until the clients are ready. free are the files that no
// client has open.
func AskSnapshots(env *cmdutil.Env, cmd *cobra.Command, meta metapb.MetaClient, request *metapb.SnapshotRequest) (free []string, reply *metapb.SnapshotReply, err error) {
	began := time.Now()
	for i := 0; i < cmdutil.FlushTries && time.Since(began) < cmdutil.FlushTime; i++ {
		ctx, cancel := context.WithTimeout(cmd.Context(), env.Timeout)
		reply, err = meta.Snapshot(ctx, request)
		cancel()
		if err == nil {
			return nil, reply, nil
		}
		if status.Code(err) != codes.Aborted {
			break
		}
	}
	return notOpen(err), nil, err
}

// notOpen returns the files that no client has open, according to an error.
func notOpen(err error) (paths []string) {
	for _, d := range status.Convert(err).Details() {
		if n, ok := d.(*metapb.NoHolder); ok {
			paths = n.GetPaths()
		}
	}
	return paths
}
