package sim

import (
	"fmt"
	"maps"
	"math"
	"slices"

	"pstorage/blockstore/block"
	"pstorage/cs/chunk"
	"pstorage/cs/store"
	"pstorage/cs/storeapi"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/packpb"
)

// liveStore is the store of a running chunk server.
type liveStore struct {
	*store.Store
	server uint32
	host   string
}

// holding is a replica or a shard that its server can serve.
type holding struct {
	on liveStore
	store.Replica
}

// reality is what the chunk servers really hold of the data that the metadata describes.
type reality struct {
	replicas  map[fsm.ChunkKey][]holding // has an entry for every chunk
	shortages []string                   // missing replicas and shards
	packed    map[string]int             // host failures that each volume with packs survives
	// lostShards names each volume's missing shards, so that successive faults, which are each
	// repaired in time, do not count as one long one.
	lostShards   map[string][]packpb.ShardName
	readPaths    []readPath // of the volumes without an acknowledged loss
	gaveUpBlocks bool
}

// readPath is a volume or a snapshot, as the chain of layers that a read follows.
type readPath struct {
	path   string
	chunk  uint64 // bytes
	levels []*fsmpb.Snapshot
}

// holdings returns the usable replicas and shards of all running servers.
func (s *Sim) holdings() (replicas map[chunk.ID][]holding, shards map[packpb.ShardName]holding) {
	s.mu.Lock()
	stores := maps.Clone(s.stores)
	s.mu.Unlock()
	replicas, shards = map[chunk.ID][]holding{}, map[packpb.ShardName]holding{}
	for _, name := range slices.Sorted(maps.Keys(stores)) {
		for r := range stores[name].Inventory {
			switch h := (holding{stores[name], r}); {
			case r.State != store.InSync || r.Unverified != store.Sound || r.Damaged:
			case packpb.IsShard(r.ID.File):
				shards[packpb.ShardIn(r.ID.File, r.ID.Index)] = h
			default:
				replicas[r.ID] = append(replicas[r.ID], h)
			}
		}
	}
	return replicas, shards
}

func (s *Sim) observe() *reality {
	r := &reality{replicas: map[fsm.ChunkKey][]holding{}, packed: map[string]int{}, lostShards: map[string][]packpb.ShardName{}}
	replicas, shards := s.holdings()
	_ = s.tryView(func(v *fsm.View) { // it fails if that server has just been killed
		_, blocks := v.Losses()
		r.gaveUpBlocks = blocks > 0
		v.Files(func(id uint64, n *fsmpb.Node) bool {
			if !n.Directory {
				r.addChunks(v, id, replicas, shards)
				r.addReadPaths(v, id, n)
			}
			return true
		})
	})
	return r
}

func (r *reality) addChunks(v *fsm.View, file uint64, replicas map[chunk.ID][]holding, shards map[packpb.ShardName]holding) {
	n, survives, packed := v.Node(file), math.MaxInt, false
	check := func(what string, held []holding, wanted, needed int) {
		if survives = min(survives, tolerance(held, needed)); len(held) < wanted {
			r.shortages = append(r.shortages, fmt.Sprintf("only %d of the %d %s are usable", len(held), wanted, what))
		}
	}
	v.Chunks(file, 0, func(index uint32, c *fsm.Chunk) bool {
		k := fsm.ChunkKey{File: file, Index: index}
		r.replicas[k] = slices.DeleteFunc(replicas[chunkID(k)], func(h holding) bool { return !slices.Contains(c.Insync, h.on.server) })
		check(fmt.Sprint("replicas of chunk ", k), r.replicas[k], int(v.Policy(file, n).Norm), 1)
		for _, p := range v.Packs().Of(k) {
			if slices.ContainsFunc(r.replicas[k], func(h holding) bool { return h.Pack.ID == p.Identity.Id }) {
				held, lost := packShards(p, shards)
				packed, r.lostShards[v.Path(file)] = true, append(r.lostShards[v.Path(file)], lost...)
				check(fmt.Sprintf("shards of pack %d (not %v)", p.Identity.Id, lost), held, len(p.Shards), len(p.Shards)-int(p.Identity.Parity))
			}
		}
		return true
	})
	if packed && n.ReplacedBy == 0 {
		r.packed[v.Path(file)] = survives
	}
}

// packShards divides the shards of a pack into those that are on their servers, and the rest.
func packShards(p *packpb.Pack, all map[packpb.ShardName]holding) (held []holding, lost []packpb.ShardName) {
	for number, shard := range p.Shards {
		if h, ok := all[p.Name(number)]; ok && h.on.server == shard.Server {
			held = append(held, h)
		} else {
			lost = append(lost, p.Name(number))
		}
	}
	return held, lost
}

// tolerance returns how many hosts can fail, in the worst case, and leave the needed holdings.
func tolerance(held []holding, needed int) int {
	byHost := map[string]int{}
	for _, h := range held {
		byHost[h.on.host]++
	}
	counts, failures := slices.Sorted(maps.Values(byHost)), -1
	for left := len(held); left >= needed; counts = counts[:len(counts)-1] {
		failures, left = failures+1, left-counts[len(counts)-1]
	}
	return failures
}

func (r *reality) addReadPaths(v *fsm.View, file uint64, n *fsmpb.Node) {
	if n.ReplacedBy != 0 || n.Trash != nil || n.Small != 0 || len(n.Layers) == 0 || isAcknowledged(v, file) {
		return
	}
	for _, level := range append(v.Snapshots(file), &fsmpb.Snapshot{File: file, Layer: n.Layers[len(n.Layers)-1], Size: n.Size}) {
		m := readPath{path: v.Path(file), chunk: n.ChunkSize}
		for level != nil {
			m.levels = append(m.levels, level)
			level, _ = v.ParentOf(level.File, v.Node(level.File).ParentSnapshot) // fails without a parent
		}
		r.readPaths = append(r.readPaths, m)
	}
}

func isAcknowledged(v *fsm.View, volume uint64) bool {
	for _, record := range v.LostChunks().All() {
		for _, r := range record.Readers {
			if r.Volume == volume && r.Acknowledged {
				return true
			}
		}
	}
	return false
}

// damagedVolumes returns the paths of the volumes that read a lost block, or whose snapshots do.
func (r *reality) damagedVolumes() (paths []string) {
	indexes := map[uint32]bool{}
	for k := range r.replicas {
		indexes[k.Index] = true
	}
	sorted := slices.Sorted(maps.Keys(indexes))
	for _, m := range r.readPaths {
		if slices.ContainsFunc(sorted, func(index uint32) bool { return r.readsLostBlock(m, index) }) {
			paths = append(paths, m.path)
		}
	}
	return slices.Compact(paths)
}

// readsLostBlock resolves a chunk from the top down, as a client does. It is false if that fails.
func (r *reality) readsLostBlock(m readPath, index uint32) bool {
	codes, resolved := make([]uint32, m.chunk/block.Size), make([]bool, m.chunk/block.Size)
	for _, level := range m.levels {
		held, exists := r.replicas[fsm.ChunkKey{File: level.File, Index: index}]
		readable := slices.ContainsFunc(held, func(h holding) bool {
			return h.on.Table(h.ID, storeapi.Access{Version: h.Version, Layer: level.Layer, Peer: true}, 0, uint32(m.chunk), codes, false) == nil
		})
		if exists && !readable {
			return false
		}
		for b, code := range codes {
			hidden := resolved[b] || uint64(index)*m.chunk+uint64(b)*block.Size >= level.Size
			if exists && !hidden && code == chunk.Lost {
				return true
			}
			resolved[b] = hidden || exists && code != chunk.Absent
		}
	}
	return false
}
