package packing

import (
	"fmt"
	"slices"
	"strings"

	"pstorage/internal/english"
	"pstorage/meta/chunks/topology"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/packpb"
)

// Unfit says why the chunks of a policy could never be packed on servers in some places, and is
// empty if they could. state describes those places after their number, as in "5 in all".
func Unfit(p fsm.Policy, places []topology.Place, state string, set config.Settings) string {
	scheme := p.Scheme()
	if scheme.Data < packpb.MinDataShards { // copies fit wherever replicas do
		return ""
	}
	domain := leastDomain(wantOf(p, scheme, set))
	if have := topology.Spread(domain, places); have < scheme.Shards() {
		return shortage(scheme, domain, have, state)
	}
	if p.Compression != packpb.Zstd && scheme.Shards()*100 > scheme.Data*int(p.Norm)*worthPercent {
		return fmt.Sprintf("encoding %v would save no space, compared with %s", scheme, english.Count(int(p.Norm), "replica"))
	}
	return ""
}

// Exposure says how the packs with shards on some servers would fare without these servers.
type Exposure struct {
	Degraded, Lost uint64 // packs
	Volume         string // one with a lost pack
}

// ExposureOf counts the packs on a server. available reports whether another shard would remain.
func ExposureOf(v *fsm.View, server uint32, without []uint32, available func(uint32, fsm.ChunkKey) bool) (x Exposure) {
	for name := range v.Packs().On(server) {
		p, left := v.Packs().Get(name.Pack), uint32(0)
		if !p.Live() {
			continue
		}
		for number, s := range p.Servers() {
			if !slices.Contains(without, s) && available(s, fsm.ShardKey(p.Name(number))) {
				left++
			}
		}
		if left >= p.Identity.Data {
			x.Degraded++
		} else if x.Lost++; x.Lost == 1 {
			x.Volume = strings.TrimPrefix(v.Path(v.VolumeOf(p.Identity.File)), "/")
		}
	}
	return x
}
