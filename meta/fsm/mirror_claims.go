package fsm

import (
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	"pstorage/internal/claim"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/mirrorpb"
)

// A forced promotion is a rollback for the clients of the old primary, whose claims are at that
// site. Each commit therefore carries the primary's writers, and the promotion gives them stale
// claims here.

// maxWritersSize limits the encoded writers of a point. It holds over 10,000 usual ones.
const maxWritersSize = 1 << 20

// Writers returns the clients that have written to the volumes of a primary's first unsent point,
// and may reconnect from another host.
func (c Claims) Writers(m *mirrorpb.Mirror) *mirrorpb.Writers {
	out, size := &mirrorpb.Writers{}, 0
	if m.Role != mirrorpb.Role_PRIMARY || len(m.Unsent) == 0 {
		return out
	}
	mirrored := entryPaths(c.v.tree(m, m.Unsent[0].Id))
	for _, one := range c.All() {
		isPort := claim.Initiator(one.Client) != one.Client // it may only have read
		if !mirrored[one.Path] || isPort || strings.HasPrefix(one.Client, claim.LocalPrefix) {
			continue
		}
		w := &mirrorpb.Writers_Writer{Name: one.Name, Client: one.Client}
		if size += proto.Size(&mirrorpb.Writers{List: []*mirrorpb.Writers_Writer{w}}); size > maxWritersSize {
			break
		}
		out.List = append(out.List, w)
	}
	return out
}

func entryPaths(t *mirrorpb.Tree) map[string]bool {
	paths := map[string]bool{}
	for _, e := range t.GetEntries() {
		paths[e.Path] = true
	}
	return paths
}

func checkWriters(writers *mirrorpb.Writers) error {
	if n := proto.Size(writers); n > maxWritersSize {
		return fmt.Errorf("the writers of the mirror take %d bytes, and the maximum is %d: %w", n, maxWritersSize, ErrInvalid)
	}
	for _, w := range writers.GetList() {
		if w.Name == "" || !printable(w.Client) {
			return fmt.Errorf("writer %q: %w", shorten(w.Client), ErrInvalid)
		}
	}
	return nil
}

// blockWriters gives the writers of the base stale claims. That includes names which this site
// lacks, because the administrator may yet create their exports. It excludes names of volumes
// outside the mirror, over which the peer has no authority.
func (s *mirrorStep) blockWriters() {
	t := s.tree(s.m, s.m.Base.GetId())
	mirrored, claims := entryPaths(t), ClaimsOf(&View{txn: s.txn})
	for _, w := range t.GetWriters().GetList() {
		if path, _ := claims.resolve(claim.ParseName(w.Name)); path == "" || mirrored[path] {
			clientClaimTable{s.txn}.put(&fsmpb.NbdBinding{Export: w.Name, Client: w.Client}, &fsmpb.NbdBinding{Volume: claim.Unknown, Owner: s.m.Revision})
		}
	}
}

// markTakenOver records whether a promotion may have dropped writes. Front ends then refuse
// continued iSCSI sessions, including those that began after the last commit.
func (s *mirrorStep) markTakenOver(forced bool) {
	if s.level() < ClaimLevel {
		return
	}
	for _, e := range s.mirrorEntries(s.m) {
		if n := s.node(e.ID); n.TakenOver != forced {
			n.TakenOver = forced
			s.putNode(e.ID, n)
		}
	}
}
