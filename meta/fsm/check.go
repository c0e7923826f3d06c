package fsm

import (
	"bytes"
	"fmt"
)

// Check reads the whole state and returns the first contradiction. Buckets that are derived from
// the chunk table must agree with it.
func (v *View) Check() error {
	want := &derived{counts: map[uint64]Counts{}, replicas: map[string]*Block{}, watch: map[string]bool{}}
	c := v.chunks.Cursor()
	for k, val := c.First(); k != nil; k, val = c.Next() {
		var rec Chunk
		if err := decodeChunk(val, &rec); err != nil {
			return fmt.Errorf("chunk %x: %w", k, err)
		}
		if err := want.chunk(v, chunkKeyOf(k), &rec); err != nil {
			return err
		}
	}
	for _, check := range []func(*derived) error{v.checkPacks, v.checkReplicas, v.checkWatch, v.checkCounts} {
		if err := check(want); err != nil {
			return err
		}
	}
	for _, check := range []func() error{v.checkTargets, v.checkSnapshots, v.checkTree, v.checkIncoming, v.checkExports, v.checkHosts, v.checkQuotas,
		v.checkCertified, v.checkContents, v.checkLengths, v.checkServing, v.checkEvents, v.checkClaims, v.checkMirrors, v.checkIndex} {
		if err := check(); err != nil {
			return err
		}
	}
	return v.err
}

// derived is the data that follow from the chunk table.
type derived struct {
	counts   map[uint64]Counts
	replicas map[string]*Block
	watch    map[string]bool
}

func (d *derived) chunk(v *View, k ChunkKey, c *Chunk) error {
	n := v.node(k.File)
	if n == nil || n.Directory {
		return fmt.Errorf("chunk %d.%d belongs to no file: %w", k.File, k.Index, ErrCorrupt)
	}
	if len(c.Insync) == 0 || c.Version == 0 {
		return fmt.Errorf("chunk %d.%d has no in-sync replica or no version: %w", k.File, k.Index, ErrCorrupt)
	}
	total := d.counts[k.File]
	is, watch := weigh(c, v.policy(k.File, n))
	total.add(is)
	d.counts[k.File] = total
	if watch {
		d.watch[string(k.watchBytes(len(c.Insync)))] = true
	}
	for _, s := range c.Members() {
		if d.block(s, k).Has(k.Index) {
			return fmt.Errorf("chunk %d.%d: server %d is listed twice: %w", k.File, k.Index, s, ErrCorrupt)
		}
		d.block(s, k).Set(k.Index)
	}
	return nil
}

func (d *derived) block(server uint32, k ChunkKey) *Block {
	key := string(blockKey(server, k.File, k.Index/BlockSpan))
	if d.replicas[key] == nil {
		d.replicas[key] = &Block{}
	}
	return d.replicas[key]
}

func (v *View) checkReplicas(d *derived) error {
	want := map[string][]byte{}
	for k, b := range d.replicas {
		want[k] = b.encode()
	}
	return compareBucket("replicas", v.replicas, want)
}

func (v *View) checkWatch(d *derived) error {
	want := map[string][]byte{}
	for k := range d.watch {
		want[k] = nil
	}
	return compareBucket("watch", v.watch, want)
}

func (v *View) checkCounts(d *derived) error {
	want := map[string][]byte{}
	for f, n := range d.counts {
		want[string(nodeKey(f))] = encodeCounts(n)
	}
	return compareBucket("counts", v.counts, want)
}

func compareBucket(name string, b *bucket, want map[string][]byte) error {
	have := 0
	err := b.ForEach(func(k, v []byte) error {
		have++
		w, ok := want[string(k)]
		if !ok || !bytes.Equal(v, w) {
			return fmt.Errorf("%s %x is %x, expected %x: %w", name, k, v, w, ErrCorrupt)
		}
		return nil
	})
	if err == nil && have != len(want) {
		err = fmt.Errorf("%s has %d entries, expected %d: %w", name, have, len(want), ErrCorrupt)
	}
	return err
}

// Dump returns all contents by bucket and key, for tests and tools.
func (v *View) Dump() map[string]map[string]string {
	out := map[string]map[string]string{}
	for _, b := range []struct {
		name   []byte
		bucket *bucket
	}{
		{clusterBucket, v.cluster}, {configBucket, v.config}, {serversBucket, v.servers}, {membersBucket, v.members}, {nodesBucket, v.nodes},
		{namesBucket, v.names}, {chunksBucket, v.chunks}, {countsBucket, v.counts}, {replicasBucket, v.replicas}, {garbageBucket, v.garbage},
		{watchBucket, v.watch}, {targetsBucket, v.targets}, {accountsBucket, v.accounts}, {reservationsBucket, v.reservations},
		{snapshotsBucket, v.snapshots}, {layersBucket, v.layers}, {childrenBucket, v.children}, {retiredBucket, v.retired},
		{exportsBucket, v.exports}, {hostsBucket, v.hosts},
		{certifiedBucket, v.certified}, {tokensBucket, v.tokens}, {contentsBucket, v.contents},
		{servingBucket, v.serving}, {resourcesBucket, v.resources},
		{eventsBucket, v.events}, {conditionsBucket, v.conditions}, {deliveredBucket, v.delivered}, {samplesBucket, v.samples},
		{mirrorsBucket, v.mirrors}, {packsBucket, v.packs}, {requestsBucket, v.requests}, {requestOrderBucket, v.requestOrder},
		{apiTokensBucket, v.apiTokens}, {claimsBucket, v.claims}, {claimOrderBucket, v.claimOrder}, {claimOwnersBucket, v.claimOwners}, {tasksBucket, v.tasks},
	} {
		m := map[string]string{}
		_ = b.bucket.ForEach(func(k, v []byte) error {
			m[string(k)] = string(v)
			return nil
		})
		out[string(b.name)] = m
	}
	return out
}
