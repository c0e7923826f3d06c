// Package mirrorpb has the records and messages of mirrors, and the facts that follow from them.
// See docs/internals/mirror.md.
package mirrorpb

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"slices"

	"github.com/google/uuid"
)

const (
	// IDSize is the size of the ID of a pairing, a mirror or a point.
	IDSize = 16
	// JobKind names the background jobs of mirrors. Their specification is the mirror's ID.
	JobKind = "mirror"
	// RemovedError is the last error that a site reports to its peer when it removes a mirror.
	RemovedError = "the mirror was removed there"
)

// PeerError returns the text of Mirror.Error for an error that the peer has reported.
func PeerError(peer, text string) string { return peer + " reports: " + text }

// The values of Status.State.
const (
	StateInitializing = "initializing"
	StateOK           = "ok"
	StateSyncing      = "syncing"
	StateLagging      = "lagging"
	StateFailed       = "failed"
	StateDemoted      = "demoted"
	StatePromoting    = "promoting"
	StateTwoPrimaries = "two-primaries"
	StateSplitBrain   = "split-brain"
)

// SnapshotID returns the ID of a point's snapshot of one volume. It is the same at both sites,
// except that a primary with trees takes its snapshots with random IDs.
func (m *Mirror) SnapshotID(point []byte, volume int) []byte {
	id := uuid.NewHash(sha256.New(), uuid.Nil, binary.AppendUvarint(slices.Concat(m.Id, point), uint64(volume)), 8)
	return id[:]
}

// SnapshotName returns the name of a point's snapshots.
func SnapshotName(point []byte) string {
	return "mirror-" + hex.EncodeToString(point[:min(len(point), 6)])
}

// Points returns the complete points of this site, oldest first.
func (m *Mirror) Points() []*Point {
	if m.Base == nil {
		return m.Unsent
	}
	return append([]*Point{m.Base}, m.Unsent...)
}

// Point returns the complete point with an ID, or nil.
func (m *Mirror) Point(id []byte) *Point {
	for _, p := range m.Points() {
		if bytes.Equal(p.Id, id) {
			return p
		}
	}
	return nil
}

// Summary describes this site to its peer.
func (m *Mirror) Summary() *Summary {
	s := &Summary{Role: m.Role, Term: m.Term, Consent: m.Consent}
	current := m.Role != Role_PRIMARY
	for _, p := range slices.Backward(m.Points()) {
		s.Points = append(s.Points, p.Id)
		if current {
			s.Current = append(s.Current, p.Id)
			s.Comparing = p != m.Base && p.Difference == Point_UNKNOWN
			current = p.Difference == Point_UNCHANGED
		}
	}
	return s
}

// Has reports whether the site has a complete point.
func (s *Summary) Has(point []byte) bool { return contains(s.GetPoints(), point) }

// Equals reports whether the site's volumes are known to equal a point.
func (s *Summary) Equals(point []byte) bool { return contains(s.GetCurrent(), point) }

// Covers reports whether the site has everything that was written at the other one.
func (s *Summary) Covers(other *Summary) bool {
	return len(other.GetPoints()) == 0 && other.GetRole() != Role_PRIMARY || slices.ContainsFunc(other.GetCurrent(), s.Has)
}

func contains(ids [][]byte, id []byte) bool {
	return slices.ContainsFunc(ids, func(other []byte) bool { return bytes.Equal(other, id) })
}

// NeedsPoint reports whether a primary should take a new point. A base from the future means that
// the clock was set back.
func (m *Mirror) NeedsPoint(now int64) bool {
	if m.Role != Role_PRIMARY || len(m.Unsent) > 0 {
		return false
	}
	age := now - m.Base.GetTaken()
	return m.Base.GetRevision() <= m.Requested || age < 0 || age >= m.Settings.GetInterval()
}

// Lag returns the age of the base in seconds, or that of the mirror if it has no base yet.
func (m *Mirror) Lag(now int64) int64 {
	switch {
	case m.Base == nil:
		return max(0, now-m.Created)
	case m.Role == Role_DEMOTED && len(m.Unsent) == 0:
		return 0
	}
	return max(0, now-m.Base.Taken)
}

// Invites reports whether the peer's token can still be used.
func (p *Peer) Invites(now int64) bool { return !p.Paired && len(p.SecretHash) > 0 && now < p.Expires }
