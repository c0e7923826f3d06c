package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"pstorage/meta/fsm/fsmpb"
)

const (
	// MaxMembers is the most metadata servers.
	MaxMembers = 16
	// maxNonce bounds the random id of a request to join.
	maxNonce = 64
)

// MemberNumber returns the number in a metadata server's Raft id, 0 if there is none.
func MemberNumber(id string) uint64 {
	n, err := strconv.ParseUint(id, 10, 64)
	if err != nil || strconv.FormatUint(n, 10) != id {
		return 0
	}
	return n
}

func memberKey(n uint64) []byte { return []byte(strconv.FormatUint(n, 10)) }

// MetadataServers returns the metadata servers, by number.
func (v *View) MetadataServers() []*fsmpb.Member { return v.memberList() }

func (tx *txn) memberList() (out []*fsmpb.Member) {
	_ = tx.members.ForEach(func(k, _ []byte) error {
		m := &fsmpb.Member{}
		if tx.getMessage(tx.members, k, m) {
			out = append(out, m)
		}
		return nil
	})
	slices.SortFunc(out, func(a, b *fsmpb.Member) int { return int(int64(MemberNumber(a.Id)) - int64(MemberNumber(b.Id))) })
	return out
}

// Member returns a metadata server. ErrRemoved: it was removed; ErrUnknownMember: the number was
// never given.
func (v *View) Member(n uint64) (*fsmpb.Member, error) { return v.member(n) }

func (tx *txn) member(n uint64) (*fsmpb.Member, error) {
	m := &fsmpb.Member{}
	switch {
	case tx.getMessage(tx.members, memberKey(n), m):
		return m, nil
	case n != 0 && n <= number(tx.cluster.Get(lastMemberKey)):
		return nil, fmt.Errorf("metadata server %d: %w", n, ErrRemoved)
	}
	return nil, fmt.Errorf("metadata server %d: %w", n, ErrUnknownMember)
}

// Password returns the record that a cluster's password is checked with; nil if the cluster has
// none.
func (v *View) Password() *fsmpb.Init {
	p := &fsmpb.Init{}
	if !v.getMessage(v.cluster, passwordKey, p) || len(p.PasswordHash) == 0 {
		return nil
	}
	return p
}

// Recoveries counts how often the cluster was recovered from one metadata server after a majority
// was lost.
func (v *View) Recoveries() uint64 { return number(v.cluster.Get(recoveredKey)) }

// setMember notes the address of a metadata server. The cluster's first server becomes a member by
// this; a removed one does not.
func (tx *txn) setMember(c *fsmpb.SetMember) error {
	n := MemberNumber(c.Id)
	if n == 0 || max(len(c.Address), len(c.ClientAddress), len(c.Version)) > MaxHost {
		return fmt.Errorf("metadata server %q: %w", shorten(c.Id), ErrInvalid)
	}
	have, err := tx.member(n)
	if errors.Is(err, ErrRemoved) {
		return err
	}
	if n > number(tx.cluster.Get(lastMemberKey)) {
		tx.put(tx.cluster, lastMemberKey, nodeKey(n))
	}
	tx.putMessage(tx.members, memberKey(n),
		&fsmpb.Member{Id: c.Id, Address: c.Address, ClientAddress: c.ClientAddress, Version: c.Version, Nonce: have.GetNonce(), Level: c.Level, Node: have.GetNode(),
			Host: have.GetHost(), HostName: have.GetHostName()})
	return nil
}

// bindMember notes on which machine a metadata server runs.
func (tx *txn) bindMember(c *fsmpb.BindMember) error {
	m, err := tx.member(c.Id)
	if err != nil {
		return err
	}
	if (certificateTable{tx}).get(c.Node) == nil {
		return fmt.Errorf("node %x: %w", c.Node, ErrUnknownNode)
	}
	m.Node = c.Node
	tx.putMessage(tx.members, memberKey(c.Id), m)
	return nil
}

// joinMember gives a new metadata server its number. Numbers are never reused, and no two servers
// have the same address.
func (tx *txn) joinMember(c *fsmpb.JoinMember) (*fsmpb.Member, error) {
	if c.Address == "" || max(len(c.Address), len(c.ClientAddress), len(c.Version)) > MaxHost || len(c.Nonce) == 0 || len(c.Nonce) > maxNonce {
		return nil, fmt.Errorf("metadata server at %q: %w", shorten(c.Address), ErrInvalid)
	}
	if have := tx.level(); max(FirstLevel, c.Level) < have {
		return nil, fmt.Errorf("the metadata server at %q supports level %d, but the cluster is at level %d: %w", shorten(c.Address), c.Level, have, ErrNewer)
	}
	all := tx.memberList()
	for _, m := range all {
		switch n := MemberNumber(m.Id); {
		case bytes.Equal(m.Nonce, c.Nonce):
			return m, nil
		case m.Address == c.Address && n != c.Replaces:
			return nil, fmt.Errorf("metadata server %d already uses the address %s: %w", n, m.Address, ErrExists)
		}
	}
	if len(all) >= MaxMembers {
		return nil, fmt.Errorf("the maximum of %d metadata servers has been reached: %w", MaxMembers, ErrInvalid)
	}
	if c.Replaces != 0 {
		tx.delete(tx.members, memberKey(c.Replaces))
	}
	n := number(tx.cluster.Get(lastMemberKey))
	for _, m := range all { // the first member may have been entered before numbers were counted
		n = max(n, MemberNumber(m.Id))
	}
	n++
	tx.put(tx.cluster, lastMemberKey, nodeKey(n))
	m := &fsmpb.Member{Id: string(memberKey(n)), Address: c.Address, ClientAddress: c.ClientAddress, Version: c.Version, Nonce: c.Nonce, Level: c.Level}
	tx.putMessage(tx.members, memberKey(n), m)
	return m, nil
}

func (tx *txn) removeMember(c *fsmpb.RemoveMember) error {
	if _, err := tx.member(c.Id); err != nil {
		return err
	}
	if len(tx.memberList()) == 1 {
		return fmt.Errorf("metadata server %d: %w", c.Id, ErrLastMember)
	}
	tx.delete(tx.members, memberKey(c.Id))
	return nil
}

// recovered removes all metadata servers but one. That one reports again, when it leads, whether it
// has the key that the secrets of accounts are sealed with.
func (tx *txn) recovered(c *fsmpb.Recovered) error {
	if _, err := tx.member(c.Id); err != nil {
		return err
	}
	for _, m := range tx.memberList() {
		if n := MemberNumber(m.Id); n != c.Id {
			tx.delete(tx.members, memberKey(n))
		}
	}
	tx.delete(tx.cluster, keyKey)
	tx.count(recoveredKey)
	tx.skipNumbers(c.Skip)
	LostChunks{tx}.recovered()
	if tx.level() >= ReviewLevel { // below it, the leader begins the review after the upgrade
		Review{tx}.begin()
	}
	return nil
}
