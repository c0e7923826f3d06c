package views

import (
	"fmt"
	"strings"

	"pstorage/admin/size"
	"pstorage/internal/english"
	"pstorage/meta/metapb"
	"pstorage/meta/packpb"
)

// Packing describes the erasure-coded and compressed data of a volume, or of the cluster.
type Packing struct {
	Packs       uint64 `json:"packs" doc:"The chunks that are erasure-coded or compressed."`
	Pending     uint64 `json:"pending_chunks" doc:"The chunks that are still to be packed or unpacked."`
	Hot         uint64 `json:"hot_chunks" doc:"The chunks whose packing waits until they are no longer written."`
	Degraded    uint64 `json:"degraded_packs" doc:"The packs that lack a shard."`
	Recoverable uint64 `json:"recoverable_packs,omitempty" doc:"The packs that are kept because they may have lost blocks of their chunks."`
	Recovering  uint64 `json:"recovering_packs,omitempty" doc:"Those of them that are being recovered."`
	Data        uint64 `json:"data" doc:"The bytes of data in packs, before compression."`
	Stored      uint64 `json:"stored" doc:"The raw bytes of all shards."`
	Overwritten uint64 `json:"overwritten" doc:"The bytes written to packed chunks since, before replication."`
	Saved       int64  `json:"saved" doc:"The raw bytes saved, compared with replicas."`
	UnpackNeeds uint64 `json:"unpack_needs" doc:"The raw bytes that unpacking everything would write."`
	Obstacle    string `json:"obstacle,omitempty" doc:"Why the conversion has stopped."`
	Survives    *int   `json:"survives_failures,omitempty" doc:"Of a volume: how many more failure domains can fail. Negative if data cannot be read."`
	Reserved    uint64 `json:"reserved,omitempty" doc:"Of the cluster: the raw bytes that new chunks leave free for overwrites."`
	Packed      uint64 `json:"packed,omitempty" doc:"Of the cluster: the chunks packed since the leader began."`
	Repacked    uint64 `json:"repacked,omitempty"`
	Unpacked    uint64 `json:"unpacked,omitempty"`
}

// NewPacking converts a status, which may be nil, to its view.
func NewPacking(s *packpb.Status) *Packing {
	if s == nil {
		return nil
	}
	return &Packing{Packs: s.Usage.GetPacks(), Pending: s.Pending, Hot: s.Hot, Degraded: s.Degraded, Data: s.Usage.GetData(), Stored: s.Usage.GetStored(),
		Overwritten: s.Overwritten, Saved: s.Saved, UnpackNeeds: s.UnpackNeeds, Obstacle: s.Obstacle, Reserved: s.Reserved,
		Packed: s.Packed, Repacked: s.Repacked, Unpacked: s.Unpacked, Recoverable: s.Stranded, Recovering: s.Recovering}
}

// newVolumePacking adds what the volume survives. That depends on its replicas too, since they have
// the writes since packing. Their number is a lower bound while some are missing.
func newVolumePacking(f *metapb.FileInfo) *Packing {
	p := NewPacking(f.GetPacking())
	if p == nil {
		return nil
	}
	replicas := f.GetEffective().GetReplicasNorm()
	switch {
	case f.GetLostChunks() > 0, f.GetLostBlocks() > 0:
		replicas = 0
	case f.GetUnwritableChunks() > 0:
		replicas = 1
	case f.GetDegradedChunks() > 0:
		replicas = f.GetEffective().GetReplicasMin()
	}
	survives := int(replicas) - 1
	if spare := f.Packing.Spare; spare != nil {
		survives = min(survives, int(*spare))
	}
	p.Survives = &survives
	return p
}

// String summarizes the progress and the space.
func (p Packing) String() string {
	parts := []string{english.Count(p.Packs, "chunk")}
	if p.Packs > 0 {
		parts[0] += fmt.Sprintf(" with %s in %s", size.Format(p.Data), size.Format(p.Stored))
	}
	if p.Saved > 0 {
		parts = append(parts, size.Format(uint64(p.Saved))+" saved")
	}
	if p.Reserved > 0 {
		parts = append(parts, size.Format(p.Reserved)+" reserved")
	}
	if p.Pending > 0 {
		parts = append(parts, fmt.Sprintf("%d to convert", p.Pending))
	}
	if p.Hot > 0 {
		parts = append(parts, fmt.Sprintf("%d being written", p.Hot))
	}
	if p.Recoverable > 0 {
		parts = append(parts, fmt.Sprintf("%d kept for recover-packed", p.Recoverable))
	}
	return strings.Join(parts, ", ")
}

// Tolerance says what a volume survives.
func (p Packing) Tolerance() string {
	switch {
	case p.Survives == nil:
		return ""
	case *p.Survives < 0:
		return "some data cannot be read"
	case *p.Survives == 0:
		return "no further failure"
	}
	return english.Count(*p.Survives, "further failure")
}
