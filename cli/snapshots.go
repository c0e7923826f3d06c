package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/google/uuid"
	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/blockstore"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

const (
	// holdTries is how often the command tries to open volumes that no client has open. Other clients
	// may open and close them meanwhile.
	holdTries = 4
	// flushTries is how often a snapshot is requested, with five seconds for each try, while the
	// clients are not ready or are still flushing earlier writes. flushTime limits all tries together.
	flushTries = 12
	flushTime  = time.Minute
	// holdOpenTime limits the opening of one volume, as another client may have opened it by now.
	holdOpenTime = 10 * time.Second
)

// snapshotID parses a snapshot's UUID, or makes a new one.
func snapshotID(text string) ([]byte, error) {
	if text == "" {
		id := uuid.New()
		return id[:], nil
	}
	id, ok := fsm.ParseSnapshotID(text)
	if !ok {
		return nil, usagef("%q is no UUID (uuidgen makes one)", text)
	}
	return id, nil
}

// takeSnapshots takes snapshots of all files at the same moment. The clients that have the volumes
// open hold back their writes meanwhile. This process opens the volumes that no client has open,
// which makes sure that no earlier client can still write to them.
func (a *app) takeSnapshots(cmd *cobra.Command, request *metapb.SnapshotRequest) (taken []*metapb.Snapshot, err error) {
	client, closer, err := a.connect(a)
	if err != nil {
		return nil, err
	}
	defer closer.Close()
	var held []io.Closer
	defer func() {
		for _, h := range held {
			if closeErr := h.Close(); closeErr != nil && err == nil {
				fmt.Fprintf(a.err, "warning: %v\n", closeErr) // the snapshot was taken nevertheless
			}
		}
	}()
	for range holdTries {
		free, reply, err := a.askSnapshots(cmd, client, request)
		if len(free) == 0 {
			return reply.GetSnapshots(), a.explainSnapshot("take a snapshot", err)
		}
		h, err := a.hold(cmd.Context(), a, client, free)
		if h != nil {
			held = append(held, h)
		}
		if err != nil && !busy(err) {
			return nil, a.explainSnapshot("take a snapshot", err)
		}
	}
	return nil, coded(exitUnreachable, errors.New("take a snapshot: the volumes are opened and closed by others all the time; try again"))
}

// askSnapshots requests the snapshots until the clients are ready. free are the files that no
// client has open.
func (a *app) askSnapshots(cmd *cobra.Command, meta metapb.MetaClient, request *metapb.SnapshotRequest) (free []string, reply *metapb.SnapshotReply, err error) {
	began := time.Now()
	for i := 0; i < flushTries && time.Since(began) < flushTime; i++ {
		ctx, cancel := context.WithTimeout(cmd.Context(), a.timeout)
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

// busy reports whether another client has the lease by now.
func busy(err error) bool {
	return status.Code(err) == codes.Unavailable || errors.Is(err, context.DeadlineExceeded)
}

// newBlockClient returns a client for this command alone. Its warnings are printed: otherwise a
// command that waits for chunk servers would be silent, and nobody would hear of lost writes.
func (a *app) newBlockClient(meta metapb.MetaClient) (*blockstore.Client, error) {
	return a.newBlockClientAs(meta, blockstore.Identity{ID: uuid.New(), Incarnation: 1})
}

// newBlockClientAs is newBlockClient with a name that the caller knows.
func (a *app) newBlockClientAs(meta metapb.MetaClient, identity blockstore.Identity) (*blockstore.Client, error) {
	host, err := a.thisHost()
	if err != nil {
		return nil, err
	}
	log := slog.New(slog.NewTextHandler(a.err, &slog.HandlerOptions{Level: slog.LevelWarn}))
	return blockstore.New(blockstore.Config{Meta: meta, Identity: identity, Host: host.name, Logger: log})
}

// holdVolumes implements app.hold. The caller closes the result, even if there is an error. After
// that, the next client to open these volumes has nothing to reconcile.
func holdVolumes(ctx context.Context, a *app, meta metapb.MetaClient, paths []string) (io.Closer, error) {
	client, err := a.newBlockClient(meta)
	if err != nil {
		return nil, err
	}
	for _, path := range paths {
		opening, cancel := context.WithTimeout(ctx, holdOpenTime)
		_, err := client.Open(opening, path, blockstore.OpenOptions{ReadOnly: true})
		cancel()
		if err != nil {
			return client, err
		}
	}
	return client, nil
}
