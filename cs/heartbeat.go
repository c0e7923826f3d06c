package cs

import (
	"sync/atomic"
	"time"

	"pstorage/cs/wire"
	"pstorage/cs/wire/access"
	"pstorage/meta/metapb"
)

// To tell a chunk server's folder from an older copy of it, the metadata servers compare the times
// of the last change, which heartbeats report (R6folder). That is the last change of the store's
// database, and a write to an open chunk does not change the database. So before a heartbeat counts
// new writes, the server durably sets a later time in the folder. That is one transaction a second
// while clients write, and none otherwise. No write waits for it.
//
// The server does so only when the leader has confirmed the heartbeat before. A process that was
// set back together with its machine gets no confirmation (confirm.go), and must not make its
// folder newer.

// covered counts the requests that are known to be older than the folder's last change.
type covered struct {
	writes  atomic.Uint64 // result of written at that time
	answers atomic.Uint64 // result of answered at that time
}

// cover sets a later time of the last change in the folder, if the server has answered a write or
// flush since the last one. It does not wait for the disk.
func (s *Server) cover() {
	g := &s.generation
	if g.store != nil && !g.admitted.Load() { // changes do not count yet
		return
	}
	writes := s.written()
	answers := s.answered()
	if g.store == nil || answers == s.covered.answers.Load() {
		s.covered.writes.Store(writes)
		return
	}
	g.store.Touch(func(err error) {
		if err == nil {
			s.covered.writes.Store(writes)
			s.covered.answers.Store(answers)
		}
	})
}

// heartbeat returns the server's load and health. It counts only writes that are older than the
// last change of the folder that it reports.
func (s *Server) heartbeat() *metapb.FromServer {
	total, free, used := s.engine.Space()
	st := s.data.Stats()
	h := &metapb.Heartbeat{Question: s.questions.next(), Beats: s.count.beats.Add(1), Writes: s.covered.writes.Load(),
		SpaceTotal: total, SpaceFree: free, SpaceUsed: used, FileSystem: s.fs, Replicas: s.engine.ReplicaCount(),
		DiskErrors: s.count.diskErrors.Load(), PulledBytes: s.count.pulled.Load(), Protection: s.guard.Proves(), Strangers: access.Strangers(s.data.Clients())}
	for _, op := range []wire.Op{wire.OpRead, wire.OpReadLayer} {
		h.Reads += st.Ops[op].Load()
		h.ReadBytes += st.Bytes[op].Load()
	}
	for _, op := range changing {
		h.WriteBytes += st.Bytes[op].Load()
	}
	for _, status := range []wire.Status{wire.IOError, wire.Corrupt, wire.NoSpace} {
		h.Errors += st.Status[status].Load()
	}
	for _, id := range s.data.Starved() {
		h.Starved = append(h.Starved, &metapb.ChunkAt{File: id.File, Index: id.Index})
	}
	h.Changed = s.generation.tell(h.Question)
	h.Activity = s.activity(time.Now())
	h.DiskServiceUs = uint32(s.diskService().Microseconds())
	if written := s.journalStats(); s.ownJournal { // the cluster shows only journals that an administrator has to look after
		h.JournalSize, h.JournalUsed = uint64(written.Size), uint64(written.Used)
	}
	return &metapb.FromServer{Message: &metapb.FromServer_Heartbeat{Heartbeat: h}}
}

// changing are the operations that change data.
var changing = []wire.Op{wire.OpWrite, wire.OpZero, wire.OpAtomic}

// written returns how many of these the server has executed since its start. The data path counts a
// request after executing it and before it sends the reply.
func (s *Server) written() (n uint64) {
	for _, op := range changing {
		n += s.data.Stats().Ops[op].Load()
	}
	return n
}

// answered is written plus flushes. A copy of the disk without the machine's memory may lack data
// that a flush has made durable, even if the copy has a change of the folder from after the write.
func (s *Server) answered() uint64 { return s.written() + s.data.Stats().Ops[wire.OpFlush].Load() }
