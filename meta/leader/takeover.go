package leader

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/packpb"
)

// TakeOver opens a file as a client of recovery's own, fences and reconciles it (R5), and closes
// it. The client calls the leader through meta, and is named as; of two clients for the same file,
// the later one has the higher incarnation.
type TakeOver func(ctx context.Context, meta metapb.MetaClient, as *metapb.Client, file *metapb.FileInfo) error

// successorName begins the names of recovery's clients; the file's number follows. Other clients
// are named by random UUIDs (version 4), which cannot begin like this.
const successorName = fsm.RecoveryClient

func successorID(file uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte(successorName), file)
}

func isSuccessor(id []byte) bool { return bytes.HasPrefix(id, []byte(successorName)) }

// yields tells whether a holder gives way to any client at once, as recovery's clients do. They
// serve no users, and once the next holder has fenced, chunk servers refuse their requests as those
// of an older epoch.
func yields(h *fsmpb.Holder) bool { return h != nil && isSuccessor(h.Id) }

// LeaseOver tells whether no client that serves users may still rely on a lease on the file.
func (l *Leader) LeaseOver(file uint64, n *fsmpb.Node) bool {
	return n.Holder == nil || yields(n.Holder) || l.leases.over(file, n)
}

// TakesOver tells whether this server is configured to take files over.
func (l *Leader) TakesOver() bool { return l.consensus.TakeOver() != nil }

// TakeOver takes over a file, unless another client has opened it since the caller read it.
func (l *Leader) TakeOver(ctx context.Context, f *fsm.File) error {
	as := &metapb.Client{Id: successorID(f.ID), Incarnation: f.Node.Epoch + 1, Host: successorName}
	return l.consensus.TakeOver()(ctx, newSuccessor(l, f), as, info(f))
}

// successor connects recovery's client to the leader in the same process, and to no other.
type successor struct {
	metapb.MetaClient // refuses the calls that it does not need
	l                 *Leader
	seen              *fsm.File
}

func newSuccessor(l *Leader, seen *fsm.File) *successor {
	return &successor{MetaClient: metapb.NewMetaClient(noConnection{}), l: l, seen: seen}
}

// noConnection fails each call.
type noConnection struct{}

func (noConnection) Invoke(_ context.Context, method string, _, _ any, _ ...grpc.CallOption) error {
	return status.Errorf(codes.Unimplemented, "the leader's own clients cannot call %s", method)
}

func (c noConnection) NewStream(ctx context.Context, _ *grpc.StreamDesc, method string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, c.Invoke(ctx, method, nil, nil)
}

// judge fails if the file was opened since it was read, or a client has a live lease on it.
func (s *successor) judge(f *fsm.File) error {
	if f.ID != s.seen.ID || f.Node.Epoch != s.seen.Node.Epoch || !s.l.LeaseOver(f.ID, f.Node) {
		return fmt.Errorf("%s: %w", f.Path, errHeld)
	}
	return nil
}

func (s *successor) Open(ctx context.Context, in *metapb.OpenRequest, _ ...grpc.CallOption) (*metapb.OpenReply, error) {
	if in.Incoming = s.seen.Node.Incoming.GetSnapshot(); in.Incoming == nil {
		in.Incoming = s.seen.Node.Mirror
	}
	return s.l.open(ctx, in, s.judge)
}

func (s *successor) Renew(ctx context.Context, in *metapb.RenewRequest, _ ...grpc.CallOption) (*metapb.RenewReply, error) {
	return s.l.Renew(ctx, in)
}

func (s *successor) Settled(ctx context.Context, in *metapb.SettledRequest, _ ...grpc.CallOption) (*metapb.SettledReply, error) {
	return s.l.Settled(ctx, in)
}

func (s *successor) CloseFile(ctx context.Context, in *metapb.CloseFileRequest, _ ...grpc.CallOption) (*metapb.CloseFileReply, error) {
	return s.l.CloseFile(ctx, in)
}

func (s *successor) SetLength(ctx context.Context, in *metapb.SetLengthRequest, _ ...grpc.CallOption) (*metapb.FileInfo, error) {
	return s.l.SetLength(ctx, in)
}

func (s *successor) ReadContent(ctx context.Context, in *metapb.ReadContentRequest, _ ...grpc.CallOption) (*metapb.ReadContentReply, error) {
	return s.l.ReadContent(ctx, in)
}

func (s *successor) GetChunks(ctx context.Context, in *metapb.GetChunksRequest, _ ...grpc.CallOption) (*metapb.GetChunksReply, error) {
	return s.l.GetChunks(ctx, in)
}

func (s *successor) Drop(ctx context.Context, in *metapb.DropRequest, _ ...grpc.CallOption) (*metapb.DropReply, error) {
	return s.l.Drop(ctx, in)
}

func (s *successor) Status(ctx context.Context, in *metapb.StatusRequest, _ ...grpc.CallOption) (*metapb.StatusReply, error) {
	return s.l.Status(ctx, in)
}

func (s *successor) Allocate(ctx context.Context, in *metapb.AllocateRequest, _ ...grpc.CallOption) (*metapb.AllocateReply, error) {
	return s.l.Allocate(ctx, in)
}

func (s *successor) OpenSnapshot(ctx context.Context, in *metapb.OpenSnapshotRequest, _ ...grpc.CallOption) (*metapb.OpenSnapshotReply, error) {
	return s.l.OpenSnapshot(ctx, in)
}

func (s *successor) GetPack(ctx context.Context, in *packpb.GetPackRequest, _ ...grpc.CallOption) (*packpb.Located, error) {
	return s.l.GetPack(ctx, in)
}
