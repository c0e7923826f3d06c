package leader

import (
	"context"
	"errors"
	"slices"

	"pstorage/meta/chunks/recovery"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

const (
	// maxChunks is the most chunks of one reply of GetChunks, and of a list in a request.
	maxChunks = 16384
	// dropTries is how often a drop is repeated when the chunks have changed meanwhile.
	dropTries = 4
	// maxDrops is the most changes of one entry, which may not be too large.
	maxDrops = 1 << 18
)

// GetChunks reads a file's map.
func (l *Leader) GetChunks(ctx context.Context, in *metapb.GetChunksRequest) (*metapb.GetChunksReply, error) {
	if len(in.Only) > maxChunks {
		return nil, Status(invalid("%d chunks requested; the maximum is %d", len(in.Only), maxChunks))
	}
	if err := l.Verify(ctx); err != nil {
		return nil, Status(err)
	}
	l.recovery.Await(in.File, in.Awaited)
	out := &metapb.GetChunksReply{Protection: l.Protection()}
	err := l.View(func(v *fsm.View) error {
		f, err := v.File(in.File)
		if err != nil {
			return err
		}
		out.Servers, out.Losses, out.Unheard = l.sessions.ForClient(l.servers(v)), f.Node.Losses, f.Node.Unheard
		if in.Info {
			out.Info = info(f)
		}
		defer func() { markRecreated(v, in.File, out.Chunks) }()
		if len(in.Only) > 0 {
			out.Chunks = chunksOf(v, in.File, in.Only)
			return nil
		}
		limit := maxChunks
		if in.Limit > 0 {
			limit = min(limit, int(in.Limit))
		}
		v.Chunks(in.File, in.From, func(index uint32, c *fsm.Chunk) bool {
			if len(out.Chunks) == limit {
				out.More = true
				return false
			}
			out.Chunks = append(out.Chunks, chunkOut(index, c))
			return true
		})
		return nil
	})
	return out, Status(err)
}

// chunksOf returns those of the chunks that exist.
func chunksOf(v *fsm.View, file uint64, indices []uint32) (out []*metapb.Chunk) {
	var c fsm.Chunk
	for _, i := range indices {
		if v.Chunk(fsm.ChunkKey{File: file, Index: i}, &c) {
			out = append(out, chunkOut(i, &c))
		}
	}
	return out
}

// Drop takes a server out of chunks of a file, for the file's holder (R4). One log entry has all
// drops that are allowed; the holder then bumps the versions.
func (l *Leader) Drop(ctx context.Context, in *metapb.DropRequest) (*metapb.DropReply, error) {
	if err := errors.Join(checkClient(in.Client), l.checkVerified()); err != nil {
		return nil, Status(err)
	}
	if n := max(len(in.Indices), len(in.Needed), len(in.Replace)); n > maxChunks {
		return nil, Status(invalid("cannot drop %d chunks at once; the maximum is %d", n, maxChunks))
	}
	if s := l.sessions.Get(in.Server); in.Reason == metapb.ReasonSlow && (s == nil || s.Busy()) {
		return &metapb.DropReply{}, nil
	}
	if len(in.Needed) == 0 || l.sessions.Get(in.Server) != nil { // otherwise each chunk written during an outage would get a line
		l.log.Info("client reports a failed replica", "server", in.Server, "file", in.File, "chunks", len(in.Indices)+len(in.Needed),
			"all", in.All, "reason", in.Reason)
	}
	if in.Corrupt || in.Reason == metapb.ReasonIOError {
		l.recovery.VerifyOthers(ctx, in.Server, in.File, in.Indices)
	}
	for tries := 0; tries < dropTries; tries++ {
		out, again, err := l.drop(ctx, in)
		if err != nil || !again {
			return out, Status(err)
		}
		if len(out.Dropped) >= maxDrops { // the rest needs another entry
			tries = 0
		}
	}
	return nil, Status(fsm.ErrConflict)
}

func (l *Leader) drop(ctx context.Context, in *metapb.DropRequest) (out *metapb.DropReply, again bool, err error) {
	out = &metapb.DropReply{}
	changes := &fsmpb.FileChanges{File: in.File, HolderEpoch: in.Epoch, Holder: in.Client.Id}
	if in.Epoch == 0 {
		return nil, false, invalid("epoch 0")
	}
	reconnecting := in.All && (in.Reason == metapb.ReasonUnanswered || in.Reason == metapb.ReasonNotAdmitted) &&
		l.sessions.Reconnecting(in.Server, in.File, l.leases.grantedAt(in.File))
	keepIdle := len(in.Needed) > 0 && !l.sessions.Unreliable(in.Server)
	alone := in.Reason == metapb.ReasonUnanswered && l.leases.hearsOneNode()
	var toVerify []fsm.ChunkKey // replicas that only a reader complains of: their servers verify them first
	err = l.View(func(v *fsm.View) error {
		f, err := v.File(in.File)
		if err != nil {
			return err
		}
		if !isHolder(f.Node, in.Client, in.Epoch) {
			return fsm.ErrNotHolder
		}
		minMembers := l.dropGuard.minMembers(v, f, in, l.sessions, alone)
		var c fsm.Chunk
		for _, k := range dropKeys(v, in, keepIdle) {
			if !v.Chunk(k, &c) {
				continue
			}
			switch verdict := recovery.MayDrop(recovery.Judged(survivors(l.sessions, in, f, &c), l.LeftOut()), k, &c, in.Server); {
			case verdict == recovery.Drop && in.MayRepair && slices.Contains(c.Insync, in.Server) && l.recovery.RepairsInPlace(k, &c, in.Server):
				out.Repairing = append(out.Repairing, k.Index)
			case verdict == recovery.Drop && !reconnecting && len(c.Insync) > minMembers &&
				(in.Reason != metapb.ReasonSlow || l.dropGuard.excludeSlow(l.sessions, f, in, k, &c)):
				if len(changes.Changes) == maxDrops {
					again = true
					continue
				}
				changes.Changes = append(changes.Changes, &fsmpb.Change{Index: k.Index, Version: c.Version, Drop: []uint32{in.Server}, Corrupt: in.Corrupt})
			case verdict == recovery.NoMember:
				out.Dropped = append(out.Dropped, chunkOut(k.Index, &c))
			default:
				out.Refused = append(out.Refused, chunkOut(k.Index, &c))
				toVerify = append(toVerify, k)
			}
		}
		return nil
	})
	if err == nil && len(in.Replace) > 0 {
		l.recovery.ReplaceSlow(in.Server, in.Client.Host, in.File, in.Replace)
	}
	if err == nil && in.Corrupt {
		l.scrub.Ask(in.Server, toVerify)
		l.recovery.Repair(in.Server, in.File, out.Repairing)
	}
	if err == nil && in.All && in.Reason == metapb.ReasonUnanswered && !reconnecting {
		l.sessions.Unanswered(in.Server, in.Client.Host) // first of all, so that recovery does not take the server back at once
	}
	if err != nil || len(changes.Changes) == 0 {
		return out, false, err
	}
	outcomes, err := l.Alter(ctx, []*fsmpb.FileChanges{changes})
	if err != nil {
		return nil, false, err
	}
	for i := range outcomes {
		o := &outcomes[i]
		switch {
		case o.Err == nil:
			out.Dropped = append(out.Dropped, chunkOut(o.Key.Index, &o.Chunk))
		case errors.Is(o.Err, fsm.ErrConflict):
			again = true
		default:
			return nil, false, o.Err
		}
	}
	if in.Corrupt {
		l.scrub.Found(keysOf(out.Dropped, in.File))
	}
	l.sessions.Publish(outcomes)
	l.recovery.Changed(outcomes, true)
	return out, again, nil
}

// survivors returns the replicas in whose favor a client may drop one. Those of a silent server's
// chunk may have lost power with it. Below the minimum, writes wait anyway, so a drop can wait for
// their next heartbeat.
func survivors(live *sessions.Registry, in *metapb.DropRequest, f *fsm.File, c *fsm.Chunk) recovery.Replicas {
	switch {
	case in.Reason != metapb.ReasonUnanswered:
		return live
	case len(c.Insync) > int(f.Policy.Min):
		return live.Punctual()
	}
	return live.Punctual().Outliving(in.Server)
}

// markRecreated marks the chunks that may still have the lost blocks of a recreation.
func markRecreated(v *fsm.View, file uint64, chunks []*metapb.Chunk) {
	for _, c := range chunks {
		c.MayBeRecreated = c.Losses > 0 && v.LostChunks().Get(fsm.ChunkKey{File: file, Index: c.Index}) != nil
	}
}

func keysOf(chunks []*metapb.Chunk, file uint64) (keys []fsm.ChunkKey) {
	for _, c := range chunks {
		keys = append(keys, fsm.ChunkKey{File: file, Index: c.Index})
	}
	return keys
}

// dropKeys lists the chunks that a request is about.
func dropKeys(v *fsm.View, in *metapb.DropRequest, keepIdle bool) (keys []fsm.ChunkKey) {
	indices := in.Indices
	if keepIdle {
		indices = in.Needed
	}
	if !in.All || keepIdle {
		for _, i := range indices {
			keys = append(keys, fsm.ChunkKey{File: in.File, Index: i})
		}
		return keys
	}
	v.FileReplicas(in.Server, in.File, func(b *fsm.Block) bool {
		return b.Each(func(index uint32) bool {
			keys = append(keys, fsm.ChunkKey{File: in.File, Index: index})
			return true
		})
	})
	return keys
}
