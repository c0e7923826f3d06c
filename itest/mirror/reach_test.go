package mirror

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"

	"pstorage/backup/mirror"
)

func TestAHostFindsOutThatItCannotReachThePeerWithoutFailingTheMirror(t *testing.T) {
	t.Parallel()
	east, _ := pairedSites(t)
	id := east.createMirror("m", mib, "v")
	for name, dial := range map[string]func(context.Context, string) (net.Conn, error){
		"rejected": func(context.Context, string) (net.Conn, error) { return nil, errors.New("connection refused") },
		"dropped":  func(ctx context.Context, _ string) (net.Conn, error) { <-ctx.Done(); return nil, ctx.Err() },
	} {
		firewalled := east.admin.MirrorSite()
		if firewalled.Dial = dial; firewalled.Reach(t.Context(), id) == nil || east.record(id).Error != "" {
			t.Errorf("%s: the peer counts as reachable, or the mirror has the error %q", name, east.record(id).Error)
		}
	}
}

// The peer begins to listen a moment after the pairing.
func TestAListedHostWaitsForItsPeer(t *testing.T) {
	t.Parallel()
	east, west := newSite(t, "east"), newSite(t, "west")
	east.other, west.other = west, east
	pairing := mirror.Pairing{Name: "east", Addresses: anyAddress.Addresses, Listen: []string{"127.0.0.1:1"}, Directory: "/"}
	west.must(west.Join(t.Context(), pairing, east.invite("west")))
	east.restart()
	id, listed := west.createMirror("m", mib, "v"), west.admin.MirrorSite()
	var dials atomic.Int64
	listed.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		if dials.Add(1) <= 4 {
			return nil, errors.New("connection refused")
		}
		return west.dial(ctx, address)
	}
	west.must(listed.Reach(t.Context(), id))
}
