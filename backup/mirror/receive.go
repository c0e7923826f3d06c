package mirror

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/klauspost/compress/zstd"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/backup"
	"pstorage/backup/mirror/peerpb"
	"pstorage/backup/stream"
	"pstorage/meta/mirrorpb"
)

// checkpointInterval bounds what is sent again after the receiving host has died. After any other
// interruption, the receiver records all that it has.
const checkpointInterval = 2 * time.Second

var (
	errObsolete   = status.Error(codes.Aborted, "the point is no longer being received")
	errSuperseded = status.Error(codes.Unavailable, "another transfer or a failover has taken the volume over")
	errBusy       = status.Error(codes.Unavailable, "the host is receiving too many transfers")
)

type transferCall = grpc.BidiStreamingServer[peerpb.TransferRequest, mirrorpb.Incoming_Progress]

// reception is the transfer of one volume, at the receiver.
type reception struct {
	*service
	pairing []byte
	request *peerpb.TransferRequest
	volume  Volume
	session uint64
	bytes   atomic.Uint64
}

// Transfer implements peerpb.PeerServer.
func (s *service) Transfer(call transferCall) error {
	ctx := call.Context()
	p, err := s.caller(ctx)
	if err != nil {
		return err
	}
	if !s.transfers.TryAcquire(1) {
		return errBusy
	}
	defer s.transfers.Release(1)
	r := &reception{service: s, pairing: p.Id, session: rand.Uint64()}
	if r.request, err = call.Recv(); err != nil {
		return err
	}
	st, err := r.expected(ctx, p)
	if err != nil {
		return err
	}
	file := st.Progress.GetFile()
	if !st.Mirror.Trees {
		file = st.Volumes[r.request.Volume].File
	}
	if r.volume, err = s.Cluster.Open(ctx, file, r.request.Point, false); err != nil {
		return err
	}
	if st, err = r.expected(ctx, p); err == nil { // the last holder may have recorded more
		err = r.run(call, st.Mirror, st.Progress)
	}
	if closeErr := r.volume.Close(); err == nil {
		err = closeErr
	}
	return err
}

// expected returns the mirror if it is receiving the requested point.
func (r *reception) expected(ctx context.Context, p *mirrorpb.Peer) (*mirrorpb.Status, error) {
	st, err := shared(ctx, p, r.request.Mirror, func(ctx context.Context, id []byte) (*mirrorpb.Status, error) {
		return r.Cluster.Progress(ctx, id, r.request.Volume)
	})
	if err != nil {
		return nil, err
	}
	incoming := st.GetMirror().GetIncoming()
	if r.request.Volume >= uint32(len(incoming.GetPoint().GetSizes())) || !bytes.Equal(incoming.Point.Id, r.request.Point) {
		return nil, errObsolete
	}
	return st, nil
}

func (r *reception) run(call transferCall, m *mirrorpb.Mirror, resume *mirrorpb.Incoming_Progress) error {
	if err := call.Send(resume); err != nil || resume.Done {
		return err
	}
	in, out := io.Pipe()
	defer in.Close()
	patient, supersede := context.WithCancelCause(call.Context()) // ends a wait for space
	defer supersede(nil)
	defer r.volume.OnWanted(func() { out.CloseWithError(errSuperseded); supersede(errSuperseded) })()
	go r.copyFrames(call, out)

	want := header(m, m.Incoming.Point, int(r.request.Volume), resume)
	// The end of the call must not stop the import before it has stored what has arrived.
	ctx := context.WithoutCancel(call.Context())
	sink := backup.Sink{Device: r.volume.Background(patient, func(time.Duration) error { return nil }), Upto: int64(resume.Offset), Interval: checkpointInterval,
		Note: func(offset int64) error { return r.checkpoint(ctx, offset, false) }}
	if err := importCompressed(ctx, sink, want, in); err != nil {
		return err
	}
	return r.checkpoint(ctx, want.Size, true)
}

// copyFrames ends with the call at the latest.
func (r *reception) copyFrames(call transferCall, out *io.PipeWriter) {
	for {
		frame, err := call.Recv()
		if err == nil {
			r.bytes.Add(uint64(len(frame.Data)))
			_, err = out.Write(frame.Data)
		}
		if err != nil {
			out.CloseWithError(err)
			return
		}
	}
}

// importCompressed imports a stream that export has written, if it is the expected one.
func importCompressed(ctx context.Context, sink backup.Sink, want stream.Header, in io.Reader) error {
	z, err := zstd.NewReader(in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(window), zstd.WithDecoderMaxMemory(window))
	if err != nil {
		return err
	}
	defer z.Close()
	records, err := stream.NewReader(z)
	if err != nil {
		return err
	}
	if h := records.Header(); !h.Same(&want) {
		return errors.New("the stream does not belong to the offered snapshot")
	}
	return backup.Import(ctx, sink, records)
}

func (r *reception) checkpoint(ctx context.Context, offset int64, done bool) error {
	_, epoch, client := r.volume.Lease()
	c := &mirrorpb.Change_Checkpoint{Point: r.request.Point, Volume: r.request.Volume, Epoch: epoch, Client: client[:],
		Progress: &mirrorpb.Incoming_Progress{Offset: uint64(offset), Done: done}, Session: r.session, Received: r.bytes.Load()}
	_, err := r.Cluster.Change(ctx, &mirrorpb.Change{Mirror: r.request.Mirror, Pairing: r.pairing, Step: &mirrorpb.Change_Checkpoint_{Checkpoint: c}})
	return err
}
