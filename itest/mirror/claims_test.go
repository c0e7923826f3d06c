package mirror

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pstorage/admin"
	"pstorage/internal/claim"
	"pstorage/meta/metapb"
)

// claim stores a claim as a front end does.
func (s *site) claim(name, client string) {
	s.t.Helper()
	conn, err := s.admin.Conn()
	s.must(err)
	_, err = conn.Meta.BindNbdClient(s.t.Context(), &metapb.NbdBinding{Export: name, Client: client, Volume: "earlier data", Owner: 1})
	s.must(err)
}

func (s *site) wantClaims(want ...string) {
	s.t.Helper()
	all, err := s.admin.Claims(s.t.Context(), "")
	s.must(err)
	var got []string
	for _, c := range all {
		got = append(got, fmt.Sprint(c.Name, " ", c.Client, " ", c.State))
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		s.t.Errorf("%s has the claims %q, want %q", s.name, got, want)
	}
}

// sitesWithWriters has mirrored db, which has a writer of each protocol, and two other clients.
func sitesWithWriters(t *testing.T) (east, west *site, id []byte) {
	east, west = pairedSites(t)
	east.createMirror("other", mib, "logs")
	id = east.createMirror("m", mib, "db")
	east.claim("logs", "10.0.0.6")
	east.claim("db", "10.0.0.7")
	east.claim("db", claim.LocalPrefix+"boot")
	east.claim(claim.Automatic("db"), "iqn.2026-01.example:writer")
	east.claim(claim.Automatic("db"), "iqn.2026-01.example:reader"+claim.PortSeparator+"00023d000001")
	east.must(east.sync(id))
	return east, west, id
}

func (s *site) forcePromotion(clearing bool) {
	s.t.Helper()
	plan, err := s.admin.PlanMirror(s.t.Context(), "m")
	s.must(err)
	_, err = s.admin.ForcePromoteMirror(admin.ClearingClaims(s.t.Context(), clearing), plan)
	s.must(err)
}

func TestAForcedPromotionBlocksTheWritersOfTheOldPrimary(t *testing.T) {
	t.Parallel()
	_, west, _ := sitesWithWriters(t)
	west.wantClaims()
	west.claim("gone", "10.0.0.7")
	west.forcePromotion(false)
	west.wantClaims("db 10.0.0.7 stale", "db iqn.2026-01.example:writer stale", "gone 10.0.0.7 stale")
	west.forcePromotion(true)
	west.wantClaims("gone 10.0.0.7 stale")
}

func TestAWriterThatEndedBeforeTheLastSynchronizationIsNotBlocked(t *testing.T) {
	t.Parallel()
	east, west, id := sitesWithWriters(t)
	_, err := east.admin.ClearClaims(t.Context(), "db", "10.0.0.7")
	east.must(err)
	east.must(east.sync(id))
	west.forcePromotion(false)
	west.wantClaims("db iqn.2026-01.example:writer stale")
}

func TestAPlannedFailoverBlocksNoWriter(t *testing.T) {
	t.Parallel()
	east, west, id := sitesWithWriters(t)
	_, err := east.admin.DemoteMirror(t.Context(), "m", admin.MirrorWait{NoWait: true})
	east.must(err)
	east.must(east.Replicate(t.Context(), id, func(int64, int64) {}))
	west.must(west.Promote(t.Context(), id, false))
	west.wantClaims()
}

func TestAFailbackCanClearTheClaimsFromBeforeTheDisaster(t *testing.T) {
	t.Parallel()
	east, west, id := sitesWithWriters(t)
	west.forcePromotion(true)
	east.write("db", 0, []byte(strings.Repeat("lost", kib)))
	for _, s := range []*site{east, west} {
		_, err := s.admin.DemoteMirror(t.Context(), "m", admin.MirrorWait{NoWait: true})
		s.must(err)
		s.must(s.Replicate(t.Context(), id, func(int64, int64) {}))
		if s == east {
			east.must(east.Resync(t.Context(), id))
			west.must(west.sync(id))
		}
	}
	east.must(east.Promote(t.Context(), id, false)) // only the site knows how to reach its peer
	_, err := east.admin.PromoteMirror(admin.ClearingClaims(t.Context(), true), "m")
	east.must(err)
	east.wantClaims("logs 10.0.0.6 stale")
}
