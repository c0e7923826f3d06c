package disktest

import "maps"

// Image is a copy of a Mem's disk at one moment, like a snapshot of a virtual machine without its
// memory.
type Image struct {
	nodes, durable map[string]*memNode
	databases      map[string]*Database
}

// Image returns a copy of the disk, which may be in use.
func (m *Mem) Image() *Image {
	m.mu.Lock()
	defer m.mu.Unlock()
	copied := map[*memNode]*memNode{} // a node that is in both maps must be one node in the copies too
	all := func(nodes map[string]*memNode) map[string]*memNode {
		out := make(map[string]*memNode, len(nodes))
		for name, n := range nodes {
			if copied[n] == nil {
				copied[n] = n.copy()
			}
			out[name] = copied[n]
		}
		return out
	}
	i := &Image{all(m.nodes), all(m.durable), map[string]*Database{}}
	for name, v := range m.databases {
		i.databases[name] = v.copy()
	}
	return i
}

// SetBack replaces the disk's content by an image. The machine then finds what a power cut at the
// time of the image would have left. Nobody may use the disk during the call, and an image can be
// used only once.
func (m *Mem) SetBack(i *Image) {
	m.mu.Lock()
	m.nodes, m.durable, m.databases = i.nodes, i.durable, i.databases
	m.mu.Unlock()
	m.Restart(true)
}

func (n *memNode) copy() *memNode {
	out := &memNode{dir: n.dir, size: n.size, durSize: n.durSize, dirty: maps.Clone(n.dirty), pages: map[int64]*memData{}, durable: map[int64]*memData{}}
	for p, d := range n.durable {
		data := *d
		out.durable[p] = &data
	}
	for p, d := range n.pages {
		if d == n.durable[p] {
			out.pages[p] = out.durable[p]
			continue
		}
		data := *d
		out.pages[p] = &data
	}
	return out
}
