package fsm

import (
	"bytes"
	"fmt"
	"time"

	"pstorage/meta/fsm/fsmpb"
)

// Whom a cluster talks to (Protection.mode). Part of the format.
const (
	ModeOpen   = 0 // anybody
	ModeBoth   = 1 // anybody; metadata servers prove to each other who they are
	ModeClosed = 2 // nodes that prove who they are
)

const (
	// maxCertified machines have certificates, or had and are revoked; below manyLevel only
	// firstMaxCertified. maxTokens are to be used.
	maxCertified      = 16384
	firstMaxCertified = 4096
	maxTokens         = 1024
	// RevokedFor is how long a node is known that was revoked, at least: longer than a certificate
	// is valid (trust.NodeTime). After that it can be forgotten, as only a known node gets another.
	RevokedFor = 100 * 24 * time.Hour

	nodeIDSize   = 16
	tokenIDSize  = 8
	hashSize     = 32
	maxAuthority = 8 << 10
)

// Protection returns what connections are judged by.
func (v *View) Protection() *fsmpb.Protection { return protectionRecord{v.txn}.get() }

// protectionRecord has the certificate authority and the protection mode, in the bucket "cluster".
type protectionRecord struct{ tx *txn }

func (record protectionRecord) get() *fsmpb.Protection {
	p := &fsmpb.Protection{}
	record.tx.getMessage(record.tx.cluster, protectionKey, p)
	return p
}

// put counts the change.
func (record protectionRecord) put(p *fsmpb.Protection) {
	p.Revision++
	record.tx.putMessage(record.tx.cluster, protectionKey, p)
}

// CertifiedNodes returns the machines that have got a certificate, those that were revoked among
// them, by id.
func (v *View) CertifiedNodes() []*fsmpb.CertifiedNode { return certificateTable{v.txn}.list() }

// certificateTable has the machines that were issued certificates, in the bucket "certified".
type certificateTable struct{ tx *txn }

func (nodes certificateTable) list() (out []*fsmpb.CertifiedNode) {
	for _, key := range keysWith(nodes.tx.certified, nil) {
		if n := nodes.get(key); n != nil {
			out = append(out, n)
		}
	}
	return out
}

// CertifiedNode returns the machine with the id, nil if there is none.
func (v *View) CertifiedNode(id []byte) *fsmpb.CertifiedNode { return certificateTable{v.txn}.get(id) }

func (nodes certificateTable) get(id []byte) *fsmpb.CertifiedNode {
	n := &fsmpb.CertifiedNode{}
	if len(id) != nodeIDSize || !nodes.tx.getMessage(nodes.tx.certified, id, n) {
		return nil
	}
	return n
}

// setAuthority notes who signs certificates: the one noted first.
func (record protectionRecord) setAuthority(c *fsmpb.SetAuthority) error {
	if err := checkAuthority(c.Authority); err != nil {
		return err
	}
	if c.Mode > ModeClosed {
		return fmt.Errorf("mode %d: %w", c.Mode, ErrInvalid)
	}
	p := record.get()
	if p.Authority == nil {
		p.Authority, p.Mode = c.Authority, c.Mode
		record.put(p)
	}
	return nil
}

func checkAuthority(a *fsmpb.Authority) error {
	for _, part := range [][]byte{a.GetCertificate(), a.GetSealed()} {
		if len(part) == 0 || len(part) > maxAuthority {
			return fmt.Errorf("invalid certificate authority of %d bytes: %w", len(part), ErrInvalid)
		}
	}
	return nil
}

// set does what the leader has found to be possible.
func (record protectionRecord) set(c *fsmpb.SetProtection) error {
	p := record.get()
	if p.Authority == nil {
		return ErrNoAuthority
	}
	if c.GetMode() > ModeClosed {
		return fmt.Errorf("mode %d: %w", c.GetMode(), ErrInvalid)
	}
	if c.Mode != nil {
		p.Mode = *c.Mode
	}
	if c.Crc != nil {
		p.Crc = *c.Crc
	}
	record.put(p)
	return nil
}

func checkCertifiedNode(n *fsmpb.CertifiedNode) error {
	if len(n.GetId()) != nodeIDSize || n.GetMachine() == "" || n.GetRoles() == "" || max(len(n.GetMachine()), len(n.GetRoles())) > MaxHost {
		return fmt.Errorf("node %x, host %q: %w", n.GetId(), shorten(n.GetMachine()), ErrInvalid)
	}
	return nil
}

// admit notes that a machine gets a certificate, and uses its token. One that is refused leaves the
// token as it was.
func (nodes certificateTable) admit(c *fsmpb.AdmitNode) error {
	n := c.Node
	if err := checkCertifiedNode(n); err != nil {
		return err
	}
	have := nodes.get(n.Id)
	switch {
	case have != nil && have.Revoked != 0:
		return fmt.Errorf("host %q: %w", have.Machine, ErrRevoked)
	case c.Renewal && have == nil:
		return fmt.Errorf("host %q: %w", shorten(n.Machine), ErrUnknownNode)
	case !c.Renewal && have != nil:
		return fmt.Errorf("node %x: %w", n.Id, ErrExists)
	}
	if err := joinTokenTable(nodes).check(c); err != nil {
		return err
	}
	if have == nil && !nodes.makeRoom(c.Now) {
		return fmt.Errorf("the maximum of %d hosts with certificates has been reached: %w", nodes.limit(), ErrInvalid)
	}
	if len(c.Token) > 0 {
		joinTokenTable(nodes).use(c.Token)
	}
	joined := c.Now
	if have != nil {
		joined = have.Joined
	}
	admitted := &fsmpb.CertifiedNode{Id: n.Id, Machine: n.Machine, Roles: n.Roles, Joined: joined, Issued: c.Now, Generation: n.Generation}
	nodes.tx.putMessage(nodes.tx.certified, n.Id, admitted)
	return nil
}

// limit returns the limit that all metadata servers go by.
func (nodes certificateTable) limit() int {
	if nodes.tx.level() < manyLevel {
		return firstMaxCertified
	}
	return maxCertified
}

func isForgettable(n *fsmpb.CertifiedNode, now int64) bool {
	return n.Revoked != 0 && n.Revoked < now-int64(RevokedFor/time.Second)
}

// makeRoom forgets nodes that were revoked so long ago that all their certificates have expired, if
// there are too many.
func (nodes certificateTable) makeRoom(now int64) bool {
	if len(keysWith(nodes.tx.certified, nil)) < nodes.limit() {
		return true
	}
	room := false
	for _, n := range nodes.list() {
		if isForgettable(n, now) {
			nodes.tx.delete(nodes.tx.certified, n.Id)
			room = true
		}
	}
	return room
}

// revoke ends a node's rights, and deletes its unused tokens. It stays known, and is refused
// wherever it shows itself.
func (nodes certificateTable) revoke(c *fsmpb.RevokeNode) error {
	n := nodes.get(c.Id)
	if n == nil {
		return fmt.Errorf("node %x: %w", c.Id, ErrUnknownNode)
	}
	if n.Revoked != 0 {
		return nil
	}
	n.Revoked = max(c.Now, 1)
	nodes.tx.putMessage(nodes.tx.certified, n.Id, n)
	protectionRecord(nodes).put(protectionRecord(nodes).get())
	for _, t := range joinTokenTable(nodes).list() {
		if bytes.Equal(t.Issuer, n.Id) || c.UnattributedTokens && t.Created == 0 {
			nodes.tx.delete(nodes.tx.tokens, t.Id)
		}
	}
	return nil
}

// Owner returns the node that a chunk server belongs to; nil: to none, or to one that was revoked.
func (v *View) Owner(server uint32) *fsmpb.CertifiedNode {
	if n := (certificateTable{v.txn}).get(v.Server(server).GetNode()); n != nil && n.Revoked == 0 {
		return n
	}
	return nil
}

// bindServer gives a chunk server to a node.
func (nodes certificateTable) bindServer(c *fsmpb.BindServer) error {
	s, err := nodes.tx.liveServer(c.Id)
	switch {
	case err != nil:
		return err
	case nodes.get(c.Node) == nil:
		return fmt.Errorf("node %x: %w", c.Node, ErrUnknownNode)
	case !bytes.Equal(s.Node, c.Before):
		return fmt.Errorf("chunk server %d belongs to node %x: %w", c.Id, s.Node, ErrConflict)
	}
	s.Node = c.Node
	nodes.tx.putMessage(nodes.tx.servers, serverKey(c.Id), s)
	return nil
}

func (v *View) checkCertified() error {
	for _, key := range keysWith(v.certified, nil) {
		if n := (certificateTable{v.txn}).get(key); n == nil || !bytes.Equal(n.Id, key) || checkCertifiedNode(n) != nil {
			return fmt.Errorf("invalid record of node %x: %w", key, ErrCorrupt)
		}
	}
	return nil
}
