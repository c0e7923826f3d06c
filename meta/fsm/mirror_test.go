package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/mirrorpb"
)

var (
	testMirror, westPairing, northPairing = snapID(0xa0), snapID(0xb0), snapID(0xc0)

	hourly   = &mirrorpb.Settings{Interval: 3600}
	someKey  = bytes.Repeat([]byte{1}, 32)
	someHash = bytes.Repeat([]byte{2}, 32)
	someHost = []string{"h:2520"}
)

func peerStep(now int64, c *mirrorpb.PeerChange) *fsmpb.Command {
	c.Now = now
	return &fsmpb.Command{Command: &fsmpb.Command_ChangePeer{ChangePeer: c}}
}

func inviting(name string, id []byte) *fsmpb.Command {
	p := &mirrorpb.Peer{Name: name, Id: id, Listen: someHost, Directory: "/" + name, SecretHash: someHash}
	return peerStep(100, &mirrorpb.PeerChange{Step: &mirrorpb.PeerChange_Add_{Add: &mirrorpb.PeerChange_Add{Peer: p, Lifetime: 60}}})
}

func accepting(now int64, id, hash, key []byte) *fsmpb.Command {
	accept := &mirrorpb.PeerChange_Accept{Id: id, SecretHash: hash, PublicKey: key, Addresses: someHost}
	return peerStep(now, &mirrorpb.PeerChange{Step: &mirrorpb.PeerChange_Accept_{Accept: accept}})
}

func mirrorCommand(c *mirrorpb.Change) *fsmpb.Command {
	if c.Now = 1000; c.Mirror == nil {
		c.Mirror = testMirror
	}
	return &fsmpb.Command{Command: &fsmpb.Command_ChangeMirror{ChangeMirror: c}}
}

// offering is an offer of /a and /d/b by west. Base 0 is none.
func offering(term uint64, base, point byte, change ...func(*mirrorpb.Change, *mirrorpb.Offer)) *fsmpb.Command {
	o := &mirrorpb.Offer{Name: "m", Settings: hourly, Term: term, Point: snapID(point), Age: 7, Paths: []string{"/a", "/d/b"}, Sizes: []uint64{1 << 20, 1 << 20}}
	if base != 0 {
		o.Base = snapID(base)
	}
	c := &mirrorpb.Change{Pairing: westPairing, Step: &mirrorpb.Change_Begin{Begin: o}}
	for _, f := range change {
		f(c, o)
	}
	return mirrorCommand(c)
}

func committing(point byte) *fsmpb.Command {
	return mirrorCommand(&mirrorpb.Change{Pairing: westPairing, Step: &mirrorpb.Change_Commit{Commit: snapID(point)}})
}

func promoting(revision uint64) *fsmpb.Command {
	return mirrorCommand(&mirrorpb.Change{Revision: revision, Step: &mirrorpb.Change_Promote_{Promote: &mirrorpb.Change_Promote{}}})
}

func demoting(point byte) *fsmpb.Command {
	return mirrorCommand(&mirrorpb.Change{Step: &mirrorpb.Change_Demote{Demote: snapID(point)}})
}

func yielding(points ...[]byte) *fsmpb.Command {
	return mirrorCommand(&mirrorpb.Change{Pairing: westPairing, Step: &mirrorpb.Change_Yield{Yield: &mirrorpb.Summary{Points: points}}})
}

func removingMirror() *fsmpb.Command {
	return mirrorCommand(&mirrorpb.Change{Step: &mirrorpb.Change_Remove{Remove: &mirrorpb.Change_Empty{}}})
}

func pairedBench(t *testing.T) *bench {
	b := requestBench(t, Level)
	for _, c := range []any{inviting("west", westPairing), accepting(100, westPairing, someHash, someKey),
		inviting("north", northPairing), accepting(100, northPairing, someHash, someKey)} {
		mustDo(t, b, c)
	}
	return b
}

func (b *bench) granting(t *testing.T, path string, ticket []byte) *fsmpb.Grant {
	f := b.lookup(t, path)
	return &fsmpb.Grant{File: f.ID, Epoch: f.Node.Epoch, Holder: &fsmpb.Holder{Id: alice}, Incoming: ticket}
}

// receive transfers one volume of a point, and returns the command that closes it.
func (b *bench) receive(t *testing.T, point byte, volume uint32) *fsmpb.CloseFile {
	f := must[*Granted](t, b, b.granting(t, []string{"/west/a", "/west/d/b"}[volume], snapID(point))).File
	mustDo(t, b, &fsmpb.Reconciled{File: f.ID, Epoch: f.Node.Epoch, Client: alice})
	c := &mirrorpb.Change_Checkpoint{Point: snapID(point), Volume: volume, Epoch: f.Node.Epoch, Client: alice, Session: uint64(volume), Received: 10,
		Progress: &mirrorpb.Incoming_Progress{Offset: f.Node.Size, Done: true}}
	for range 2 {
		mustDo(t, b, mirrorCommand(&mirrorpb.Change{Pairing: westPairing, Step: &mirrorpb.Change_Checkpoint_{Checkpoint: c}}))
	}
	return &fsmpb.CloseFile{File: f.ID, Epoch: f.Node.Epoch, Client: alice, Clean: true}
}

// secondaryBench has received point 1 in term 1.
func secondaryBench(t *testing.T) (*bench, *mirrorpb.Mirror) {
	b := pairedBench(t)
	mustDo(t, b, offering(1, 0, 1))
	mustDo(t, b, b.receive(t, 1, 0))
	mustDo(t, b, b.receive(t, 1, 1))
	m := must[*mirrorpb.Mirror](t, b, committing(1))
	b.check(t)
	return b, m
}

func (b *bench) snapshotNames(t *testing.T, path string) string {
	var names []string
	for _, s := range b.snapshotsOf(t, b.lookup(t, path).ID) {
		names = append(names, s.Name)
	}
	return strings.Join(names, " ")
}

func TestMirrorsWaitForTheirLevel(t *testing.T) {
	b := requestBench(t, mirrorLevel-1)
	b.refused(t, inviting("west", westPairing), ErrLevel)
	b.refused(t, offering(1, 0, 1), ErrLevel)
}

func TestAPairingTokenWorksOnceAndExpires(t *testing.T) {
	b := requestBench(t, Level)
	mustDo(t, b, inviting("west", westPairing))
	b.refused(t, offering(1, 0, 1), ErrUnknownPeer)
	b.refused(t, accepting(100, westPairing, someKey, someKey), ErrToken)
	b.refused(t, accepting(100, westPairing, nil, someKey), ErrToken)
	b.refused(t, accepting(160, westPairing, someHash, someKey), ErrToken)
	mustDo(t, b, accepting(159, westPairing, someHash, someKey))
	mustDo(t, b, accepting(999, westPairing, someHash, someKey)) // the reply was lost
	b.refused(t, accepting(159, westPairing, someHash, someHash), ErrToken)
	b.refused(t, inviting("west", northPairing), ErrExists)
	mustDo(t, b, offering(1, 0, 1))
	mustDo(t, b, peerStep(0, &mirrorpb.PeerChange{Step: &mirrorpb.PeerChange_Remove_{Remove: &mirrorpb.PeerChange_Remove{Id: westPairing}}}))
	b.refused(t, offering(1, 0, 1), ErrUnknownPeer)
}

func TestAPeerReachesOnlyItsOwnMirrorsAndNewVolumes(t *testing.T) {
	b, _ := secondaryBench(t)
	b.refused(t, offering(1, 1, 2, func(c *mirrorpb.Change, _ *mirrorpb.Offer) { c.Pairing = northPairing }), ErrUnknownMirror)
	mustDo(t, b, &fsmpb.CreateNode{Path: "/west/own", Size: 1 << 20})
	for path, want := range map[string]error{"/own": ErrExists, "/a": ErrExists, "/new/x": ErrExists, "/own/below": ErrInvalid, "/../out": ErrInvalid,
		"/": ErrInvalid, "/a@snapshot": ErrInvalid} {
		b.refused(t, offering(1, 0, 1, func(c *mirrorpb.Change, o *mirrorpb.Offer) {
			c.Mirror, o.Name, o.Paths = snapID(9), "other", []string{"/new/x", path}
		}), want)
	}
	b.refused(t, offering(1, 0, 1, func(c *mirrorpb.Change, _ *mirrorpb.Offer) { c.Mirror = snapID(9) }), ErrExists)
	b.check(t)
}

func TestASecondaryCannotBeChanged(t *testing.T) {
	b, m := secondaryBench(t)
	f, base := b.lookup(t, "/west/a"), m.SnapshotID(snapID(1), 0)
	for _, c := range []any{b.granting(t, f.Path, nil), &fsmpb.Resize{Path: f.Path, Size: 2 << 20}, &fsmpb.RemoveNode{Path: f.Path, Force: true},
		&fsmpb.DeleteSnapshot{Id: base, Deferred: 1}, &fsmpb.SwitchSnapshot{Id: base, File: f.ID, Epoch: f.Node.Epoch},
		&fsmpb.Command{Command: &fsmpb.Command_RemoveName{RemoveName: &fsmpb.RemoveName{Folder: f.Node.Parent, Name: "a", Id: f.ID, Epoch: f.Node.Epoch}}}} {
		b.refused(t, c, ErrMirrored)
	}
	b.refused(t, b.granting(t, f.Path, snapID(1)), ErrRevision) // a receiver that is late
	mustDo(t, b, offering(1, 1, 2))
	b.refused(t, takes(take(f.ID, b.receive(t, 2, 0).Epoch, 2, 9)), ErrMirrored)
}

func TestAPointIsCommittedForAllVolumesOrNone(t *testing.T) {
	b, _ := secondaryBench(t)
	mustDo(t, b, mirrorCommand(&mirrorpb.Change{Step: &mirrorpb.Change_Clone_{Clone: &mirrorpb.Change_Clone{Directory: "/drill", Nonce: snapID(8)}}}))
	mustDo(t, b, offering(1, 1, 2))
	mustDo(t, b, b.receive(t, 2, 0))
	b.refused(t, committing(2), ErrRevision)
	closing := b.receive(t, 2, 1)
	b.refused(t, committing(2), ErrRevision)
	mustDo(t, b, closing)
	m := must[*mirrorpb.Mirror](t, b, committing(2))
	if names := b.snapshotNames(t, "/west/d/b"); names != "mirror-020202020202" || m.Lag(1003) != 10 || m.Received.Total != 40 {
		t.Errorf("%s: %v", names, m)
	}
	if b.lookup(t, "/drill/west/d/b").Parent == nil {
		t.Error("the drill has lost its parent")
	}
	b.refused(t, offering(1, 1, 2), ErrRevision)
	b.check(t)
}

func TestProgressClearsTheErrorOfASecondary(t *testing.T) {
	b, _ := secondaryBench(t)
	revision := must[*mirrorpb.Mirror](t, b, offering(1, 1, 2)).Revision
	mustDo(t, b, mirrorCommand(&mirrorpb.Change{Revision: revision, Step: &mirrorpb.Change_Report_{Report: &mirrorpb.Change_Report{Error: "full"}}}))
	if m := must[*mirrorpb.Mirror](t, b, offering(1, 1, 2)); m.Error != "full" {
		t.Errorf("a repeated offer has changed the error to %q", m.Error)
	}
	b.receive(t, 2, 0)
	if m := must[*mirrorpb.Mirror](t, b, offering(1, 1, 2)); m.Error != "" {
		t.Errorf("the error %q has outlasted a transfer", m.Error)
	}
}

func TestGrowthRespectsASharedQuota(t *testing.T) {
	b, _ := secondaryBench(t)
	mustDo(t, b, &fsmpb.Command{Command: &fsmpb.Command_SetQuota{SetQuota: &fsmpb.SetQuota{Path: "/west", Limit: 3 << 20}}})
	sized := func(sizes ...uint64) *fsmpb.Command {
		return offering(1, 1, 2, func(_ *mirrorpb.Change, o *mirrorpb.Offer) { o.Sizes = sizes })
	}
	b.refused(t, sized(2<<20, 2<<20), ErrQuota)
	b.refused(t, sized(2<<20, 512), ErrInvalid)
	mustDo(t, b, sized(2<<20, 1<<20))
	b.check(t)
	mustDo(t, b, removingMirror())
	if f := b.lookup(t, "/west/a"); f.Node.Size != 1<<20 || f.Snapshots != 1 || b.snapshotNames(t, f.Path) != "" {
		t.Errorf("after the removal: %v", f.Node)
	}
	mustDo(t, b, b.granting(t, "/west/a", nil))
	b.check(t)
}

func TestAPromotionDiscardsAnIncompletePoint(t *testing.T) {
	b, _ := secondaryBench(t)
	mustDo(t, b, offering(1, 1, 2))
	closing := b.receive(t, 2, 0)
	mustDo(t, b, promoting(0))
	discard := mirrorCommand(&mirrorpb.Change{Step: &mirrorpb.Change_Discard{Discard: &mirrorpb.Change_Empty{}}})
	for _, c := range []any{discard, offering(9, 1, 2), b.granting(t, "/west/d/b", snapID(2))} {
		b.refused(t, c, ErrRevision)
	}
	b.refused(t, b.granting(t, "/west/d/b", nil), ErrMirrored)
	mustDo(t, b, closing)
	m := must[*mirrorpb.Mirror](t, b, discard)
	if f := must[*Granted](t, b, b.granting(t, "/west/a", nil)).File; !bytes.Equal(f.Parent.Id, m.SnapshotID(snapID(1), 0)) || m.Term != 2 {
		t.Errorf("%v: %v", f.Node, m)
	}
	b.refused(t, demoting(3), ErrRevision) // in use
	b.check(t)
}

func TestASiteThatYieldsCannotCompleteItsOwnPromotion(t *testing.T) {
	b, m := secondaryBench(t)
	b.refused(t, yielding(snapID(7)), ErrRevision)
	mustDo(t, b, yielding(snapID(1)))
	b.refused(t, promoting(m.Revision), ErrRevision)
	mustDo(t, b, promoting(m.Revision+1))
	b.refused(t, yielding(snapID(1)), ErrRevision)
}

func TestDivergedWritesNeedConsentAndAreKept(t *testing.T) {
	for changed, want := range map[bool]string{false: "mirror-010101010101", true: "mirror-010101010101 diverged-19700101-001640-0505"} {
		b, _ := secondaryBench(t)
		for _, c := range []any{promoting(0), demoting(3), promoting(0), demoting(4), promoting(0), demoting(5)} {
			mustDo(t, b, c)
		}
		if names := b.snapshotNames(t, "/west/a"); names != "mirror-010101010101 mirror-030303030303 mirror-050505050505" {
			t.Errorf("after three demotions: %s", names)
		}
		b.refused(t, offering(7, 1, 2), ErrRevision) // not compared yet
		for point, changed := range map[byte]bool{3: changed, 5: false} {
			mustDo(t, b, mirrorCommand(&mirrorpb.Change{Step: &mirrorpb.Change_Compare_{Compare: &mirrorpb.Change_Compare{Point: snapID(point), Changed: changed}}}))
		}
		if changed {
			b.refused(t, offering(7, 1, 2), ErrRevision)
			b.refused(t, yielding(snapID(1)), ErrRevision)
			mustDo(t, b, mirrorCommand(&mirrorpb.Change{Step: &mirrorpb.Change_Consent{Consent: &mirrorpb.Change_Empty{}}}))
		}
		b.refused(t, offering(5, 1, 2), ErrRevision)
		mustDo(t, b, offering(7, 1, 2))
		if names := b.snapshotNames(t, "/west/a"); names != want {
			t.Errorf("changed: %v: %s", changed, names)
		}
		b.check(t)
	}
}

func TestAnIncompleteSecondaryCanOnlyBeDeleted(t *testing.T) {
	b := pairedBench(t)
	mustDo(t, b, offering(1, 0, 1))
	b.refused(t, promoting(0), ErrMirrored)
	mustDo(t, b, removingMirror())
	if err := b.View(func(v *View) error { _, err := v.Lookup("/west/a"); return err }); !errors.Is(err, ErrNotFound) {
		t.Errorf("the incomplete volume: %v", err)
	}
	b.check(t)
}

func TestMirrorRecordsKeepTheirFormat(t *testing.T) {
	b, _ := secondaryBench(t)
	mustDo(t, b, offering(1, 1, 2))
	restored := newBench(t)
	b.copyTo(t, restored)
	restored.check(t)
	var lines []string
	for key, value := range restored.dump()["mirrors"] {
		lines = append(lines, fmt.Sprintf("%x %x\n", key, value))
	}
	slices.Sort(lines)
	have := strings.Join(lines, "")
	const golden = "testdata/mirrors.golden"
	if *update {
		if err := os.WriteFile(golden, []byte(have), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(golden); err != nil || have != string(want) {
		t.Errorf("have:\n%swant:\n%s%v", have, want, err)
	}
}

// FuzzOffer applies what a peer can send. That must neither break the state nor touch a volume of
// this cluster.
func FuzzOffer(f *testing.F) {
	for _, c := range []*fsmpb.Command{offering(1, 1, 2), offering(1, 0, 1, func(_ *mirrorpb.Change, o *mirrorpb.Offer) {
		o.Mirror, o.Name, o.Paths = snapID(9), "other", []string{"/x/y", "/own"}
	})} {
		data, _ := proto.Marshal(c.GetChangeMirror().GetBegin())
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		o := &mirrorpb.Offer{}
		if proto.Unmarshal(data, o) != nil || CheckKnown(o) != nil {
			return
		}
		b, _ := secondaryBench(t)
		own := must[*File](t, b, &fsmpb.CreateNode{Path: "/west/own", Size: 512})
		_, _ = b.do(mirrorCommand(&mirrorpb.Change{Mirror: o.Mirror, Pairing: westPairing, Step: &mirrorpb.Change_Begin{Begin: o}}))
		if b.check(t); b.Broken() != nil || !proto.Equal(b.lookup(t, own.Path).Node, own.Node) {
			t.Errorf("%v: %v", o, b.Broken())
		}
	})
}
