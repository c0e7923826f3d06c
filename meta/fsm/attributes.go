package fsm

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"pstorage/meta/chunks/topology"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/packpb"
)

// Policy is the attributes that hold for a file. Each is the file's own, or that of the nearest
// directory that sets it, or the default.
type Policy struct {
	Norm, Min uint32
	Added     uint32 // the part of Norm that the encoding adds to the attribute replicas
	Domain    string
	ChunkSize uint64
	Tier      uint32

	Encoding, Compression string // as in package packpb
}

// Scheme returns the scheme of the file's packs; zero if it is to have none.
func (p Policy) Scheme() packpb.Scheme {
	return packpb.SchemeFor(p.Encoding, p.Compression, int(p.Norm))
}

// Survives returns how many failures the idle data of the file is to survive.
func (p Policy) Survives() int {
	if s := p.Scheme(); s != (packpb.Scheme{}) {
		return s.Parity
	}
	return int(p.Norm) - 1
}

// placement returns the attributes that decide where data is stored.
func (p Policy) placement() *fsmpb.Attributes {
	return placementOf(effectiveMessage(p, Serving{}))
}

// DefaultReplicas is the number of replicas unless an attribute sets it.
const DefaultReplicas = 3

// Defaults of the attributes.
var defaults = fsmpb.Attributes{Norm: DefaultReplicas, Min: 2, FailureDomain: topology.Host, ChunkSize: DefaultChunkSize, Tier: 1}

func checkAttributes(a *fsmpb.Attributes) error {
	switch {
	case a.GetNorm() > MaxReplicas || a.GetMin() > MaxReplicas,
		a.GetNorm() != 0 && a.GetMin() > a.GetNorm(),
		(a.GetNorm() == 0) != (a.GetMin() == 0):
		return fmt.Errorf("replicas %d:%d: the replica count must be between 1 and %d, and the minimum must not exceed it: %w",
			a.GetNorm(), a.GetMin(), MaxReplicas, ErrInvalid)
	case a.GetFailureDomain() != "" && !slices.Contains(topology.Domains, a.GetFailureDomain()):
		return fmt.Errorf("failure-domain %q: must be one of %s: %w", shorten(a.GetFailureDomain()), strings.Join(topology.Domains, ", "), ErrInvalid)
	case a.GetTier() > Tiers:
		return fmt.Errorf("tier %d: must be between 0 and 3: %w", a.GetTier()-1, ErrInvalid)
	}
	if c := a.GetChunkSize(); c != 0 && (c < MinChunkSize || c > MaxChunkSize || c&(c-1) != 0) {
		return fmt.Errorf("chunk-size %d: must be a power of two between 1 MiB and 256 MiB: %w", c, ErrInvalid)
	}
	if _, err := packpb.ParseEncoding(a.GetEncoding()); err != nil {
		return fmt.Errorf("encoding %q: %w: %w", shorten(a.GetEncoding()), err, ErrInvalid)
	}
	if err := packpb.CheckCompression(a.GetCompression()); err != nil {
		return fmt.Errorf("compression %q: %w: %w", shorten(a.GetCompression()), err, ErrInvalid)
	}
	return checkServingAttributes(a)
}

// policyFrom computes a policy on the way up from a node that may not be stored yet.
func (tx *txn) policyFrom(own *fsmpb.Attributes, parent uint64) Policy {
	p := tx.inherited(own, parent).Policy
	if p.Encoding != "" && tx.level() >= ParityLevel {
		return p.coveringParity()
	}
	return p
}

// inherited completes attributes with those of the directories above, and with the defaults.
func (tx *txn) inherited(own *fsmpb.Attributes, parent uint64) *resolved {
	r := &resolved{}
	a := &r.message
	inherit(a, own)
	for depth := 0; parent != 0; depth++ {
		n := tx.node(parent)
		if n == nil || depth > MaxDepth {
			tx.fail(fmt.Errorf("node %d is not connected to the root: %w", parent, ErrCorrupt))
			break
		}
		inherit(a, n.Own)
		parent = n.Parent
	}
	inherit(a, &defaults)
	return r.fillStructs()
}

// policy returns the attributes that hold for a stored node. Those of a retired state are those of
// the file that has its name. A file keeps the chunk size that it was created with.
func (tx *txn) policy(id uint64, n *fsmpb.Node) Policy {
	if p, ok := tx.policies[id]; ok {
		return p
	}
	volume := n
	if n.ReplacedBy != 0 {
		volume = cmp.Or(tx.node(n.ReplacedBy), n)
	}
	p := tx.policyFrom(volume.Own, n.Parent)
	if hasFixedReplicas(volume) {
		p.Norm, p.Added = p.Requested(), 0
	}
	if n.ChunkSize != 0 {
		p.ChunkSize = n.ChunkSize
	}
	tx.policies[id] = p
	return p
}

// PolicyAfter returns the policy that a path would have after a change of its attributes. Only its
// directory has to exist.
func (v *View) PolicyAfter(path string, set *fsmpb.Attributes, inherit []string) (Policy, error) {
	id, parent, _, err := v.walk(path)
	if err != nil {
		return Policy{}, err
	}
	kept := &fsmpb.Attributes{}
	if n := v.node(id); n != nil {
		if kept, err = withoutOwn(n, inherit); err != nil {
			return Policy{}, err
		}
	}
	return v.policyFrom(override(kept, set), parent), nil
}

// setAttributes changes a node's own attributes, and updates the index of chunks that need
// attention for all files below it.
func (tx *txn) setAttributes(c *fsmpb.SetAttributes) (*File, error) {
	id, _, _, err := tx.walk(c.Path)
	if err != nil {
		return nil, err
	}
	n := tx.node(id)
	if n == nil {
		return nil, fmt.Errorf("%s: %w", c.Path, ErrNotFound)
	}
	if err := checkAttributes(c.Attributes); err != nil {
		return nil, err
	}
	if size := c.Attributes.GetChunkSize(); !n.Directory && size != 0 && size != n.ChunkSize {
		return nil, fmt.Errorf("%s: %w", c.Path, errFixedChunkSize)
	}
	kept, err := withoutOwn(n, c.Inherit)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", c.Path, err)
	}
	files := tx.filesUnder(id, n)
	old := map[uint64]Policy{}
	for _, f := range files {
		old[f] = tx.policy(f, tx.node(f))
	}
	n.Own = override(kept, c.Attributes)
	tx.putNode(id, n)
	clear(tx.policies)
	for _, f := range files {
		if now := tx.policy(f, tx.node(f)); now.Norm != old[f].Norm || now.Min != old[f].Min {
			tx.reweigh(f, old[f], now)
		}
	}
	return tx.file(id, n), nil
}

// maxWalk is the most entries that filesUnder visits before it turns to the files with chunks.
const maxWalk = 1000

// filesUnder returns at least those files of a subtree that have chunks, retired states among them.
func (tx *txn) filesUnder(id uint64, n *fsmpb.Node) (files []uint64) {
	if !n.Directory {
		return tx.statesOf(id)
	}
	visited := 0
	if tx.walkBelow(id, true, nil, func(child uint64, n *fsmpb.Node) bool {
		if visited++; !n.Directory {
			files = append(files, tx.statesOf(child)...)
		}
		return visited <= maxWalk
	}) {
		return files
	}
	return slices.DeleteFunc(tx.chunkedFiles(), func(file uint64) bool {
		n := tx.node(file)
		if n.GetReplacedBy() != 0 {
			n = tx.node(n.ReplacedBy)
		}
		return !tx.isBelow(n, id)
	})
}

// chunkedFiles returns at least the files that have chunks, in ascending order.
func (tx *txn) chunkedFiles() []uint64 {
	files := slices.Collect(maps.Keys(tx.changed))
	for _, key := range keysWith(tx.counts, nil) {
		files = append(files, number(key))
	}
	slices.Sort(files)
	return slices.Compact(files)
}

// reweigh counts a file's chunks again under its new policy.
func (tx *txn) reweigh(file uint64, old, now Policy) {
	var total Counts
	var c Chunk
	for _, key := range keysWith(tx.chunks, nodeKey(file)) {
		k := chunkKeyOf(key)
		if !tx.chunk(k, &c) {
			return
		}
		_, watched := weigh(&c, old)
		n, watch := weigh(&c, now)
		total.add(n)
		switch {
		case watch && !watched:
			tx.put(tx.watch, k.watchBytes(len(c.Insync)), nil)
		case watched && !watch:
			tx.delete(tx.watch, k.watchBytes(len(c.Insync)))
		}
	}
	tx.changed[file] = total
}
