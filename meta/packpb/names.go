package packpb

// A copy of a shard is stored as a chunk with one layer, of a file number that no volume has:
//
//	file    bit 62: 1   bits 40 to 61: copy   bits 0 to 39: the upper bits of the pack's ID
//	index   bits 4 to 23: the lower 20 bits of the ID   bits 0 to 3: number of the shard
const (
	// FirstShardFile is the lowest file number of a shard.
	FirstShardFile = 1 << 62
	// MaxCopy is the highest number of a copy.
	MaxCopy = 1<<22 - 1

	copyShift  = 40
	idBits     = 20
	numberBits = 4
)

// The chunk that holds a shard has a fixed epoch and layer. Its version says whether it is
// complete.
const (
	ShardEpoch    = 1
	ShardLayer    = 1
	ShardWriting  = 1
	ShardComplete = 2
)

// ShardName identifies one copy of a shard.
type ShardName struct {
	Pack   uint64
	Number int
	Copy   uint32
}

// IsShard reports whether a file number is that of shards.
func IsShard(file uint64) bool { return file >= FirstShardFile }

// Chunk returns the chunk that holds the shard.
func (n ShardName) Chunk() (file uint64, index uint32) {
	return FirstShardFile | uint64(n.Copy)<<copyShift | n.Pack>>idBits, uint32(n.Pack%(1<<idBits))<<numberBits | uint32(n.Number)
}

// ShardIn returns the name of the shard that a chunk holds. IsShard must be true for the file.
func ShardIn(file uint64, index uint32) ShardName {
	return ShardName{Pack: file%(1<<copyShift)<<idBits | uint64(index>>numberBits), Number: int(index % (1 << numberBits)),
		Copy: uint32(file >> copyShift & MaxCopy)}
}

// Name returns the name of the recorded copy of a shard.
func (p *Pack) Name(number int) ShardName {
	return ShardName{p.Identity.Id, number, p.Shards[number].Copy}
}

// Servers returns the server of each shard.
func (p *Pack) Servers() []uint32 {
	servers := make([]uint32, len(p.Shards))
	for i, s := range p.Shards {
		servers[i] = s.Server
	}
	return servers
}

// Stranded reports whether the pack is kept for blocks that its chunk has lost.
func (p *Pack) Stranded() bool { return p.State != Pack_NORMAL }

// Live reports whether reads may depend on the pack, so that it counts for its volume's health.
func (p *Pack) Live() bool { return !p.Stranded() || p.StillRead }

// Live returns the number of live packs.
func (u *Usage) Live() uint64 { return u.Packs - u.Stranded + u.StillRead }

// Locks reports whether the pack may be partly copied back, which keeps its volumes closed.
func (p *Pack) Locks() bool { return p.State == Pack_RECOVERING || p.State == Pack_UNCERTAIN }

// Stored returns the size of all shards.
func (p *Pack) Stored() uint64 { return p.ShardSize * uint64(len(p.Shards)) }

// Scheme returns the numbers of the pack's shards.
func (id *Identity) Scheme() Scheme { return Scheme{int(id.GetData()), int(id.GetParity())} }
