package fsm

import (
	"fmt"
	"path"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/mirrorpb"
)

// reuse plays histories in which few names pass between customers. It remembers by file numbers
// and generations what belongs to whom.
type reuse struct {
	*bench
	t         *testing.T
	rt        *rapid.T
	serial    int
	tokens    map[string]uint64 // the directory for which each was created
	exports   map[string]uint64 // likewise
	homes     map[uint64]uint64 // the directory of each volume when it was deleted
	admitted  map[uint64]string // the initiator for which each LUN was created
	mirrored  map[string]bool   // the paths that the mirror has had at a point
	hasMirror bool
}

func (r *reuse) pick(from ...string) string { return rapid.SampledFrom(from).Draw(r.rt, "name") }

func (r *reuse) unique() string { r.serial++; return fmt.Sprint("n", r.serial) }

// try reports whether a command was accepted. Many are not.
func (r *reuse) try(c any) bool { _, err := r.do(c); return err == nil }

func (r *reuse) file(at string) (f *File) {
	r.inspect(r.t, func(v *View) { f, _ = v.Lookup(at) })
	return f
}

func (r *reuse) target() (t *fsmpb.Target) {
	r.inspect(r.t, func(v *View) { t = v.target(TargetPrefix + "t") })
	return t
}

// arrive gives a directory to a new tenant, who creates and exports a volume.
func (r *reuse) arrive(directory string) {
	if !r.try(&fsmpb.CreateNode{Path: directory, Directory: true}) {
		return
	}
	name, id := r.unique(), r.file(directory).ID
	mustDo(r.t, r.bench, apiToken(name, RoleProvisioner, directory))
	mustDo(r.t, r.bench, &fsmpb.CreateNode{Path: directory + "/v", Size: 1 << 20})
	r.tokens[name], r.exports[name] = id, id
	r.try(&fsmpb.SetExport{Export: &fsmpb.Export{Name: name, Path: directory + "/v", ByTenant: true}})
}

func (r *reuse) delete(at string) {
	if f := r.file(at); f != nil && r.try(&fsmpb.RemoveNode{Path: at, Force: true}) {
		r.homes[f.ID] = f.Node.Parent
	}
}

// restoreEntry restores an entry to its default path, where it must reach no other customer.
func (r *reuse) restoreEntry() {
	entries := r.trash(r.t)
	if len(entries) == 0 {
		return
	}
	result, err := r.do(restoring(&fsmpb.RestoreTrash{Id: rapid.SampledFrom(entries).Draw(r.rt, "entry").Node.Trash.Id}))
	if err != nil {
		return
	}
	f := result.(*File)
	for _, directory := range r.tokens {
		if f.Node.Parent == directory && r.homes[f.ID] != directory {
			r.rt.Fatalf("%s was restored into the directory of another tenant", f.Path)
		}
	}
	if f.Node.Target != "" && r.target().Initiators[0] != r.admitted[f.ID] {
		r.rt.Fatalf("%s has become a LUN for %v", f.Path, r.target().Initiators)
	}
}

func (r *reuse) changeTarget() {
	t := r.target()
	switch {
	case t == nil:
		t = aTarget("t", "10.0.0.1")
		t.Initiators = []string{r.pick("iqn.2020-01.example:a", "iqn.2020-01.example:b")}
		mustDo(r.t, r.bench, &fsmpb.CreateTarget{Target: t})
	case len(t.Luns) == 0 && r.pick("add", "keep") == "add":
		if r.try(&fsmpb.AddLun{Name: t.Name, Revision: t.Revision, Number: 1, Size: 1 << 20}) {
			r.admitted[r.target().Luns[0].File] = t.Initiators[0]
		}
	case len(t.Luns) > 0 && r.pick("LUN", "target") == "LUN":
		mustDo(r.t, r.bench, &fsmpb.RemoveLun{Name: t.Name, Revision: t.Revision, Number: 1, Volume: &fsmpb.VolumeEpoch{File: t.Luns[0].File}})
	default:
		c := &fsmpb.DeleteTarget{Name: t.Name, Revision: t.Revision}
		for _, l := range t.Luns {
			c.Volumes = append(c.Volumes, &fsmpb.VolumeEpoch{File: l.File})
		}
		mustDo(r.t, r.bench, c)
	}
}

// replicate creates the mirror, or lets it take a point.
func (r *reuse) replicate() {
	if !r.hasMirror {
		create := &mirrorpb.Change_Create{Name: "m", Peer: "west", Paths: []string{r.pick("/a", "/x")}, Settings: hourly, Trees: true}
		if r.hasMirror = r.try(mirrorCommand(&mirrorpb.Change{Step: &mirrorpb.Change_Create_{Create: create}})); !r.hasMirror {
			return
		}
	}
	r.serial++
	add := &mirrorpb.Change_AddTree{Point: snapID(byte(r.serial)), Tree: &mirrorpb.Tree{}}
	r.inspect(r.t, func(v *View) {
		for _, root := range v.MirrorRoots(v.Mirror(testMirror)) {
			if f, err := v.Lookup(root); err == nil && !f.Node.Directory {
				add.Tree.Entries = append(add.Tree.Entries, &mirrorpb.Entry{Path: root, Named: true, Uuid: f.UUID, Kind: mirrorpb.Entry_EMPTY_VOLUME})
			}
			r.mirrored[root] = true
		}
	})
	mustDo(r.t, r.bench, mirrorCommand(&mirrorpb.Change{Step: &mirrorpb.Change_AddTree_{AddTree: add}}))
	mustDo(r.t, r.bench, mirrorCommand(&mirrorpb.Change{Step: &mirrorpb.Change_Confirm{Confirm: add.Point}}))
}

// reinstall gives a host's name to a new machine, which must not inherit its attachments.
func (r *reuse) reinstall() {
	f, id := r.file("/x"), r.unique()
	if f == nil {
		return
	}
	mustDo(r.t, r.bench, hostOf(id, "h"))
	if a := AttachmentOf(f.Node, "h", id); a != nil {
		r.rt.Fatalf("the new host has the attachment %v", a)
	}
	mustDo(r.t, r.bench, &fsmpb.SetAttachment{File: f.ID, Revision: f.Node.Attachments.GetRevision(), Attachment: &fsmpb.Attachment{Host: "h", HostId: id}})
}

func (r *reuse) step() {
	directory, volume := r.pick("/a", "/b"), r.pick("/x", "/y")
	rapid.SampledFrom([]func(){
		func() { r.arrive(directory) },
		func() { r.delete(directory + "/v"); r.delete(directory) },
		func() { r.try(renameIn(Root, directory[1:], r.pick("a", "b"), renameKeep, false)) },
		func() { r.try(renameIn(Root, "a", "b", renameExchange, false)) },
		func() { r.try(&fsmpb.CreateNode{Path: volume, Size: 1 << 20}) },
		func() { r.delete(volume) },
		func() { r.try(renameIn(Root, volume[1:], r.pick("x", "y"), renameKeep, false)) },
		r.restoreEntry, r.restoreEntry, r.changeTarget, r.changeTarget, r.changeTarget, r.replicate, r.reinstall,
	}).Draw(r.rt, "step")()
}

func (r *reuse) verify(v *View) {
	for _, t := range v.APITokens() {
		if id, _, _ := v.find(t.Directory); id != r.tokens[t.Name] {
			r.rt.Fatalf("token %s has another tenant's %s", t.Name, t.Directory)
		}
	}
	for _, e := range v.Exports() {
		if id, _, _ := v.find(path.Dir(e.Path)); r.exports[e.Name] != 0 && id != r.exports[e.Name] {
			r.rt.Fatalf("export %s has outlived its tenant at %s", e.Name, e.Path)
		}
	}
	for at := range r.mirrored {
		m := v.Mirror(testMirror)
		if _, _, err := v.find(at); err == nil && slices.Contains(v.MirrorRoots(m), at) == slices.Contains(v.UnmirroredSuccessors(m), at) {
			r.rt.Fatalf("%s must be either mirrored or reported: %v", at, m)
		}
	}
}

func TestReusedNamesPassNothingOn(t *testing.T) {
	t.Parallel()
	start, dir := pairedBench(t), t.TempDir()
	mustDo(t, start, trashFor("/", 60))
	rapid.Check(t, func(rt *rapid.T) {
		r := &reuse{bench: machine(rt, dir, "a"), t: t, rt: rt, tokens: map[string]uint64{}, exports: map[string]uint64{},
			homes: map[uint64]uint64{}, admitted: map[uint64]string{}, mirrored: map[string]bool{}}
		defer r.Close()
		start.copyTo(t, r.bench)
		r.arrive("/a")
		mustDo(t, r.bench, &fsmpb.CreateNode{Path: "/x", Size: 1 << 20})
		for range 40 {
			r.step()
			r.inspect(t, r.verify)
		}
		if r.hasMirror {
			mustDo(t, r.bench, mirrorCommand(&mirrorpb.Change{Step: &mirrorpb.Change_AcceptUnmirrored{AcceptUnmirrored: &mirrorpb.Change_Empty{}}}))
			r.inspect(t, func(v *View) {
				if left := v.UnmirroredSuccessors(v.Mirror(testMirror)); len(left) > 0 {
					rt.Fatalf("%v are reported after their acceptance", left)
				}
			})
		}
		r.check(t)
	})
}
