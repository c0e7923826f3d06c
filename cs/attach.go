package cs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"time"

	"google.golang.org/grpc"

	"pstorage/cs/shards"
	"pstorage/cs/store"
	"pstorage/cs/storeapi"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
)

const (
	// heartbeatInterval is agreed with the metadata servers, which call a server inactive after five
	// missed heartbeats.
	heartbeatInterval = time.Second
	// firstBackoff and lastBackoff bound the pause between two attempts to attach. It is short because
	// a new leader allocates no chunks before its chunk servers are attached.
	firstBackoff = 50 * time.Millisecond
	lastBackoff  = 500 * time.Millisecond
	// copyBackoff is the pause between attempts of a server whose folder is a copy of another's. The
	// metadata servers report the copy for as long as it tries.
	copyBackoff = 5 * time.Second
	// inventoryPage is the number of replicas in one page of the inventory. A new leader holds one
	// page of every server.
	inventoryPage = 1024
	// recordsPage is the number of file records in one page. Each can list a thousand runs of layers.
	recordsPage = 256
	// sendQueue is how many messages may wait for the stream. When it is full, their producers wait.
	sendQueue = 256
)

// stream is an attachment to the metadata servers' leader.
type stream = grpc.BidiStreamingClient[metapb.FromServer, metapb.ToServer]

// attachment is a stream to the leader and the work that belongs to it.
type attachment struct {
	s        *Server
	st       stream
	ctx      context.Context // ends with the stream
	send     chan *metapb.FromServer
	cmds     chan *metapb.Command
	confirms bool // the leader answers questions

	scrubs scrubs
	merges sync.WaitGroup // Merge commands and orders about packs under way
}

// attach keeps the server attached until ctx ends.
func (s *Server) attach(ctx context.Context) {
	backoff, said := retry.NewBackoff(firstBackoff, lastBackoff), ""
	for ctx.Err() == nil {
		admitted, err := s.attachOnce(ctx)
		if ctx.Err() != nil {
			return
		}
		if errors.Is(err, ErrRemoved) {
			s.log.Error("chunk server is shutting down", "error", err)
			s.removed = err
			close(s.failed)
			return
		}
		if fault := s.health.fault(); fault != nil { // logged when it was found
			s.refuseIfVanished(fault) // the attachment may have admitted clients since
			_ = retry.Sleep(ctx, lastBackoff)
			continue
		}
		s.health.suspect(err)
		if admitted {
			backoff.Reset()
			said = ""
		}
		wait := backoff.NextBackOff()
		if errors.Is(err, ErrCopy) {
			wait = copyBackoff
			err = errors.Join(err, s.generation.refused())
		}
		if text := err.Error(); text != said || !errors.Is(err, ErrRefused) {
			s.log.Warn("not connected to the metadata servers", "error", err, "retry_in", wait)
			said = text
		}
		_ = retry.Sleep(ctx, wait/2+rand.N(wait))
	}
}

// attachOnce runs one attachment to its end. When it returns, none of its commands is being
// executed.
func (s *Server) attachOnce(ctx context.Context) (admitted bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := s.health.guard(cancel); err != nil {
		return false, err
	}
	st, err := s.meta.Attach(s.sendCommitted(ctx))
	if err != nil {
		return false, err
	}
	question := s.questions.next() // the admission answers this question
	if err := s.sendRegister(st); err != nil && !errors.Is(err, io.EOF) {
		return false, err
	}
	// After io.EOF, Recv returns the reason: a refusal, or a gRPC status.
	confirms, err := s.admission(st, question)
	if err != nil {
		return false, err
	}
	s.count.attached.Store(true)
	s.count.attachments.Add(1)
	defer s.count.attached.Store(false)
	s.log.Info("admitted to the cluster")
	s.repeatReports()
	s.generation.confirm(question)
	s.wg.Go(func() {
		if err := s.generation.admit(); err != nil {
			s.log.Warn("cannot record the admission in the data directory", "error", err)
		}
	})
	a := &attachment{s: s, st: st, ctx: ctx, confirms: confirms, send: make(chan *metapb.FromServer, sendQueue),
		cmds: make(chan *metapb.Command, commandQueue), scrubs: scrubs{turn: make(chan struct{}, 1)}}
	return true, a.run(cancel)
}

// sendRegister sends the server's identity and its inventory.
func (s *Server) sendRegister(st stream) error {
	w := s.failureDomain()
	s.reportedDomain.Store(&w)
	err := st.Send(&metapb.FromServer{Message: &metapb.FromServer_Register{Register: &metapb.Register{
		Id: s.id.Server, ClusterId: s.id.ClusterID[:], Address: s.Addr(), Host: w.Host, Location: w.Location, BootId: s.boot,
		Incarnation: s.born, Version: s.cfg.Version, Protects: true, ComparesContent: true, Packs: true, TriesClearing: true, Tier: s.id.Tier,
		Generation: s.generation.message(s.written(), s.count.beats.Load())}}})
	if err != nil {
		return err
	}
	for page := range s.inventory {
		if err := st.Send(&metapb.FromServer{Message: &metapb.FromServer_Inventory{Inventory: page}}); err != nil {
			return err
		}
	}
	return nil
}

// causeTornJournal is sessions.CauseTornJournal. Part of the protocol.
const causeTornJournal = 1 << 8

// inventory yields the replicas in pages, so that only one is in memory. The last page is marked,
// also if it is the only one and empty.
func (s *Server) inventory(yield func(*metapb.InventoryPage) bool) {
	page := &metapb.InventoryPage{}
	described := map[uint64]bool{}
	for r := range s.engine.Inventory {
		if r.State != store.InSync { // recovered metadata may continue below its version
			storeapi.HistoryOf(s.engine, r.ID).Disown()
		}
		if len(page.Replicas) == inventoryPage || len(page.Files) == recordsPage {
			if !yield(page) {
				return
			}
			page = &metapb.InventoryPage{}
		}
		if !described[r.ID.File] {
			described[r.ID.File] = true
			page.Files = s.appendRecord(page.Files, r)
		}
		cause := uint32(r.Unverified)
		if r.TornJournal && r.Unverified != store.Outdated { // which an older leader would then rank higher
			cause |= causeTornJournal
		}
		page.Replicas = append(page.Replicas, &metapb.Replica{File: r.ID.File, Index: r.ID.Index, Version: r.Version,
			State: uint32(r.State), UnverifiedCause: cause, Damaged: r.Damaged, Unused: r.Unused, Blocks: r.Blocks, Epoch: r.Epoch, Layer: r.Layer,
			Pack: shards.Message(r.Pack)})
	}
	page.Last = true
	yield(page)
}

// appendRecord adds the origin and the removed layers of a replica's file, if it has any.
func (s *Server) appendRecord(list []*metapb.FileRecord, r store.Replica) []*metapb.FileRecord {
	record := &metapb.FileRecord{File: r.ID.File, Origin: []byte(r.Origin)}
	for first, last := range s.engine.Gone(r.ID.File).Runs {
		record.Gone = append(record.Gone, &metapb.LayerRun{First: first, Last: last})
	}
	if r.Origin == "" && len(record.Gone) == 0 {
		return list
	}
	return append(list, record)
}

// run serves the attachment until the stream ends.
func (a *attachment) run(cancel context.CancelFunc) error {
	var err error
	a.scrubs.wg.Go(func() {
		if a.scrubs.take(a.ctx) {
			defer a.scrubs.pass()
			a.sayDates()
		}
	})
	ended := make(chan struct{}, 2)
	go func() {
		defer func() { ended <- struct{}{} }()
		defer cancel() // the attachment is useless if the server cannot send
		a.sender()
	}()
	go func() {
		defer func() { ended <- struct{}{} }()
		a.executor()
	}()
	for err == nil {
		err = a.receive()
	}
	cancel()
	close(a.cmds)
	<-ended
	<-ended
	a.s.pulls.end()
	a.scrubs.wg.Wait()
	a.merges.Wait()
	return err
}

func (a *attachment) receive() error {
	m, err := a.st.Recv()
	if err != nil {
		return err
	}
	if err := a.s.checkCommitted(m, false); err != nil {
		return err
	}
	a.s.follow(m.Protection)
	a.s.collisions.enable(m.Uncompared)
	if d := m.GetDuplicate(); d != nil {
		return a.duplicate(d)
	}
	if m.Confirmed != 0 && a.confirms {
		a.s.generation.confirm(m.Confirmed)
		a.s.cover()
		a.s.data.Confirm(m.Confirmed)
	}
	if m.Message == nil && (m.Committed != nil || m.Confirmed != 0 || m.Protection != nil) {
		return nil
	}
	c := m.GetCommand()
	if c == nil {
		return fmt.Errorf("expected a command from the metadata server, but received %T", m.GetMessage())
	}
	select {
	case a.cmds <- c:
		return nil
	case <-a.ctx.Done():
		return a.ctx.Err()
	}
}

// enqueue queues a message for the sender. When the attachment ends, the message is dropped.
func (a *attachment) enqueue(m *metapb.FromServer) {
	select {
	case a.send <- m:
	case <-a.ctx.Done():
	}
}

// sender writes everything that goes to the stream: messages, questions, reports of bad replicas,
// heartbeats.
func (a *attachment) sender() {
	beat := time.NewTicker(heartbeatInterval)
	defer beat.Stop()
	err := a.st.Send(a.s.heartbeat())
	for err == nil {
		select {
		case <-a.ctx.Done():
			return
		case m := <-a.send:
			err = a.st.Send(m)
		case <-a.s.questions.news:
			if a.confirms {
				err = a.st.Send(&metapb.FromServer{Message: &metapb.FromServer_Question{Question: &metapb.Question{Number: a.s.questions.last.Load()}}})
			}
		case <-a.s.news:
			for _, m := range a.s.takeReports() {
				if err = a.st.Send(m); err != nil {
					break
				}
			}
		case <-beat.C:
			if a.s.domainChanged() {
				a.s.log.Warn("reconnecting to the metadata servers", "reason", errDomainChanged)
				return
			}
			err = a.st.Send(a.s.heartbeat())
			if !a.confirms {
				a.s.cover()
			}
		}
	}
}
