package fuse

import (
	"slices"
	"sync"
	"time"

	"pstorage/blockstore/files"
)

// dentryExpiry is the age at which the kernel has stopped resolving paths through a name, with a
// margin for requests that are on their way.
const dentryExpiry = 2 * validity

// entryName is a name in a directory.
type entryName struct {
	parent files.ID
	name   string
}

// dentry is a name that the kernel may have cached for a node.
type dentry struct {
	entryName
	id       files.ID
	reported time.Time
	refused  []uint32 // threads that got ESTALE because of it, and have not retried; dentries.mu
}

// dentries mirrors the kernel's cache of names. A request carries only the number of a node, so
// this is the only way to know which path may have led to it.
type dentries struct {
	mu     sync.Mutex
	byName map[entryName]*dentry // the newest of each name
	byNode map[files.ID]*nodeNames
}

// nodeNames has the names of a node. There are several after another host has renamed it.
type nodeNames struct {
	lookups uint64 // as the kernel counts them
	names   []*dentry
}

func newDentries() *dentries {
	return &dentries{byName: map[entryName]*dentry{}, byNode: map[files.ID]*nodeNames{}}
}

// add records that the kernel is given a name. A node that had the name before keeps it here, since
// a request that was resolved through it may still arrive.
func (d *dentries) add(name entryName, id files.ID) {
	if only(id) {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.byNode[id] == nil {
		d.byNode[id] = &nodeNames{}
	}
	d.byNode[id].lookups++
	d.addLocked(name, id)
}

func (d *dentries) addLocked(name entryName, id files.ID) {
	d.dropLocked(id, func(e *dentry) bool { return e.entryName == name || e.expired() })
	e, n := &dentry{entryName: name, id: id, reported: time.Now()}, d.byNode[id]
	d.byName[name], n.names = e, append(n.names, e)
}

func (e *dentry) expired() bool { return time.Since(e.reported) > dentryExpiry }

// dropLocked removes the names of a node that match.
func (d *dentries) dropLocked(id files.ID, match func(*dentry) bool) {
	n := d.byNode[id]
	if n == nil {
		return
	}
	n.names = slices.DeleteFunc(n.names, func(e *dentry) bool {
		drop := match(e)
		if drop && d.byName[e.entryName] == e {
			delete(d.byName, e.entryName)
		}
		return drop
	})
}

// takeLocked removes a name, and returns it; nil: it is unknown.
func (d *dentries) takeLocked(name entryName) *dentry {
	taken := d.byName[name]
	if taken != nil {
		d.dropLocked(taken.id, func(e *dentry) bool { return e == taken })
	}
	return taken
}

// remove records that this host has removed a name.
func (d *dentries) remove(name entryName) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.takeLocked(name)
}

// rename records a rename by this host, which the kernel applies to its cache without a lookup.
func (d *dentries) rename(from, to entryName, exchange bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	moved, replaced := d.takeLocked(from), d.takeLocked(to)
	if moved != nil {
		d.addLocked(to, moved.id)
	}
	if replaced != nil && exchange {
		d.addLocked(from, replaced.id)
	}
}

// forget removes the names of a node when the kernel has forgotten all lookups of it, and reports
// whether it has.
func (d *dentries) forget(id files.ID, lookups uint64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := d.byNode[id]
	if n == nil {
		return true
	}
	if n.lookups -= min(lookups, n.lookups); n.lookups == 0 {
		d.dropLocked(id, func(*dentry) bool { return true })
		delete(d.byNode, id)
	}
	return n.lookups == 0
}

// leadingTo returns the names of some nodes and of all directories above them, from the bottom up.
func (d *dentries) leadingTo(ids ...files.ID) (all []*dentry) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := 0; i < len(ids); i++ {
		if n := d.byNode[ids[i]]; n != nil && !slices.Contains(ids[:i], ids[i]) {
			for _, e := range n.names {
				all, ids = append(all, e), append(ids, e.parent)
			}
		}
	}
	return all
}

// refuse reports whether a thread must resolve its path again because of outdated names.
//
// Each name refuses only a first attempt. The kernel looks up every name of the path for the second
// one, so a name that is still outdated then is not in the path: the path begins at a working
// directory or a descriptor below it, or uses the node's new name.
func (d *dentries) refuse(thread uint32, outdated []*dentry) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	refuse := false
	for _, e := range outdated {
		if !slices.Contains(e.refused, thread) {
			e.refused, refuse = append(e.refused, thread), true
		}
	}
	if refuse {
		return true
	}
	for _, e := range outdated {
		e.refused = slices.DeleteFunc(e.refused, func(t uint32) bool { return t == thread })
		d.dropLocked(e.id, func(other *dentry) bool { return other == e && e.expired() })
	}
	return false
}
