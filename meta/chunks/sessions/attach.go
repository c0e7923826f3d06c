package sessions

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/metadata"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/raft/position"
)

const (
	// registerTimeout is how long a new stream may take to send its Register message;
	// inventoryTimeout, to send the whole inventory.
	registerTimeout  = 10 * time.Second
	inventoryTimeout = 5 * time.Minute
	// maxInventory is the most replicas of one server: 2^22 of 64 MiB are 256 TiB.
	maxInventory = 1 << 22
	// admissionPage is the most chunks of one Admission message.
	admissionPage = 4096
)

// Host is what a session asks of the leader besides reading the state.
type Host interface {
	State
	// Verifying tells whether the state was recovered, and may miss changes.
	Verifying() bool
	// Registered commits where a server is, if that is new.
	Registered(ctx context.Context, r *metapb.Register) error
	// EndSyncing ends every rebuild onto a server: after it has attached again it is not syncing any
	// more (R7).
	EndSyncing(ctx context.Context, server uint32) error
	// Propose commits a command.
	Propose(ctx context.Context, c *fsmpb.Command) (any, error)
	// BadReplicas handles a server's report on its own replicas.
	BadReplicas(s *Session, t *metapb.BadReplicas)
}

// Serve runs a server's session on a stream until it ends.
func (r *Registry) Serve(stream Stream, host Host) error {
	reg, err := r.register(stream, host)
	if err != nil {
		return err
	}
	s := newSession(r, reg)
	if err := r.take(stream, s, host); err != nil {
		return err
	}
	defer r.leave(s)
	defer s.End(ErrGone)
	go s.write(stream, committedFor(stream, host), protectionFor(host), host)
	if err := r.admit(stream, s, host); err != nil {
		return err
	}
	go s.runQueue()
	go s.read(stream, host.BadReplicas)
	r.log.Info("chunk server attached", "server", s.ID, "address", s.Address, "host", s.Host, "unverified", s.UnsoundCount())
	r.changed()
	select {
	case <-s.done:
	case <-stream.Context().Done():
	}
	r.log.Info("chunk server disconnected", "server", s.ID, "reason", s.reason())
	return s.reason()
}

// take gives a session its server's place. A refused process changes nothing. For any other, the
// leader commits where it runs before it admits it.
func (r *Registry) take(stream Stream, s *Session, host Host) error {
	release, err := r.admissionLocks.wait(stream.Context(), s.ID)
	if err != nil {
		return err
	}
	defer release()
	var recorded *fsmpb.Generation
	if err := host.View(func(v *fsm.View) error { recorded = v.Server(s.ID).GetGeneration(); return nil }); err != nil {
		return err
	}
	switch err := r.enter(s, recorded); {
	case errors.Is(err, ErrClosed): // the server goes on serving its clients until the next leader has admitted it
		return err
	case err != nil:
		return refuse(stream, err)
	}
	if err = host.Registered(stream.Context(), s.folder.register); err == nil {
		err = r.recordFolder(s)
	}
	if err != nil {
		s.End(err)
		r.leave(s)
	}
	return err
}

// Record commits what a server has reported when it attached, unless another process has taken its
// place since.
func (r *Registry) Record(ctx context.Context, s *Session, host Host) error {
	release, err := r.admissionLocks.wait(ctx, s.ID)
	if err != nil {
		return err
	}
	defer release()
	if r.Attached(s.ID) != s {
		return nil
	}
	return host.Registered(ctx, s.folder.register)
}

// teller is a host that can tell how far the metadata are committed.
type teller interface {
	// Committed adds to a message how far the metadata are committed.
	Committed(*metapb.ToServer)
}

// committedFor returns a function that tells a chunk server how far the metadata are committed. It
// does so only for servers that report their own committed position, since older versions do not
// know the field.
func committedFor(stream Stream, host Host) func(*metapb.ToServer) {
	if t, ok := host.(teller); ok && len(metadata.ValueFromIncomingContext(stream.Context(), position.Header)) > 0 {
		return t.Committed
	}
	return func(*metapb.ToServer) {}
}

func (s *Session) reason() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

func refuse(stream Stream, why error) error {
	_ = stream.Send(&metapb.ToServer{Message: &metapb.ToServer_Admission{Admission: &metapb.Admission{Last: true, Refused: why.Error(),
		Removed: errors.Is(why, fsm.ErrDropped), Duplicate: errors.As(why, new(*duplicateError))}}})
	return fmt.Errorf("%w: %w", ErrRefused, why)
}

// receive waits for one message, at most for the time given. If the message comes too late, the
// goroutine that calls Recv lives until the stream ends.
func receive(stream Stream, within time.Duration) (*metapb.FromServer, error) {
	type received struct {
		m   *metapb.FromServer
		err error
	}
	got := make(chan received, 1)
	go func() {
		m, err := stream.Recv()
		got <- received{m, err}
	}()
	timer := time.NewTimer(within)
	defer timer.Stop()
	select {
	case r := <-got:
		return r.m, r.err
	case <-timer.C:
		return nil, ErrTimeout
	}
}

// register reads the first message and checks that the server belongs to this cluster.
func (r *Registry) register(stream Stream, host Host) (*metapb.Register, error) {
	m, err := receive(stream, registerTimeout)
	if err != nil {
		return nil, err
	}
	reg := m.GetRegister()
	if reg == nil {
		return nil, fmt.Errorf("received %T instead of Register: %w", m.Message, ErrProtocol)
	}
	err = checkKnown(host, reg)
	if errors.Is(err, fsm.ErrUnknownServer) && host.Verifying() { // it was created in the lost changes
		step := &fsmpb.ChangeReview{Step: &fsmpb.ChangeReview_AddServer{AddServer: reg.Id}, Tier: reg.Tier}
		if _, err = host.Propose(stream.Context(), &fsmpb.Command{Command: &fsmpb.Command_ChangeReview{ChangeReview: step}}); err == nil {
			return nil, fmt.Errorf("chunk server %d was added to the recovered metadata, and must attach again: %w", reg.Id, ErrGone)
		}
	}
	if errors.Is(err, fsm.ErrUnknownServer) {
		r.unknown.note(reg)
		err = fmt.Errorf("%w in the recovered metadata; %s", err, UnknownAdvice)
	}
	if err != nil {
		return nil, refuse(stream, err)
	}
	return reg, nil
}

func checkKnown(host Host, reg *metapb.Register) error {
	return host.View(func(v *fsm.View) error {
		if _, id := v.Cluster(); !bytes.Equal(id, reg.ClusterId) {
			return fmt.Errorf("it belongs to cluster %x, not %x", reg.ClusterId, id)
		}
		switch known := v.Server(reg.Id); {
		case known == nil:
			return fmt.Errorf("chunk server %d: %w", reg.Id, fsm.ErrUnknownServer)
		case known.Dropped:
			return fmt.Errorf("chunk server %d: %w", reg.Id, fsm.ErrDropped)
		}
		return nil
	})
}

// admit tells the server the state of each of its replicas. From the moment when the session was
// entered, changes of members are queued as commands, and are sent once the server is admitted.
// Requests for new replicas from an earlier session are decided first.
func (r *Registry) admit(stream Stream, s *Session, host Host) error {
	in := &inventory{stream: stream, session: s}
	page, err := in.next()
	if err != nil {
		return fmt.Errorf("inventory of chunk server %d: %w", s.ID, err)
	}
	if err := host.EndSyncing(stream.Context(), s.ID); err != nil {
		return fmt.Errorf("admit chunk server %d: %w", s.ID, err)
	}
	if err := r.pendingReplicas.wait(stream.Context(), s.ID); err != nil {
		return fmt.Errorf("admit chunk server %d: %w", s.ID, err)
	}
	a := &admission{server: s.ID, verifying: host.Verifying(), reported: map[uint64]Heard{}}
	if err := in.judge(page, host, a); err != nil {
		return fmt.Errorf("admit chunk server %d: %w", s.ID, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	a.mark(s)
	for _, page := range a.pages() {
		if err := s.sendPage(page); err != nil {
			return err
		}
	}
	s.since, s.cameUnsound = time.Now(), s.unsoundCount() > 0
	s.markSeen()
	s.admitted.Store(true)
	return nil
}

func (s *Session) sendPage(page *metapb.Admission) error {
	return s.send(&metapb.ToServer{Message: &metapb.ToServer_Admission{Admission: page}})
}
