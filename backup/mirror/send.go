package mirror

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/time/rate"
	"google.golang.org/grpc"

	"pstorage/backup"
	"pstorage/backup/mirror/peerpb"
	"pstorage/backup/stream"
	"pstorage/internal/stall"
	"pstorage/meta/mirrorpb"
)

const (
	// recordSize bounds what a cut link wastes: the receiver keeps every complete record.
	recordSize = 64 << 10
	// frameSize is the most data in one message, and the burst of the bandwidth limit.
	frameSize = 32 << 10
	// window is the history of the compression. The receiver refuses a larger one.
	window = 1 << 20
	// reportInterval is how often a transfer records its bytes and rereads the bandwidth limit.
	reportInterval = 5 * time.Second
	// A transfer clears the last error once it has sent recoveryBytes and lasted for reportInterval.
	// Until then it may only have filled buffers, and the error may recur.
	recoveryBytes = 1 << 20
)

// meter counts and paces the bytes that one run sends.
type meter struct {
	session  uint64
	bytes    uint64
	limiter  *rate.Limiter
	reported time.Time
}

func (m *meter) limit(s *mirrorpb.Settings) {
	limit := rate.Inf
	if s.GetBandwidth() > 0 {
		limit = rate.Limit(s.Bandwidth)
	}
	if m.limiter == nil || m.limiter.Limit() != limit {
		m.limiter = rate.NewLimiter(limit, frameSize)
	}
}

func sum(sizes []uint64) (total int64) {
	for _, size := range sizes {
		total += int64(size)
	}
	return total
}

// header describes the stream that takes a volume from the mirror's base to a point.
func header(m *mirrorpb.Mirror, p *mirrorpb.Point, volume int, resume *mirrorpb.Incoming_Progress) stream.Header {
	h := stream.Header{Snapshot: stream.ID(m.SnapshotID(p.Id, volume)), Size: int64(p.Sizes[volume]), From: int64(resume.Offset)}
	if m.Trees { // the offer has settled the base
		h.Size = int64(resume.Size)
	} else if m.Base != nil {
		h.Base, h.BaseSize = stream.ID(m.SnapshotID(m.Base.Id, volume)), int64(m.Base.Sizes[volume])
	}
	return h
}

// transfer sends one volume of the first unsent point, from where the peer has stopped.
func (r *replication) transfer(ctx context.Context, l *link, m *mirrorpb.Mirror, volume int, source backup.Source) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p := m.Unsent[0]
	call, err := l.Transfer(ctx)
	if err != nil {
		return l.failure(err)
	}
	_ = call.Send(&peerpb.TransferRequest{Mirror: m.Id, Point: p.Id, Volume: uint32(volume)}) // Recv reports a failure
	resume, err := call.Recv()
	if err != nil || resume.Done {
		return l.failure(err)
	}
	h := header(m, p, volume, resume)
	before, total := sum(p.Sizes[:volume]), sum(p.Sizes)
	if now := (position{string(p.Id), before + h.From}); now != r.position {
		r.position, r.progressed = now, true
	}
	source.Progress = func(next int64) { r.progress(min(before+next, total), total) }
	r.meter.limit(m.Settings)
	out := &frameWriter{ctx: ctx, r: r, call: call, began: time.Now()}
	if err := export(ctx, source, h, out); err != nil && !out.closed {
		return err
	}
	_ = call.CloseSend() // it never fails
	if _, err := call.Recv(); !errors.Is(err, io.EOF) {
		return l.failure(err)
	}
	return nil
}

type countingWriter struct {
	io.Writer
	count int
}

func (w *countingWriter) Write(p []byte) (int, error) {
	w.count += len(p)
	return w.Writer.Write(p)
}

// export writes a compressed export stream. The source must have a Progress function.
func export(ctx context.Context, source backup.Source, h stream.Header, out io.Writer) error {
	z, err := zstd.NewWriter(out, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(window), zstd.WithEncoderLevel(zstd.SpeedFastest))
	if err != nil {
		return err
	}
	plain := &countingWriter{Writer: z}
	w, err := stream.NewWriter(plain, h)
	if err != nil {
		return err
	}
	progress := source.Progress
	source.RecordSize, source.Progress = recordSize, func(next int64) {
		if plain.count >= recordSize/2 { // the receiver can use only whole blocks and whole records
			plain.count = 0
			_ = z.Flush() // the next write returns the error
		}
		progress(next)
	}
	if err := backup.Export(ctx, source, w); err != nil {
		return err
	}
	return z.Close()
}

// frameWriter sends what is written to it as the messages of a transfer.
type frameWriter struct {
	ctx    context.Context
	r      *replication
	call   grpc.BidiStreamingClient[peerpb.TransferRequest, mirrorpb.Incoming_Progress]
	began  time.Time
	sent   int
	closed bool // the call has ended, and Recv has the reason
}

func (w *frameWriter) Write(p []byte) (n int, err error) {
	m := &w.r.meter
	for frame := range slices.Chunk(p, frameSize) {
		if err := m.limiter.WaitN(w.ctx, len(frame)); err != nil {
			return n, err
		}
		if err := w.call.Send(&peerpb.TransferRequest{Data: frame}); err != nil {
			w.closed = errors.Is(err, io.EOF)
			return n, err
		}
		stall.Progress(w.ctx)
		n, w.sent, m.bytes = n+len(frame), w.sent+len(frame), m.bytes+uint64(len(frame))
	}
	if time.Since(m.reported) >= reportInterval {
		m.reported = time.Now()
		recovered := w.sent >= recoveryBytes && time.Since(w.began) >= reportInterval
		if st, err := w.r.report(w.ctx, nil, recovered); err == nil { // the next report makes up for a lost one
			m.limit(st.Mirror.Settings)
		}
	}
	return n, nil
}
