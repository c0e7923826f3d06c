package report

import (
	"bufio"
	"context"
	"io"
	"log/slog"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"pstorage/internal/retry"
	"pstorage/meta/metapb"
)

const (
	// firstPause and lastPause bound the pause between two streams to the leader.
	firstPause = 100 * time.Millisecond
	lastPause  = 2 * time.Second
	// Failures in a row are a warning once they have outlasted an election, and then at intervals.
	warnAfter = 12
	warnEvery = 150
	// goodbyeTime is how long the leader may take to see that this process ends.
	goodbyeTime = 200 * time.Millisecond
	// partSize is how much of a report goes into one message.
	partSize = 64 << 10
)

// Attend keeps in touch with the leading metadata server until Leave: that lists this process, and
// asks it for reports. It is called once at most.
func (p *Process) Attend(meta grpc.ClientConnInterface, log *slog.Logger) {
	ctx, leave := context.WithCancel(context.Background())
	done := make(chan struct{})
	p.leave = func() {
		leave()
		<-done
	}
	go func() {
		defer close(done)
		p.attend(ctx, metapb.NewDaemonsClient(meta), log)
	}()
}

// Leave tells the leader that this process ends, unless that takes long. stopped: it was told to,
// so that its absence is no alarm.
func (p *Process) Leave(stopped bool) {
	p.stopped.Store(stopped)
	if p.leave != nil {
		p.leave()
	}
}

func (p *Process) attend(ctx context.Context, daemons metapb.DaemonsClient, log *slog.Logger) {
	wait := firstPause
	for ctx.Err() == nil {
		began := time.Now()
		err := p.attendOnce(ctx, daemons)
		if ctx.Err() != nil {
			return
		}
		if time.Since(began) > lastPause {
			wait = firstPause
		}
		level := slog.LevelDebug
		p.failures++
		if p.failures%warnEvery == warnAfter {
			level = slog.LevelWarn
		}
		log.Log(ctx, level, "cannot register this daemon with the leader", "error", err)
		_ = retry.Sleep(ctx, wait) // the loop ends with ctx
		wait = retry.NextDelay(wait, firstPause, lastPause)
	}
}

// attendOnce attends the leader until the stream breaks, or the process ends and says so.
func (p *Process) attendOnce(ctx context.Context, daemons metapb.DaemonsClient) error {
	life, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()
	opening := context.AfterFunc(ctx, end)
	opened, err := daemons.Attend(life)
	if err != nil {
		return err
	}
	if !opening() {
		return ctx.Err()
	}
	stream := &attendance{Daemons_AttendClient: opened}
	if err := stream.Send(&metapb.FromDaemon{Hello: p.Daemon, Started: !p.listed, Ended: p.Ended}); err != nil {
		_, err = stream.Recv() // has the reason
		return err
	}
	defer context.AfterFunc(ctx, func() {
		time.AfterFunc(goodbyeTime, end)
		if p.stopped.Load() {
			_ = stream.Send(&metapb.FromDaemon{Stopped: true}) // Recv has the reason if that fails
		}
		_ = stream.CloseSend()
	})()
	return p.answer(stream)
}

// answer answers the leader until the stream ends. It writes reports beside that, so that they hold
// up no probe.
func (p *Process) answer(stream *attendance) error {
	v := &vitals{process: p}
	if leader, known := peer.FromContext(stream.Context()); known {
		v.card = cardOf(leader.LocalAddr)
	}
	turn := make(chan struct{}, 1)
	for {
		m, err := stream.Recv()
		if err != nil {
			return err
		}
		// If Send fails, the next Recv has the reason.
		if p.listed, p.failures = true, 0; m.Probe != 0 {
			_ = stream.Send(&metapb.FromDaemon{Vitals: v.answer(m.Probe)})
			continue
		}
		if m.Order != nil {
			go p.obey(stream, m.Order)
			continue
		}
		turn <- struct{}{}
		go func() {
			defer func() { <-turn }()
			_ = p.send(stream, m.Report)
		}()
	}
}

func (p *Process) obey(stream *attendance, order *metapb.DaemonOrder) {
	result := &metapb.OrderResult{Number: order.Number}
	if p.Obey == nil {
		result.Error = "this daemon takes no orders"
	} else if err := p.Obey(stream.Context(), order); err != nil {
		result.Error = strings.ToValidUTF8(err.Error(), "?")
	}
	_ = stream.Send(&metapb.FromDaemon{Result: result}) // Recv has the reason if that fails
}

// attendance is a stream that may be closed while a report is sent.
type attendance struct {
	metapb.Daemons_AttendClient
	sending sync.Mutex
	closed  bool
}

// Send implements metapb.Daemons_AttendClient.
func (a *attendance) Send(m *metapb.FromDaemon) error {
	a.sending.Lock()
	defer a.sending.Unlock()
	if a.closed { // gRPC would end the stream with an error, which the leader takes for a crash
		return io.EOF
	}
	return a.Daemons_AttendClient.Send(m)
}

// CloseSend implements metapb.Daemons_AttendClient.
func (a *attendance) CloseSend() error {
	a.sending.Lock()
	defer a.sending.Unlock()
	a.closed = true
	return a.Daemons_AttendClient.CloseSend()
}

// send sends a report that the leader has asked for.
func (p *Process) send(stream *attendance, number uint64) error {
	buffered := bufio.NewWriterSize(writerFunc(func(data []byte) (int, error) {
		return len(data), stream.Send(&metapb.FromDaemon{Part: &metapb.ReportPart{Report: number, Data: data}})
	}), partSize)
	err := p.Write(buffered)
	if err == nil {
		err = buffered.Flush()
	}
	last := &metapb.ReportPart{Report: number, Last: true}
	if err != nil {
		last.Error = err.Error()
	}
	return stream.Send(&metapb.FromDaemon{Part: last})
}

type writerFunc func([]byte) (int, error)

// Write implements io.Writer.
func (f writerFunc) Write(p []byte) (int, error) { return f(p) }
