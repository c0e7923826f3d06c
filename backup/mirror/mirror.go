// Package mirror replicates groups of volumes to a paired cluster, and fails them over. The
// protocol is described in docs/internals/mirror.md.
//
// # DESIGN
//
// This package only moves data and proposes steps. The metadata servers of each site check every
// step (meta/fsm/mirror.go), so each function can be interrupted, repeated or run twice at once.
// A step that has become obsolete fails with ABORTED, and its proposer starts over from the record.
//
// Errors carry gRPC status codes. Those from the other site are PeerErrors.
//
// Goroutines: a transfer has those of package backup, and at the receiver one that reads the
// network. Serve has one for each address, besides those of gRPC.
package mirror

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/backup"
	"pstorage/blockstore/block"
	"pstorage/internal/retry"
	"pstorage/meta/mirrorpb"
)

const (
	// maxRestarts bounds how often an operation starts over because of concurrent steps.
	maxRestarts  = 20
	restartPause = 50 * time.Millisecond
)

// Cluster is the local cluster.
type Cluster interface {
	// Peers lists the pairings, with their private keys if withKeys is set.
	Peers(ctx context.Context, withKeys bool) (*mirrorpb.ListPeersReply, error)
	ChangePeer(ctx context.Context, c *mirrorpb.PeerChange) error
	// Mirror returns nil if there is no mirror with the ID.
	Mirror(ctx context.Context, id []byte) (*mirrorpb.Status, error)
	// Progress is Mirror with the progress of one incoming volume, instead of all volumes of a mirror
	// with trees, which may be thousands.
	Progress(ctx context.Context, id []byte, volume uint32) (*mirrorpb.Status, error)
	Change(ctx context.Context, c *mirrorpb.Change) (*mirrorpb.Status, error)
	// Tree returns nil if the mirror does not have the point.
	Tree(ctx context.Context, id, point []byte) (*mirrorpb.Tree, error)
	// Read opens a snapshot, with its changes since another one unless that is nil.
	Read(ctx context.Context, path string, snapshot, since []byte) (source backup.Source, close func() error, err error)
	// Open takes the lease of a volume with a ticket. It asks the holder to give way, and fails if
	// that does not happen soon.
	Open(ctx context.Context, file uint64, ticket []byte, readOnly bool) (Volume, error)
}

// Volume is an open volume.
type Volume interface {
	block.Device
	Lease() (file, epoch uint64, client [16]byte)
	OnWanted(func()) (stop func())
	// Background returns the volume as a device whose writes wait while the cluster is low on space.
	Background(ctx context.Context, paused func(time.Duration) error) block.Device
	Close() error
}

// Site runs the mirrors of one cluster.
type Site struct {
	Cluster Cluster
	Logger  *slog.Logger
	// Patience is how long an unreachable peer is retried. Any progress starts the time again.
	Patience time.Duration
	// Dial replaces the TCP connection to a peer. It may be nil.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Listened receives this host's addresses and the failures whenever Serve has tried to open its
	// ports. It may be nil.
	Listened func(own []string, failures []error)
}

// PeerError is a failure of the peer, or of the link to it.
type PeerError struct {
	Peer string
	Err  error
}

func (e *PeerError) Error() string {
	if status.Code(e.Err) == codes.Unavailable {
		return fmt.Sprintf("peer %s is unavailable: %s", e.Peer, Message(e.Err))
	}
	return fmt.Sprintf("peer %s: %s", e.Peer, Message(e.Err))
}

// GRPCStatus keeps the code of the cause.
func (e *PeerError) GRPCStatus() *status.Status { return status.New(status.Code(e.Err), e.Error()) }

// Message returns the text of an error without the decoration of gRPC.
func Message(err error) string {
	var cause interface {
		error
		GRPCStatus() *status.Status
	}
	if !errors.As(err, &cause) {
		return err.Error()
	}
	return strings.Replace(err.Error(), cause.Error(), cause.GRPCStatus().Message(), 1)
}

func refusef(format string, args ...any) error {
	return status.Errorf(codes.FailedPrecondition, format, args...)
}

var errNoMirror = status.Error(codes.NotFound, "no such mirror")

// NewID returns a random ID for a mirror, a point or a pairing.
func NewID() []byte { return random(mirrorpb.IDSize) }

func random(size int) []byte {
	b := make([]byte, size)
	_, _ = rand.Read(b) // it never fails
	return b
}

func (s *Site) status(ctx context.Context, id []byte) (*mirrorpb.Status, error) {
	st, err := s.Cluster.Mirror(ctx, id)
	if st == nil && err == nil {
		err = errNoMirror
	}
	return st, err
}

// step proposes a change that is valid only for the mirror as it was read.
func (s *Site) step(ctx context.Context, m *mirrorpb.Mirror, c *mirrorpb.Change) error {
	c.Mirror, c.Revision = m.Id, m.Revision
	_, err := s.Cluster.Change(ctx, c)
	return err
}

// decide calls f with the current record, and again if a concurrent step has overtaken it.
func (s *Site) decide(ctx context.Context, id []byte, f func(*mirrorpb.Status) error) error {
	for restarts := 0; ; restarts++ {
		st, err := s.status(ctx, id)
		if err == nil {
			err = f(st)
		}
		if status.Code(err) != codes.Aborted || restarts == maxRestarts || retry.Sleep(ctx, time.Duration(restarts)*restartPause) != nil {
			return err
		}
	}
}

// settle leaves all volumes closed cleanly. Opening one fences its last holder.
func (s *Site) settle(ctx context.Context, st *mirrorpb.Status) error {
	for _, v := range st.Volumes {
		if v.Idle {
			continue
		}
		volume, err := s.Cluster.Open(ctx, v.File, st.Mirror.Id, true)
		if err == nil {
			err = volume.Close()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// stepIdle is step for a change that needs idle volumes.
func (s *Site) stepIdle(ctx context.Context, st *mirrorpb.Status, c *mirrorpb.Change) error {
	if err := s.settle(ctx, st); err != nil {
		return err
	}
	return s.step(ctx, st.Mirror, c)
}
