package admin

import (
	"cmp"
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/backup"
	"pstorage/backup/mirror"
	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/internal/reason"
	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/mirrorpb"
	"pstorage/meta/services/jobs/worker"
)

const (
	// mirrorSlots is how many mirrors one host sends at a time.
	mirrorSlots = 4
	// mirrorPatience is how long a job retries an unreachable peer before another host tries.
	mirrorPatience = 20 * time.Second
	// mirrorOpenTimeout is how long a volume may stay in use. The lease of a dead client ends sooner.
	mirrorOpenTimeout = 8 * time.Second
	mirrorOpenPause   = 250 * time.Millisecond
)

// MirrorSite returns the engine that runs this cluster's mirrors.
func (c *Client) MirrorSite() *mirror.Site {
	return &mirror.Site{Cluster: mirrorCluster{c}, Logger: c.config.Logger, Patience: c.config.Timeout}
}

// MirrorHandler returns the handler of the background jobs that replicate mirrors.
func (c *Client) MirrorHandler() worker.Handler {
	site := c.MirrorSite()
	site.Patience = mirrorPatience
	return worker.Handler{Slots: mirrorSlots, Run: func(ctx context.Context, id []byte, progress func(done, total int64)) error {
		if worker.MayDecline(ctx) {
			if err := site.Reach(ctx, id); err != nil {
				return worker.Decline(ctx, c.explainMirror("replicate", err))
			}
		}
		return c.explainMirror("replicate", site.Replicate(ctx, id, progress))
	}}
}

// mirrorCluster implements mirror.Cluster. Its errors keep their status codes.
type mirrorCluster struct{ *Client }

func callMirrors[R, T any](ctx context.Context, c *Client, method rpc[mirrorpb.MirrorsClient, R, T], request R) (reply T, err error) {
	err = c.Call(ctx, func(ctx context.Context, conn *Conn) (err error) {
		reply, err = method(mirrorpb.NewMirrorsClient(conn.Client), ctx, request)
		return err
	})
	return reply, err
}

func (c mirrorCluster) Peers(ctx context.Context, withKeys bool) (*mirrorpb.ListPeersReply, error) {
	method := mirrorpb.MirrorsClient.ListPeers
	if withKeys {
		method = mirrorpb.MirrorsClient.ListPeerKeys
	}
	return callMirrors(ctx, c.Client, method, &mirrorpb.ListPeersRequest{})
}

func (c mirrorCluster) ChangePeer(ctx context.Context, change *mirrorpb.PeerChange) error {
	_, err := callMirrors(ctx, c.Client, mirrorpb.MirrorsClient.ChangePeer, change)
	return err
}

func (c mirrorCluster) Mirror(ctx context.Context, id []byte) (*mirrorpb.Status, error) {
	return c.selectMirror(ctx, &mirrorpb.ListMirrorsRequest{Id: id})
}

func (c mirrorCluster) Progress(ctx context.Context, id []byte, volume uint32) (*mirrorpb.Status, error) {
	return c.selectMirror(ctx, &mirrorpb.ListMirrorsRequest{Id: id, Brief: true, ProgressOf: &volume})
}

func (c mirrorCluster) Tree(ctx context.Context, id, point []byte) (*mirrorpb.Tree, error) {
	s, err := c.selectMirror(ctx, &mirrorpb.ListMirrorsRequest{Id: id, TreeOf: point, Brief: true})
	return s.GetTree(), err
}

// selectMirror returns nil if the request selects no mirror.
func (c *Client) selectMirror(ctx context.Context, request *mirrorpb.ListMirrorsRequest) (*mirrorpb.Status, error) {
	reply, err := callMirrors(ctx, c, mirrorpb.MirrorsClient.ListMirrors, request)
	if err != nil || len(reply.Mirrors) == 0 || len(request.Id) == 0 && request.Name == "" {
		return nil, err
	}
	return reply.Mirrors[0], nil
}

func (c mirrorCluster) Change(ctx context.Context, change *mirrorpb.Change) (reply *mirrorpb.Status, err error) {
	send := func() (err error) {
		reply, err = callMirrors(ctx, c.Client, mirrorpb.MirrorsClient.ChangeMirror, change)
		return err
	}
	if change.GetCapture() != nil {
		h := holder{c: c.Client} // opens only the files that were not closed cleanly
		err = h.do(ctx, send)
		return reply, cmp.Or(err, h.release())
	}
	if err = send(); isTooDeep(err) {
		err = c.whenShortened(ctx, send)
	}
	return reply, err
}

func (c mirrorCluster) Read(ctx context.Context, path string, snapshot, since []byte) (s backup.Source, _ func() error, err error) {
	client, err := c.BlockClient()
	if err != nil {
		return s, nil, err
	}
	newer, err := client.OpenListedSnapshot(ctx, &metapb.Snapshot{Id: snapshot, Path: path})
	if err != nil {
		return s, nil, errors.Join(err, client.Close())
	}
	if since == nil {
		return backup.Source{Device: newer}, func() error { return errors.Join(newer.Close(), client.Close()) }, nil
	}
	older, err := client.OpenListedSnapshot(ctx, &metapb.Snapshot{Id: since, Path: path})
	if err != nil {
		return s, nil, errors.Join(err, newer.Close(), client.Close())
	}
	s = backup.Source{Device: newer, Changed: changedOrAll(newer, older)}
	return s, func() error { return errors.Join(older.Close(), newer.Close(), client.Close()) }, nil
}

// changedOrAll is changedSince, except that everything has changed if the snapshots share no layer.
// That can follow from a rollback.
func changedOrAll(newer, older *blockstore.Snapshot) backup.Changed {
	changed := changedSince(newer, older)
	return func(ctx context.Context, offset, length int64, limit int) ([]block.Extent, error) {
		list, err := changed(ctx, offset, length, limit)
		if errors.Is(err, blockstore.ErrNotComparable) {
			return backup.AllChanged(newer)(ctx, offset, length, limit)
		}
		return list, err
	}
}

// mirroredVolume is a volume with a client of its own.
type mirroredVolume struct {
	*blockstore.Volume
	client *blockstore.Client
}

func (v mirroredVolume) Close() error { return errors.Join(v.Volume.Close(), v.client.Close()) }

func (c mirrorCluster) Open(ctx context.Context, file uint64, ticket []byte, readOnly bool) (mirror.Volume, error) {
	client, err := c.BlockClient()
	if err != nil {
		return nil, err
	}
	options := blockstore.OpenOptions{File: file, Incoming: ticket, ReadOnly: readOnly, Now: true, WaitLimit: time.Minute}
	for began := time.Now(); ; {
		// A request that is canceled could leave a lease behind, which would delay the next attempt.
		opening, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.config.Timeout)
		volume, err := client.Open(opening, "the volume", options)
		cancel()
		if err == nil {
			return mirroredVolume{volume, client}, nil
		}
		if status.Code(err) != codes.FailedPrecondition || time.Since(began) > mirrorOpenTimeout || retry.Sleep(ctx, mirrorOpenPause) != nil {
			return nil, errors.Join(c.nameHolder(ctx, file, err), client.Close())
		}
	}
}

// nameHolder is serverCause, but replaces a refusal that states the rest of a lease. Waiting does
// not help, since the holder has renewed that lease during mirrorOpenTimeout.
func (c mirrorCluster) nameHolder(ctx context.Context, file uint64, refusal error) error {
	if !errors.Is(refusal, fsm.ErrInUse) {
		return serverCause(refusal)
	}
	f, err := callMeta(context.WithoutCancel(ctx), c.Client, metapb.MetaClient.Lookup, &metapb.LookupRequest{Id: file})
	if err != nil || f.Holder == "" {
		return serverCause(refusal)
	}
	return reason.Keep(status.Errorf(codes.FailedPrecondition, "%s is open or mapped on host %s", f.Path[1:], f.HolderHost), refusal)
}

// serverCause returns the server's own error, which names the volume, if there is one.
func serverCause(err error) error {
	var cause interface{ GRPCStatus() *status.Status }
	if errors.As(err, &cause) {
		return cause.GRPCStatus().Err()
	}
	return err
}

// explainMirror is Explain for the errors of package mirror, which name their own objects.
func (c *Client) explainMirror(what string, err error) error {
	if _, explained := errors.AsType[*Error](err); err == nil || explained {
		return err
	}
	code, message := status.Code(err), serverMessage(reason.Keep(status.Error(status.Code(err), mirror.Message(err)), err))
	_, ofPeer := errors.AsType[*mirror.PeerError](err)
	switch {
	case code == codes.Aborted, ofPeer && (code == codes.Unavailable || code == codes.DeadlineExceeded):
		return reword(err, Unavailable, "%s: %s", what, message)
	case code == codes.NotFound:
		return reword(err, NotFound, "%s: %s", what, message)
	case code == codes.AlreadyExists:
		return reword(err, Exists, "%s: %s", what, message)
	case code == codes.Unknown, code == codes.Internal:
		return c.Explain(what, errors.New(message))
	}
	return c.Explain(what, reason.Keep(status.Error(code, message), err))
}
