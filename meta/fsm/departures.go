package fsm

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"pstorage/meta/fsm/fsmpb"
)

// RevivalLevel: chunks record what their former members hold, and can continue from one.
const RevivalLevel = 16

// AllLayers is the complete layer of a replica that has missed no write.
const AllLayers = math.MaxUint32

// Departure records what a replica held when it ceased to be in sync.
type Departure struct {
	Server  uint32
	Layer   uint32 // the highest that was frozen and flushed (FormerFlushed)
	Version uint64 // the chunk's last one with this member
	Epoch   uint64 // the file's if it was closed cleanly, or else 0
}

// appendDepartures encodes them at the end of a chunk's record.
func appendDepartures(out []byte, all []Departure) []byte {
	for _, d := range all {
		for _, n := range []uint64{uint64(d.Server), uint64(d.Layer), d.Version, d.Epoch} {
			out = binary.AppendUvarint(out, n)
		}
	}
	return out
}

func decodeDepartures(v []byte, all []Departure) ([]Departure, error) {
	for len(v) > 0 {
		var fields [4]uint64
		for i := range fields {
			n, used := binary.Uvarint(v)
			if used <= 0 || i < 2 && n > math.MaxUint32 || i == 0 && n == 0 {
				return all, fmt.Errorf("invalid departure in a chunk record: %w", ErrCorrupt)
			}
			fields[i], v = n, v[used:]
		}
		all = append(all, Departure{uint32(fields[0]), uint32(fields[1]), fields[2], fields[3]})
	}
	return all, nil
}

// pruneDepartures keeps those of the servers that may still have the replica with which they left.
func (c *Chunk) pruneDepartures() {
	c.Departures = slices.DeleteFunc(c.Departures, func(d Departure) bool {
		i, former := c.former(d.Server)
		return !slices.Contains(c.Syncing, d.Server) && (!former || c.Former[i].Corrupt)
	})
	if len(c.Departures) == 0 {
		c.Departures = nil
	}
}

// noteDepartures follows a change of a chunk's members.
func (t Outdated) noteDepartures(k ChunkKey, old, next *Chunk) {
	for _, server := range old.Insync {
		if slices.Contains(next.Insync, server) || t.tx.level() < RevivalLevel {
			continue
		}
		d := Departure{Server: server, Version: old.Version}
		if t.tx.cluster.Get(divergenceKey(divergedPrefix, k)) == nil { // otherwise any layer may be rewritten
			d.Layer, d.Epoch = t.durable(k.File)
		}
		next.Departures = append(next.Departures, d)
	}
	next.pruneDepartures()
}

// durableLayers caches durable for the changes of one file in one entry.
type durableLayers struct {
	file, epoch uint64
	layer       uint32
}

// durable returns the Layer and the Epoch of a replica that leaves now.
func (t Outdated) durable(file uint64) (layer uint32, epoch uint64) {
	if known := t.tx.durableLayers; known.file == file {
		return known.layer, known.epoch
	}
	for _, s := range t.tx.snapshotsOf(file) {
		if !s.Pending && t.tx.needed(s) {
			layer = max(layer, s.Layer)
		}
	}
	if n := t.tx.node(file); n.GetClean() {
		epoch = n.Epoch
	}
	t.tx.durableLayers = durableLayers{file, epoch, layer}
	return layer, epoch
}

// distrust counts no layer of a chunk's former members as complete any more, because a scrub may
// rewrite it (FormerRewrite).
func (t Outdated) distrust(k ChunkKey) {
	var old Chunk
	if !t.tx.chunk(k, &old) || len(old.Departures) == 0 {
		return
	}
	next := old.clone()
	for i := range next.Departures {
		next.Departures[i].Layer, next.Departures[i].Epoch = 0, 0
	}
	t.tx.putChunk(k, &old, &next, t.tx.policy(k.File, t.tx.node(k.File)))
}

// Best returns the departure of the former member with the newest replica, among those that were
// not dropped from the cluster.
func (t Outdated) Best(c *Chunk) (best Departure, found bool) {
	for _, d := range c.Departures {
		if _, err := t.tx.liveServer(d.Server); err == nil && d.Version > best.Version {
			best = d
		}
	}
	return best, best.Server != 0
}

// Complete returns the highest layer of which a former member has every write, or AllLayers.
func (t Outdated) Complete(n *fsmpb.Node, d Departure) uint32 {
	unopened := d.Epoch != 0 && n.Epoch == d.Epoch // FormerEpoch
	if unopened && n.ReconciledEpoch != 0 {        // which mds-recover resets
		return AllLayers
	}
	return d.Layer
}
