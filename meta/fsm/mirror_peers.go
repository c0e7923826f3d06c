package fsm

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"net"
	"regexp"
	"strconv"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/mirrorpb"
)

// Limits of pairings. Part of the format.
const (
	MaxPeers         = 16
	MaxPeerAddresses = 16
	// MaxInvitation is the longest lifetime of a pairing token, in seconds.
	MaxInvitation = 7 * 24 * 60 * 60
)

var (
	mirrorName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)
	peerHost   = regexp.MustCompile(`^[A-Za-z0-9._:%-]{1,253}$`)
)

func peerKey(name string) []byte { return []byte("p" + name) }

func checkMirrorName(kind, name string) error {
	if !mirrorName.MatchString(name) {
		return fmt.Errorf("%s name %q: use 1 to 64 letters, digits, dots, hyphens or underscores: %w", kind, shorten(name), ErrInvalid)
	}
	return nil
}

// CheckPeerAddresses checks lists of addresses, which may be empty.
func CheckPeerAddresses(lists ...[]string) error {
	for _, list := range lists {
		if len(list) > MaxPeerAddresses {
			return fmt.Errorf("%d addresses exceed the maximum of %d: %w", len(list), MaxPeerAddresses, ErrInvalid)
		}
		for _, address := range list {
			host, port, _ := net.SplitHostPort(address)
			if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 || !peerHost.MatchString(host) {
				return fmt.Errorf("address %q is not of the form HOST:PORT: %w", shorten(address), ErrInvalid)
			}
		}
	}
	return nil
}

// MirrorPeers returns the paired and invited clusters, by name.
func (v *View) MirrorPeers() []*mirrorpb.Peer { return peerTable{v.txn}.list() }

// MirrorPeer returns the peer with a name, or nil.
func (v *View) MirrorPeer(name string) *mirrorpb.Peer { return peerTable{v.txn}.get(name) }

// peerTable has the peers of mirrors, in the bucket "mirrors".
type peerTable struct{ tx *txn }

func (peers peerTable) list() (all []*mirrorpb.Peer) {
	for _, key := range keysWith(peers.tx.mirrors, peerKey("")) {
		if p := peers.get(string(key[1:])); p != nil {
			all = append(all, p)
		}
	}
	return all
}

func (peers peerTable) get(name string) *mirrorpb.Peer {
	if p := (&mirrorpb.Peer{}); peers.tx.getMessage(peers.tx.mirrors, peerKey(name), p) {
		return p
	}
	return nil
}

func (peers peerTable) pairing(id []byte) *mirrorpb.Peer {
	for _, p := range peers.list() {
		if bytes.Equal(p.Id, id) {
			return p
		}
	}
	return nil
}

func (peers peerTable) change(c *mirrorpb.PeerChange) error {
	switch step := c.Step.(type) {
	case *mirrorpb.PeerChange_Add_:
		return peers.add(step.Add, c.Now)
	case *mirrorpb.PeerChange_Accept_:
		return peers.accept(step.Accept, c.Now)
	case *mirrorpb.PeerChange_Set_:
		return peers.set(step.Set)
	case *mirrorpb.PeerChange_Remove_:
		if p := peers.pairing(step.Remove.GetId()); p != nil {
			peers.tx.delete(peers.tx.mirrors, peerKey(p.Name))
		}
		return nil
	}
	return fmt.Errorf("the change of a peer has no step: %w", ErrInvalid)
}

// add records one side of a new pairing. It replaces an unfinished one of the same name.
func (peers peerTable) add(c *mirrorpb.PeerChange_Add, now int64) error {
	if err := peers.checkNew(c); err != nil {
		return err
	}
	p, old := proto.CloneOf(c.Peer), peers.get(c.Peer.Name)
	switch same := peers.pairing(p.Id); {
	case same != nil && same.Name == p.Name && bytes.Equal(same.SecretHash, p.SecretHash):
		if same.Paired {
			return nil
		}
		p.PrivateKey = same.PrivateKey // the peer may already have pinned it
	case same != nil && len(same.SecretHash) > 0:
		return fmt.Errorf("this cluster issued the token; use it at the other site: %w", ErrInvalid)
	case same != nil:
		return fmt.Errorf("the token was already used for peer %s: %w", same.Name, ErrInvalid)
	case old.GetPaired():
		return fmt.Errorf("peer %s %w", p.Name, ErrExists)
	case old == nil && len(peers.list()) >= MaxPeers:
		return fmt.Errorf("the cluster already has the maximum of %d peers: %w", MaxPeers, ErrInvalid)
	}
	if p.Paired = false; len(p.SecretHash) > 0 {
		p.Expires = now + c.Lifetime
	}
	peers.tx.putMessage(peers.tx.mirrors, peerKey(p.Name), p)
	return nil
}

func (peers peerTable) checkNew(c *mirrorpb.PeerChange_Add) error {
	p := c.GetPeer()
	if err := checkMirrorName("peer", p.GetName()); err != nil {
		return err
	}
	invites := len(p.SecretHash) == sha256.Size && len(p.PublicKey) == 0
	joins := len(p.SecretHash) == 0 && len(p.PublicKey) == ed25519.PublicKeySize && len(p.Addresses) > 0
	switch {
	case len(p.Id) != mirrorpb.IDSize || len(p.Listen) == 0 || !invites && !joins:
		return fmt.Errorf("peer %s is incomplete: %w", p.Name, ErrInvalid)
	case invites && (c.Lifetime < 1 || c.Lifetime > MaxInvitation):
		return fmt.Errorf("the lifetime of a token must be between 1 second and 7 days: %w", ErrInvalid)
	}
	if _, err := splitPath(p.Directory); err != nil {
		return err
	}
	return CheckPeerAddresses(p.Addresses, p.Listen)
}

// accept completes a pairing. Only the holder of the key that redeemed a token can repeat that.
func (peers peerTable) accept(c *mirrorpb.PeerChange_Accept, now int64) error {
	p := peers.pairing(c.GetId())
	switch {
	case p == nil || subtle.ConstantTimeCompare(p.SecretHash, c.SecretHash) != 1:
		return ErrToken
	case len(p.SecretHash) == 0, p.Paired && bytes.Equal(p.PublicKey, c.PublicKey):
	case !p.Invites(now):
		return ErrToken
	case len(c.PublicKey) != ed25519.PublicKeySize || len(c.Addresses) == 0:
		return fmt.Errorf("the peer sent no key or no address: %w", ErrInvalid)
	default:
		if err := CheckPeerAddresses(c.Addresses); err != nil {
			return err
		}
		p.PublicKey, p.Addresses = c.PublicKey, c.Addresses
	}
	p.Paired = true
	peers.tx.putMessage(peers.tx.mirrors, peerKey(p.Name), p)
	return nil
}

func (peers peerTable) set(c *mirrorpb.PeerChange_Set) error {
	p := peers.get(c.GetName())
	if p == nil {
		return fmt.Errorf("%s: %w", shorten(c.GetName()), ErrUnknownPeer)
	}
	if err := CheckPeerAddresses(c.Addresses, c.Listen); err != nil {
		return err
	}
	if len(c.Addresses) > 0 {
		p.Addresses = c.Addresses
	}
	if len(c.Listen) > 0 {
		p.Listen = c.Listen
	}
	peers.tx.putMessage(peers.tx.mirrors, peerKey(p.Name), p)
	return nil
}
