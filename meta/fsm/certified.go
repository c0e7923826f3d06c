package fsm

import (
	"bytes"
	"crypto/subtle"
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
func (v *View) Protection() *fsmpb.Protection { return v.protection() }

func (tx *txn) protection() *fsmpb.Protection {
	p := &fsmpb.Protection{}
	tx.getMessage(tx.cluster, protectionKey, p)
	return p
}

// putProtection counts the change.
func (tx *txn) putProtection(p *fsmpb.Protection) {
	p.Revision++
	tx.putMessage(tx.cluster, protectionKey, p)
}

// CertifiedNodes returns the machines that have got a certificate, those that were revoked among
// them, by id.
func (v *View) CertifiedNodes() []*fsmpb.CertifiedNode { return v.certifiedList() }

func (tx *txn) certifiedList() (out []*fsmpb.CertifiedNode) {
	for _, key := range keysWith(tx.certified, nil) {
		if n := tx.certifiedNode(key); n != nil {
			out = append(out, n)
		}
	}
	return out
}

// CertifiedNode returns the machine with the id, nil if there is none.
func (v *View) CertifiedNode(id []byte) *fsmpb.CertifiedNode { return v.certifiedNode(id) }

func (tx *txn) certifiedNode(id []byte) *fsmpb.CertifiedNode {
	n := &fsmpb.CertifiedNode{}
	if len(id) != nodeIDSize || !tx.getMessage(tx.certified, id, n) {
		return nil
	}
	return n
}

// setAuthority notes who signs certificates: the one noted first.
func (tx *txn) setAuthority(c *fsmpb.SetAuthority) error {
	if err := checkAuthority(c.Authority); err != nil {
		return err
	}
	if c.Mode > ModeClosed {
		return fmt.Errorf("mode %d: %w", c.Mode, ErrInvalid)
	}
	p := tx.protection()
	if p.Authority == nil {
		p.Authority, p.Mode = c.Authority, c.Mode
		tx.putProtection(p)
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

// setProtection does what the leader has found to be possible.
func (tx *txn) setProtection(c *fsmpb.SetProtection) error {
	p := tx.protection()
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
	tx.putProtection(p)
	return nil
}

func checkCertifiedNode(n *fsmpb.CertifiedNode) error {
	if len(n.GetId()) != nodeIDSize || n.GetMachine() == "" || n.GetRoles() == "" || max(len(n.GetMachine()), len(n.GetRoles())) > MaxHost {
		return fmt.Errorf("node %x, host %q: %w", n.GetId(), shorten(n.GetMachine()), ErrInvalid)
	}
	return nil
}

// admitNode notes that a machine gets a certificate, and uses its token. One that is refused
// leaves the token as it was.
func (tx *txn) admitNode(c *fsmpb.AdmitNode) error {
	n := c.Node
	if err := checkCertifiedNode(n); err != nil {
		return err
	}
	have := tx.certifiedNode(n.Id)
	switch {
	case have != nil && have.Revoked != 0:
		return fmt.Errorf("host %q: %w", have.Machine, ErrRevoked)
	case c.Renewal && have == nil:
		return fmt.Errorf("host %q: %w", shorten(n.Machine), ErrUnknownNode)
	case !c.Renewal && have != nil:
		return fmt.Errorf("node %x: %w", n.Id, ErrExists)
	}
	if err := tx.checkToken(c); err != nil {
		return err
	}
	if have == nil && !tx.roomForNode(c.Now) {
		return fmt.Errorf("the maximum of %d hosts with certificates has been reached: %w", tx.certifiedLimit(), ErrInvalid)
	}
	if len(c.Token) > 0 {
		tx.useToken(c.Token)
	}
	joined := c.Now
	if have != nil {
		joined = have.Joined
	}
	tx.putMessage(tx.certified, n.Id, &fsmpb.CertifiedNode{Id: n.Id, Machine: n.Machine, Roles: n.Roles, Joined: joined, Issued: c.Now, Generation: n.Generation})
	return nil
}

// certifiedLimit returns the limit that all metadata servers go by.
func (tx *txn) certifiedLimit() int {
	if tx.level() < manyLevel {
		return firstMaxCertified
	}
	return maxCertified
}

func (tx *txn) checkToken(c *fsmpb.AdmitNode) error {
	if len(c.Token) == 0 {
		return nil
	}
	t := tx.token(c.Token)
	if t == nil || subtle.ConstantTimeCompare(t.Hash, c.TokenHash) != 1 || t.Expires <= c.Now || t.Roles != c.Node.Roles {
		return ErrToken
	}
	return nil
}

// roomForNode forgets nodes that were revoked so long ago that all their certificates have expired,
// if there are too many.
func (tx *txn) roomForNode(now int64) bool {
	if len(keysWith(tx.certified, nil)) < tx.certifiedLimit() {
		return true
	}
	room := false
	for _, n := range tx.certifiedList() {
		if n.Revoked != 0 && n.Revoked < now-int64(RevokedFor/time.Second) {
			tx.delete(tx.certified, n.Id)
			room = true
		}
	}
	return room
}

// revokeNode ends a node's rights, and deletes its unused tokens. It stays known, and is refused
// wherever it shows itself.
func (tx *txn) revokeNode(c *fsmpb.RevokeNode) error {
	n := tx.certifiedNode(c.Id)
	if n == nil {
		return fmt.Errorf("node %x: %w", c.Id, ErrUnknownNode)
	}
	if n.Revoked != 0 {
		return nil
	}
	n.Revoked = max(c.Now, 1)
	tx.putMessage(tx.certified, n.Id, n)
	tx.putProtection(tx.protection())
	for _, t := range tx.tokenList() {
		if bytes.Equal(t.Issuer, n.Id) || c.UnattributedTokens && t.Created == 0 {
			tx.delete(tx.tokens, t.Id)
		}
	}
	return nil
}

// Owner returns the node that a chunk server belongs to; nil: to none, or to one that was revoked.
func (v *View) Owner(server uint32) *fsmpb.CertifiedNode {
	if n := v.certifiedNode(v.Server(server).GetNode()); n != nil && n.Revoked == 0 {
		return n
	}
	return nil
}

// bindServer gives a chunk server to a node.
func (tx *txn) bindServer(c *fsmpb.BindServer) error {
	s, err := tx.liveServer(c.Id)
	switch {
	case err != nil:
		return err
	case tx.certifiedNode(c.Node) == nil:
		return fmt.Errorf("node %x: %w", c.Node, ErrUnknownNode)
	case !bytes.Equal(s.Node, c.Before):
		return fmt.Errorf("chunk server %d belongs to node %x: %w", c.Id, s.Node, ErrConflict)
	}
	s.Node = c.Node
	tx.putMessage(tx.servers, serverKey(c.Id), s)
	return nil
}

func (v *View) checkCertified() error {
	for _, key := range keysWith(v.certified, nil) {
		if n := v.certifiedNode(key); n == nil || !bytes.Equal(n.Id, key) || checkCertifiedNode(n) != nil {
			return fmt.Errorf("invalid record of node %x: %w", key, ErrCorrupt)
		}
	}
	return nil
}
