package features

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"

	"pstorage/admin"
	"pstorage/backup/objects/objectstest"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/ploop/descriptor"
)

const (
	sizeStep   = 256 << 10
	maxObjects = 6
)

// object is a volume, or a ploop disk in a directory of its own.
type object struct {
	isDisk    bool
	directory *directory
	base      string
	deleted   bool
	data      []byte // never changed in place
	snapshots []*snapshot
	parent    *snapshot // of a clone
	// formerParent is still read by the states from before a rollback, even after a flattening.
	formerParent *snapshot
	lun          uint32 // 0: none
	export       *export
	replica      *replica
	undo         *undo
}

// path is the name of a volume, or of a disk's directory.
func (o *object) path() string { return o.directory.name + "/" + o.base }

// name is what a front end serves the object as.
func (o *object) name() string {
	if o.isDisk {
		return path.Join(o.path(), descriptor.Name)
	}
	return o.path()
}

type directory struct {
	name  string
	trash bool
}

// snapshot is a volume's, or a disk's with its GUID as the name.
type snapshot struct {
	name, uuid string
	of         *object
	data       []byte
}

// world is the model, and the clusters that it describes.
type world struct {
	t     *testing.T
	ctx   context.Context
	rand  *rand.Rand
	names int
	done  []string

	site       *site
	admin      *admin.Client // of site
	repository *admin.Repository
	mirror     *mirrored
	guest      *guest

	directories []*directory
	objects     []*object
	backups     []*backup
	trash       []*trashed
}

func newWorld(t *testing.T, seed uint64) *world {
	w := &world{t: t, ctx: t.Context(), rand: rand.New(rand.NewPCG(seed, 0))}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("SEED=%d repeats these operations:\n%s", seed, strings.Join(w.done, "\n"))
		}
	})
	w.site = startSite(w)
	t.Cleanup(func() { w.stopGuest(anything) })
	w.admin = w.site.Admin
	w.repository = get(admin.InitRepository(w.ctx, admin.RepositoryOptions{Store: objectstest.NewMemory(), Password: []byte("secret")}))(w)
	get(w.admin.CreateTarget(w.ctx, targetName, admin.CreateTargetOptions{Portals: []string{"127.0.0.1:3261"}}))(w)
	for _, trash := range []bool{false, true} {
		d := &directory{w.newName("dir"), trash}
		w.directories = append(w.directories, d)
		w.createDirectory(d)
	}
	return w
}

// log records the operation that begins.
func (w *world) log(format string, args ...any) {
	w.done = append(w.done, fmt.Sprintf(format, args...))
}

func (w *world) newName(prefix string) string {
	w.names++
	return fmt.Sprint(prefix, w.names)
}

func (w *world) newUUID() string {
	w.names++
	return fmt.Sprintf("%08d-0000-4000-8000-000000000000", w.names)
}

func (w *world) chance() bool { return w.rand.IntN(2) == 0 }

func pick[T any](w *world, list []T) T { return list[w.rand.IntN(len(list))] }

func without[T comparable](list []T, x T) []T {
	return slices.DeleteFunc(slices.Clone(list), func(y T) bool { return y == x })
}

func (w *world) where(match func(*object) bool) []*object {
	return slices.DeleteFunc(slices.Clone(w.objects), func(o *object) bool { return !match(o) })
}

func (d *directory) has(o *object) bool { return o.directory == d }

// newObject names an object that does not exist yet. It returns nil if there are enough.
func (w *world) newObject(isDisk bool, data []byte) *object {
	if len(w.objects) >= maxObjects {
		return nil
	}
	o := &object{isDisk: isDisk, directory: pick(w, w.directories), data: data}
	o.base = w.newName(map[bool]string{false: "volume", true: "disk"}[isDisk])
	return o
}

// add records that an object exists now.
func (w *world) add(o *object) {
	o.deleted, w.objects = false, append(w.objects, o)
	w.verify(o)
}

// A refusal is a right reason to refuse an operation, if it applies.
type refusal struct {
	applies  bool
	text     string // a part of its message
	optional bool   // the model does not know enough to require it
}

func must(applies bool, text string) refusal { return refusal{applies, text, false} }
func may(applies bool, text string) refusal  { return refusal{applies, text, true} }

// expect ends the test unless the result of an operation is right. It reports success.
func (w *world) expect(err error, right ...refusal) bool {
	w.t.Helper()
	for _, r := range right {
		switch {
		case r.applies && err != nil && strings.Contains(err.Error(), r.text):
			w.log("  refused: %v", err)
			return false
		case r.applies && err == nil && !r.optional:
			w.t.Fatalf("%s: it was not refused with %q", w.current(), r.text)
		}
	}
	if err != nil {
		w.t.Fatalf("%s: %v", w.current(), err)
	}
	return true
}

func (w *world) current() string {
	if len(w.done) == 0 {
		return "set-up"
	}
	return w.done[len(w.done)-1]
}

// get is expect for an operation that has a result, and is never refused.
func get[T any](value T, err error) func(*world) T {
	return func(w *world) T {
		w.t.Helper()
		w.expect(err)
		return value
	}
}

func errorOf[T any](_ T, err error) error { return err }

// verify reads an object, and its NBD export.
func (w *world) verify(o *object) {
	w.t.Helper()
	w.compare(o.name(), w.site.volumes, o.data)
	if e := o.export; e != nil && e.snapshot == nil {
		w.compare(e.name, w.site.exports, o.data)
	} else if e != nil && slices.Contains(o.snapshots, e.snapshot) {
		w.compare(e.name, w.site.exports, e.snapshot.data)
	}
}

func (w *world) open(name string, from block.Catalog) block.Device {
	w.t.Helper()
	d, _, err := from.Open(w.ctx, name)
	if err != nil {
		w.expect(fmt.Errorf("open %s: %w", name, err))
	}
	return d
}

func (w *world) compare(name string, from block.Catalog, want []byte) {
	w.t.Helper()
	d := w.open(name, from)
	r := blocktest.Read(0, d.Size())
	blocktest.Do(d, r)
	w.expect(d.Close())
	if w.expect(r.Err); !bytes.Equal(r.Data, want) {
		w.t.Fatalf("%s: %s has wrong data (%d bytes, expected %d)", w.current(), name, len(r.Data), len(want))
	}
}
