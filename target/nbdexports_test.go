package target

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/blockstore/block"
	"pstorage/meta/metapb"
	"pstorage/target/nbd"
)

// chosen is a cluster with registered exports.
type chosen struct {
	*cluster
	exports []*metapb.Export
	disks   []string // masked
	mute    error
}

func (c *chosen) ListExports(_ context.Context, in *metapb.ListExportsRequest, _ ...grpc.CallOption) (*metapb.ListExportsReply, error) {
	if c.mute != nil {
		return nil, c.mute
	}
	reply := &metapb.ListExportsReply{Exports: c.exports}
	if in.MaskedDisks {
		reply.MaskedDisks = c.disks
	}
	return reply, nil
}

func newChosen(exports ...*metapb.Export) (*chosen, *NBDExports) {
	c := &chosen{cluster: newCluster("/a", "/b", "/d/", "/d/e", "/z@s"), exports: exports}
	v, _ := withSnapshots(c.cluster)
	v.meta = c
	return c, &NBDExports{Volumes: v, Host: "id-1", HostName: "one", HostID: "3f2a"}
}

// from returns the context of a call for a client.
func from(address, certificate string) context.Context {
	c := nbd.Client{Certificate: certificate}
	if address != "" {
		c.Address = netip.MustParseAddr(address)
	}
	return nbd.WithClient(context.Background(), c)
}

func (x *NBDExports) names(t *testing.T, ctx context.Context) string {
	t.Helper()
	all, err := x.List(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(names(all), " ")
}

// opens reports whether the client gets the export, and with which rights. All ways to ask for the
// export must agree.
func (x *NBDExports) opens(t *testing.T, ctx context.Context, name string) (volume bool, readOnly bool) {
	t.Helper()
	info, err := x.Lookup(ctx, name)
	d, opened, openErr := x.Open(ctx, name)
	if openErr == nil {
		_ = d.Close()
	}
	if (err == nil) != (openErr == nil) || err != nil && (!errors.Is(err, block.ErrNotFound) ||
		!errors.Is(openErr, block.ErrNotFound)) || info != opened || err == nil && info.Name != name {
		t.Errorf("%s: %+v, %v; opened: %+v, %v", name, info, err, opened, openErr)
	}
	return err == nil, info.ReadOnly
}

func TestWithoutExportsOnRecordEverythingIsServed(t *testing.T) {
	_, x := newChosen()
	local := from("", "")
	if got := x.names(t, local); got != "a b d/e z@s" {
		t.Error(got)
	}
	for name, want := range map[string]bool{"a": true, "d/e": true, "a@s": true, "z@s": true, "none": false, "a@none": false, "d": false} {
		if opened, _ := x.opens(t, local, name); opened != want {
			t.Errorf("%s: %v", name, opened)
		}
	}
	if x.Only = true; x.names(t, local) != "" {
		t.Error("served: ", x.names(t, local))
	}
	if opened, _ := x.opens(t, local, "a"); opened {
		t.Error("a is served although it is not exported")
	}
}

func TestExportsAreServedAsTheyAreOnRecord(t *testing.T) {
	_, x := newChosen(&metapb.Export{Name: "a", Path: "/a", ReadOnly: true}, &metapb.Export{Name: "other", Path: "/d/e"},
		&metapb.Export{Name: "frozen", Path: "/b", Snapshot: "s"},
		&metapb.Export{Name: "lost", Path: "/gone"})
	local := from("", "")
	if got := x.names(t, local); got != "a b frozen other z@s" {
		t.Error(got)
	}
	type served struct{ matchesClient, readOnly bool }
	for name, want := range map[string]served{"a": {true, true}, "a@s": {true, true}, "other": {true, false},
		"other@s": {true, true}, "frozen": {true, true}, "b": {true, false},
		"b@s": {true, true}, "d/e": {}, "d/e@s": {}, "d/e@" + testUUID: {}, "lost": {}, "frozen@s": {}, "other@none": {}, "./d/e": {}, "d//e@s": {}} {
		if opened, ro := x.opens(t, local, name); (served{opened, ro}) != want {
			t.Errorf("%s: served %v, read-only %v, want %v", name, opened, ro, want)
		}
	}
	if x.Only = true; x.names(t, local) != "a frozen other" {
		t.Error("served: ", x.names(t, local))
	}
	if opened, _ := x.opens(t, local, "b"); opened {
		t.Error("b is served although only a snapshot of it is exported")
	}
}

func TestExportsAreForWhomTheyAreMade(t *testing.T) {
	contexts := map[string]context.Context{"socket": from("", ""), "10.0.0.5": from("10.0.0.5", ""),
		"10.0.1.5": from("10.0.1.5", ""), "fe80::1": from("fe80::1%eth0", ""),
		"guest": from("192.0.2.1", "guest"), "nobody": context.Background()}
	for who, want := range map[string]string{
		"": "10.0.0.5 10.0.1.5 fe80::1 guest nobody socket", "unix": "socket", "10.0.0.5": "10.0.0.5", "::ffff:10.0.0.5": "10.0.0.5", "10.0.0.0/24": "10.0.0.5",
		"10.0.0.7/8": "10.0.0.5 10.0.1.5", "fe80::/64": "fe80::1", "fe80::1": "fe80::1", "cert:guest": "guest", "cert:": "", "cert:other": "", "guest": "",
		"10.0.1.5,unix": "10.0.1.5 socket",
	} {
		e := &metapb.Export{Name: "a", Path: "/a"}
		if who != "" {
			e.Clients = strings.Split(who, ",")
		}
		_, x := newChosen(e)
		var got []string
		for client, ctx := range contexts {
			opened, _ := x.opens(t, ctx, "a")
			if snapshot, _ := x.opens(t, ctx, "a@s"); snapshot != opened || slices.Contains(strings.Fields(x.names(t, ctx)), "a") != opened {
				t.Errorf("%s: %s gets the volume: %v, its snapshot: %v, listed: %s", who, client, opened, snapshot, x.names(t, ctx))
			}
			if opened {
				got = append(got, client)
			}
		}
		slices.Sort(got)
		if strings.Join(got, " ") != want {
			t.Errorf("%q: for %q, want %q", who, got, want)
		}
	}
}

func TestExportsAreServedOnTheirHosts(t *testing.T) {
	for hosts, want := range map[string]bool{"": true, "one": true, "two,id-1": true, "3f2a": true, "two": false, "id-2": false} {
		e := &metapb.Export{Name: "a", Path: "/a"}
		if hosts != "" {
			e.Hosts = strings.Split(hosts, ",")
		}
		_, x := newChosen(e)
		if opened, _ := x.opens(t, from("", ""), "a"); opened != want {
			t.Errorf("on %q: %v", hosts, opened)
		}
	}
}

// While the metadata servers do not answer, no export can be opened.
func TestNothingIsOpenedUnlessItIsKnownToBeExported(t *testing.T) {
	c, x := newChosen()
	c.mute = status.Error(codes.Unavailable, "no leader")
	local := from("", "")
	_, listErr := x.List(local)
	_, lookupErr := x.Lookup(local, "a")
	_, _, openErr := x.Open(local, "a")
	_, olderErr := x.Older(local, "a@s")
	_, sinceErr := x.Since(local, block.VolumeInfo{Name: "a@s"}, [16]byte{1})
	for i, err := range []error{listErr, lookupErr, openErr, olderErr, sinceErr} {
		if !errors.Is(err, ErrNotNow) {
			t.Errorf("call %d: %v", i, err)
		}
	}
}

// An NBD client learns the size only once.
func TestAnExportHasTheSizeOfNowThoughItWasOpenBefore(t *testing.T) {
	c, x := newChosen()
	for range 2 {
		d, _, err := x.Open(t.Context(), "a")
		if err != nil {
			t.Fatal(err)
		}
		defer d.Close()
		if info, err := x.Lookup(t.Context(), "a"); err != nil || d.Size() != info.Size {
			t.Errorf("opened with %d bytes, %+v, %v", d.Size(), info, err)
		}
		c.files["/a"].Size = 2 << 20
	}
}

func TestExportsForCertificatesReserveNamesOnTheirHostAlone(t *testing.T) {
	for who, want := range map[string]bool{"": false, "unix,10.0.0.0/8": false, "10.0.0.5,cert:guest": true} {
		e := &metapb.Export{Name: "a", Path: "/a", Clients: strings.Split(who, ","), Hosts: []string{"one"}}
		c, x := newChosen(e)
		if got := x.Reserves(t.Context()); got != want {
			t.Errorf("%q: %v", who, got)
		}
		if c.mute = errors.New("away"); x.Reserves(t.Context()) {
			t.Error("nobody has said so")
		}
		if c.mute, e.Hosts = nil, []string{"two"}; x.Reserves(t.Context()) {
			t.Errorf("%q: reserved on another host", who)
		}
	}
}

func TestTheImagesOfAnExportedDiskAreNotServed(t *testing.T) {
	c, x := newChosen(&metapb.Export{Name: "disk", Path: "/d/DiskDescriptor.xml", Clients: []string{"cert:guest"}})
	c.files["/d/DiskDescriptor.xml"] = &metapb.FileInfo{Path: "/d/DiskDescriptor.xml", Id: 99, Size: 512}
	for name, want := range map[string]bool{"a": true, "d/e": false, "d/e@s": false, "d/DiskDescriptor.xml": false, "disk": false} {
		if opened, _ := x.opens(t, from("", ""), name); opened != want {
			t.Errorf("%s: %v", name, opened)
		}
	}
}

func TestOnlyAnExportServesTheDiskOfAMaskedLUN(t *testing.T) {
	c, x := newChosen(&metapb.Export{Name: "chosen", Path: "/d/e", Snapshot: "s"})
	c.disks = []string{"/d/DiskDescriptor.xml"}
	local := from("", "")
	if got := x.names(t, local); got != "a b chosen z@s" {
		t.Error(got)
	}
	for name, want := range map[string]bool{"a": true, "chosen": true, "d/e": false, "d/e@s": false,
		"d/DiskDescriptor.xml": false, "d/DiskDescriptor.xml@" + testUUID: false} {
		if _, err := x.resolve(local, name); (err == nil) != want {
			t.Errorf("%s: %v", name, err)
		}
	}
}
