package leader_test

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

// Who uses volumes, and how fast, is shown as long as the clients report it. One that measures
// nothing is shown too.
func TestClientsAreShownWithWhatTheyDo(t *testing.T) {
	play(t, 0, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server) {
		c.Create("/g", 3, 2)
		v, w := c.Client('a', 1).Open("/f"), c.Client('b', 1).Open("/g")
		busy := &metapb.IO{Reads: 10, ReadBytes: 40960, LatencyUs: 700, LatencyMaxUs: 9000}
		renew := func(v *metatest.Volume, all, one *metapb.IO) {
			t.Helper()
			if _, err := c.Leader().Renew(t.Context(), &metapb.RenewRequest{Client: v.ID, Io: all,
				Held: []*metapb.Held{{File: v.File, Epoch: v.Epoch, Io: one}}}); err != nil {
				t.Fatal(err)
			}
		}
		status := func() *metapb.StatusReply {
			t.Helper()
			s, err := c.Leader().Status(t.Context(), &metapb.StatusRequest{Clients: true})
			if err != nil {
				t.Fatal(err)
			}
			return s
		}
		renew(v, busy, busy)
		renew(w, nil, nil)
		s := status()
		if s.Clients != 2 || len(s.InUse) != 2 || !proto.Equal(s.Io, busy) {
			t.Fatalf("%d clients: %v, together %v", s.Clients, s.InUse, s.Io)
		}
		if a := s.InUse[0]; a.Leases != 1 || !proto.Equal(a.Io, busy) || a.Volumes[0].Path != "/f" || !proto.Equal(a.Volumes[0].Io, busy) {
			t.Errorf("%v", a)
		}
		if b := s.InUse[1]; b.Leases != 1 || b.Io != nil || b.Volumes[0].Path != "/g" || b.Volumes[0].Io != nil {
			t.Errorf("of a client that measures nothing: %v", b)
		}
		if f, err := c.Leader().Lookup(t.Context(), &metapb.LookupRequest{Path: "/f"}); err != nil || !proto.Equal(f.Io, busy) {
			t.Errorf("%v, %v", f.GetIo(), err)
		}
		leave(t, c, v)
		if s = status(); s.Clients != 1 || len(s.InUse) != 2 || s.InUse[0].Leases+s.InUse[1].Leases != 1 {
			t.Errorf("a client that reads without a lease: %v", s.InUse)
		}
		time.Sleep(leader.LeaseTime + time.Second)
		if s = status(); len(s.InUse) != 0 || s.Io != nil {
			t.Errorf("nobody has reported for long: %v, %v", s.InUse, s.Io)
		}
	})
}
