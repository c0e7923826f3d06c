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
func (v *View) ServingNodes() []*fsmpb.ServingNode { return v.servingList() }

// ServingNode returns the node with an identity, nil if it does not take part.
func (v *View) ServingNode(id string) *fsmpb.ServingNode { return v.servingNode(id) }

func (tx *txn) servingNode(id string) *fsmpb.ServingNode {
	n := &fsmpb.ServingNode{}
	if id == "" || !tx.getMessage(tx.serving, []byte(id), n) {
		return nil
	}
	return n
}

func (tx *txn) servingList() (out []*fsmpb.ServingNode) {
	for _, key := range keysWith(tx.serving, nil) {
		if n := tx.servingNode(string(key)); n != nil {
			out = append(out, n)
		}
	}
	return out
}

// setServingNode has a node join, or changes some of its record.
func (tx *txn) setServingNode(c *fsmpb.SetServingNode) error {
	n := tx.servingNode(c.Id)
	switch {
	case n == nil && c.Settings == nil:
		return fmt.Errorf("node %s: %w", shorten(c.Id), ErrUnknownNode)
	case n == nil && len(keysWith(tx.serving, nil)) >= maxServingNodes:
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
	tx.putMessage(tx.serving, []byte(n.Id), n)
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

// removeServingNode has a node leave. Its iSCSI targets stay registered there, as without high
// availability; other resources belong to no node then.
func (tx *txn) removeServingNode(c *fsmpb.RemoveServingNode) error {
	if tx.servingNode(c.Id) == nil {
		return fmt.Errorf("node %s: %w", shorten(c.Id), ErrUnknownNode)
	}
	tx.delete(tx.serving, []byte(c.Id))
	for _, key := range keysWith(tx.resources, nil) {
		if r := tx.resourceRecord(string(key)); r != nil && r.Node == c.Id {
			r.Node = ""
			r.Generation++
			tx.putMessage(tx.resources, key, r)
		}
	}
	return nil
}
