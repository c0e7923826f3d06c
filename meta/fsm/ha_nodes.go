package fsm

import (
	"fmt"
	"slices"

	"pstorage/meta/fsm/fsmpb"
)

// Limits of nodes that take part in high availability.
const (
	maxServingNodes = 256
	maxRoles        = 16
	maxOwn          = 64 // addresses that a host has by itself
	// MaxConnections is how many connections of clients are kept for a node.
	MaxConnections = 4096
)

// ServingNodes returns the nodes that take part in high availability, by identity.
func (v *View) ServingNodes() []*fsmpb.ServingNode { return servingNodeTable{v.txn}.list() }

// ServingNode returns the node with an identity, nil if it does not take part.
func (v *View) ServingNode(id string) *fsmpb.ServingNode { return servingNodeTable{v.txn}.get(id) }

// servingNodeTable has the nodes of the HA cluster, in the bucket "serving".
type servingNodeTable struct{ tx *txn }

func (nodes servingNodeTable) get(id string) *fsmpb.ServingNode {
	n := &fsmpb.ServingNode{}
	if id == "" || !nodes.tx.getMessage(nodes.tx.serving, []byte(id), n) {
		return nil
	}
	return n
}

func (nodes servingNodeTable) list() (out []*fsmpb.ServingNode) {
	for _, key := range keysWith(nodes.tx.serving, nil) {
		if n := nodes.get(string(key)); n != nil {
			out = append(out, n)
		}
	}
	return out
}

// set has a node join, or changes some of its record.
func (nodes servingNodeTable) set(c *fsmpb.SetServingNode) error {
	n := nodes.get(c.Id)
	switch {
	case n == nil && c.Settings == nil:
		return fmt.Errorf("node %s: %w", shorten(c.Id), ErrUnknownNode)
	case n == nil && len(keysWith(nodes.tx.serving, nil)) >= maxServingNodes:
		return fmt.Errorf("the maximum of %d HA nodes has been reached: %w", maxServingNodes, ErrInvalid)
	case n == nil:
		n = &fsmpb.ServingNode{Id: c.Id}
	}
	if c.Settings != nil {
		n.Settings = c.Settings
	}
	if c.Drained != nil {
		n.Drained = *c.Drained
	}
	if c.Attendance != nil {
		n.Attendance = c.Attendance
	}
	if err := checkServingNode(n); err != nil {
		return err
	}
	nodes.tx.putMessage(nodes.tx.serving, []byte(n.Id), n)
	return nil
}

func checkServingNode(n *fsmpb.ServingNode) error {
	s, a := n.GetSettings(), n.GetAttendance()
	bad := !printable(n.GetId()) || !printable(s.GetName()) || len(s.GetRoles()) > maxRoles || len(a.GetAddresses()) > maxOwn ||
		len(a.GetConnections()) > MaxConnections || len(a.GetClient()) != 0 && len(a.GetClient()) != ClientIDSize
	for _, text := range slices.Concat(s.GetRoles(), a.GetAddresses(), a.GetConnections()) {
		bad = bad || !printable(text)
	}
	if bad {
		return fmt.Errorf("node %q must have a name, an ID, and at most %d roles and %d addresses: %w", shorten(s.GetName()), maxRoles, maxOwn, ErrInvalid)
	}
	return nil
}

// remove has a node leave. Its iSCSI targets stay registered there, as without high availability;
// other resources belong to no node then.
func (nodes servingNodeTable) remove(c *fsmpb.RemoveServingNode) error {
	if nodes.get(c.Id) == nil {
		return fmt.Errorf("node %s: %w", shorten(c.Id), ErrUnknownNode)
	}
	nodes.tx.delete(nodes.tx.serving, []byte(c.Id))
	for _, key := range keysWith(nodes.tx.resources, nil) {
		if r := resourceTable(nodes).record(string(key)); r != nil && r.Node == c.Id {
			r.Node = ""
			r.Generation++
			nodes.tx.putMessage(nodes.tx.resources, key, r)
		}
	}
	return nil
}
