package wire

import (
	"cmp"
	"slices"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
	"pstorage/meta/packpb"
)

// inPlaceMax is the length up to which the connection's goroutine does a read itself.
const inPlaceMax = 256 << 10

// work is the scratch memory of one executing goroutine: replies are appended to out.
type work struct {
	sums  []uint32
	codes []uint32
	out   []byte
}

// replySpace returns the most bytes that a request's reply takes. The reply to a fence may have a
// long list, which is not counted.
func replySpace(r *request) int {
	blocks := int(r.length / chunk.BlockSize)
	switch r.op {
	case OpRead, OpReadLayer:
		return ReplySize + min(blocks*(4+chunk.BlockSize), MaxPayload)
	case OpTable, OpTableLayer, OpOwnTable:
		return ReplySize + min(4*blocks, MaxPayload)
	case OpDigest, OpDigestLayer:
		return ReplySize + min(digestEntry*blocks, MaxPayload)
	}
	return ReplySize
}

// execute executes the request and appends its reply. It measures the time if the request stands
// for any.
func (w *work) execute(sc *serverConn, r *request, payload []byte, standsFor int) {
	var begin time.Time
	if standsFor > 0 {
		begin = time.Now()
	}
	start := len(w.out)
	w.out = slices.Grow(w.out, replySpace(r))[:start+ReplySize]
	rep := reply{op: r.op, id: r.id}
	rep.status = sc.refusal(r)
	if rep.status == OK {
		if err := w.apply(sc, r, payload, &rep); err != nil {
			rep.status, rep.aux0 = statusOf(err)
		}
	}
	w.finish(sc, r, &rep, start)
	if standsFor > 0 {
		sc.srv.stats.measured(r.op, time.Since(begin), standsFor)
	}
}

// answer appends the reply to a request that was executed, if the reply consists only of a status.
func (w *work) answer(sc *serverConn, r *request, err error) {
	start := len(w.out)
	w.out = slices.Grow(w.out, ReplySize)[:start+ReplySize]
	rep := reply{op: r.op, id: r.id}
	if err != nil {
		rep.status, rep.aux0 = statusOf(err)
	}
	w.finish(sc, r, &rep, start)
}

// finish writes the header of the reply whose payload was appended since start.
func (w *work) finish(sc *serverConn, r *request, rep *reply, start int) {
	if rep.status != OK {
		w.out, rep.sums = w.out[:start+ReplySize], 0
	}
	rep.payload = uint32(len(w.out) - start - ReplySize)
	rep.put(w.out[start:])
	sc.srv.stats.count(r, rep.status)
	if rep.status == NoSpace {
		sc.srv.starved.add(r)
	}
}

// count counts an answered request.
func (s *Stats) count(r *request, status Status) {
	op := r.op.index()
	s.Ops[op].Add(1)
	s.Bytes[op].Add(uint64(r.length))
	if r.op == OpWrite && packpb.IsShard(r.chunk.File) {
		s.ShardWrites.Add(1)
		s.ShardBytes.Add(uint64(r.length))
	}
	if status != OK {
		s.Status[status].Add(1)
	}
}

// refusal returns OK if the request may go to the engine, or else the status to refuse it with.
func (sc *serverConn) refusal(r *request) Status {
	peer, frozen := sc.hello.Peer, r.flags&FlagFrozen != 0
	switch {
	case r.op == OpPing:
		return OK
	case !sc.srv.confirmation.covers(sc.question):
		return NotAdmitted
	case !r.fits():
		return BadRequest
	case frozen && (peer || !r.op.reads() || r.op == OpReadLayer):
		return BadRequest
	case !peer && (r.flags&(FlagPeer|FlagUnverified|FlagFormer|FlagOwn) != 0 || r.epoch == 0 && !frozen): // only metadata servers may use epoch 0
		return BadRequest
	case peer && !r.op.reads() && !r.writesShard(), !peer && !frozen && r.op.alone():
		return BadRequest
	}
	return OK
}

// writesShard reports whether a request fills or completes a shard that the leader has prepared.
// Peers may change nothing else.
func (r *request) writesShard() bool {
	filling := r.op == OpWrite && r.version == packpb.ShardWriting
	return packpb.IsShard(r.chunk.File) && r.epoch == packpb.ShardEpoch && (filling || r.op == OpMarkClean || r.op == OpBump)
}

// fits reports whether the parts of the request fit together.
func (r *request) fits() bool {
	blocks, payload := int(r.length/chunk.BlockSize), int(r.payload)
	aligned := r.length%chunk.BlockSize == 0 && r.offset%chunk.BlockSize == 0 && blocks > 0
	data := payload - 4*int(r.sums)
	switch r.op {
	case OpWrite:
		return data == int(r.length) && data > 0 && data <= MaxData && int(r.sums) == blocksTouched(r.offset, r.length)
	case OpAtomic:
		return aligned && data <= MaxData && int(r.sums) == blocks
	case OpRead, OpReadLayer, OpDigest, OpDigestLayer:
		return payload == 0 && aligned && r.length <= MaxData
	case OpTable, OpTableLayer, OpOwnTable:
		return payload == 0 && aligned && blocks <= MaxSums
	case OpZero:
		return payload == 0 && r.length > 0
	case OpFlush, OpFence, OpBegin, OpHistory:
		return payload == 0
	case OpBump, OpMarkClean:
		return r.sums == 0
	}
	return false
}

// access returns the part of the request that the engine checks.
func (r *request) access() storeapi.Access {
	a := storeapi.Access{Epoch: r.epoch, Version: r.version, Layer: r.layer, Peer: r.flags&FlagPeer != 0, Unverified: r.flags&FlagUnverified != 0,
		Former: r.flags&FlagFormer != 0, Frozen: r.flags&FlagFrozen != 0, Clone: r.flags&FlagClone != 0,
		Discard: r.flags&FlagDiscard != 0, Own: r.flags&FlagOwn != 0, Summed: r.summed}
	if r.op.alone() {
		a.Epoch, a.Below = 0, uint32(min(r.epoch, uint64(r.layer)))
	}
	return a
}

// apply executes the request by the engine, and appends the payload of the reply.
func (w *work) apply(sc *serverConn, r *request, payload []byte, rep *reply) (err error) {
	e := sc.srv.cfg.Engine
	a := r.access()
	switch r.op {
	case OpPing:
		if r.flags&FlagFrozen != 0 && !sc.srv.confirmation.await(sc.srv.ask(), maxConfirmWait) {
			return errUnconfirmed
		}
	case OpRead, OpReadLayer:
		return w.read(sc, r, a, rep)
	case OpWrite:
		w.sums = getSums(w.sums, payload, int(r.sums))
		data := r.data
		if data == nil {
			data = payload[4*len(w.sums):]
		}
		return e.Write(r.chunk, a, r.offset, data, w.sums, r.flags&FlagSync != 0)
	case OpZero:
		return e.Zero(r.chunk, a, r.offset, r.length, r.flags&FlagSync != 0)
	case OpAtomic:
		return w.writeAtomic(&sc.srv.cfg, r, a, payload)
	case OpTable, OpTableLayer, OpOwnTable:
		return w.table(e, r, a, rep)
	case OpDigest, OpDigestLayer:
		return w.digest(sc, r, a, rep)
	case OpHistory:
		history(e, r, rep)
	case OpFlush:
		err = e.Flush(r.chunk.File, r.epoch)
		rep.aux1 = failedChunk(err)
		return err
	case OpFence:
		// The session was confirmed, but the machine may have been reverted since.
		if !sc.srv.confirmation.await(sc.srv.ask(), maxConfirmWait) {
			return errUnconfirmed
		}
		return w.fence(e, r, rep)
	case OpBegin:
		return e.BeginLayer(r.chunk.File, r.epoch, r.layer)
	case OpBump, OpMarkClean:
		return applyList(e, r, payload)
	}
	return nil
}

func (w *work) read(sc *serverConn, r *request, a storeapi.Access, rep *reply) (err error) {
	e, blocks := sc.srv.cfg.Engine, int(r.length/chunk.BlockSize)
	w.codes = slices.Grow(w.codes[:0], blocks)[:blocks]
	at := len(w.out)
	w.out = w.out[:at+4*blocks]
	var out []byte
	if r.op == OpRead {
		out, err = e.Read(r.chunk, a, r.offset, r.length, w.codes, w.out)
	} else {
		out, err = e.ReadLayer(r.chunk, a, r.offset, r.length, w.codes, w.out)
	}
	if err != nil {
		return err
	}
	rep.aux0 = sc.load(r)
	w.out = out
	appendSums(w.out[:at], w.codes)
	rep.sums = uint16(blocks)
	return nil
}

// load returns the server's Load if a peer has sent this read, and otherwise 0.
func (sc *serverConn) load(r *request) uint64 {
	if r.op.alone() && sc.srv.cfg.Load != nil {
		return uint64(sc.srv.cfg.Load())
	}
	return 0
}

func (w *work) writeAtomic(cfg *ServerConfig, r *request, a storeapi.Access, payload []byte) error {
	w.sums = getSums(w.sums, payload, int(r.sums))
	data := payload[4*len(w.sums):]
	if len(data) != chunk.BlockSize*dataBlocks(w.sums) {
		return storeapi.ErrInvalid
	}
	if cfg.BeforeAtomic != nil {
		cfg.BeforeAtomic(r.chunk, a, r.offset, w.sums, data)
	}
	return cfg.Engine.WriteAtomic(r.chunk, a, r.offset, w.sums, data)
}

func (w *work) table(e storeapi.DataPath, r *request, a storeapi.Access, rep *reply) error {
	blocks := int(r.length / chunk.BlockSize)
	w.codes = slices.Grow(w.codes[:0], blocks)[:blocks]
	err := storeapi.ErrInvalid
	if r.op != OpOwnTable {
		err = e.Table(r.chunk, a, r.offset, r.length, w.codes, r.op == OpTableLayer)
	} else if own, ok := e.(storeapi.OwnTabler); ok {
		rep.aux1, err = own.OwnTable(r.chunk, a, r.offset, r.length, w.codes)
	}
	if err != nil {
		return err
	}
	at := len(w.out)
	w.out = appendSums(w.out, w.codes)
	rep.sums, rep.aux0 = uint16(blocks), uint64(crc(w.out[at:]))
	if r.op == OpTable && !a.Frozen {
		rep.aux1 = conclusiveParts(e, r)
	}
	return nil
}

// fence raises the epoch, and appends the open chunks from the index in offset on, as many as fit.
func (w *work) fence(e storeapi.DataPath, r *request, rep *reply) error {
	open, err := e.Fence(r.chunk.File, r.epoch)
	if err != nil {
		return err
	}
	slices.SortFunc(open, func(a, b storeapi.ChunkVersion) int { return cmp.Compare(a.Index, b.Index) })
	from, _ := slices.BinarySearchFunc(open, r.offset, func(c storeapi.ChunkVersion, i uint32) int { return cmp.Compare(c.Index, i) })
	open = open[from:]
	list := open[:min(len(open), MaxList)]
	rep.aux0 = uint64(len(open) - len(list))
	w.out = AppendChunkVersions(w.out, list)
	return nil
}

func applyList(e storeapi.DataPath, r *request, payload []byte) error {
	list, err := DecodeChunkVersions(payload)
	if err != nil {
		return storeapi.ErrInvalid
	}
	if r.op == OpBump {
		return e.BumpVersions(r.chunk.File, r.epoch, list)
	}
	return e.MarkClean(r.chunk.File, r.epoch, list)
}
