package files_test

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"

	"pstorage/blockstore/files"
	"pstorage/blockstore/files/filestest"
	"pstorage/itest/harness/effort"
)

const (
	randomSteps = 120
	// maxBytes is how long files get: some times a chunk.
	maxBytes = 5 << 19
)

// twin is a file of the cluster, and what it should be.
type twin struct {
	name       string
	real, want files.File
	// since has the contents that the file has had since it was last synced. A crash leaves each byte
	// as it was in one of them.
	since [][]byte
}

// run is a random run on one host that crashes now and then.
type run struct {
	t      *testing.T
	k      *cluster
	h      *host
	folder files.ID
	model  *filestest.Memory
	random *rand.Rand
	files  []*twin
	log    []string
}

// Whatever a host does with its files, it finds them as in the model. After a crash, what was
// synced is there, and nothing that was cut off.
func TestFilesAreAsTheModelSays(t *testing.T) {
	effort.Slow(t)
	t.Parallel()
	k := start(t)
	seeds, err := strconv.ParseUint(cmp.Or(os.Getenv("SEEDS"), "2"), 10, 16)
	if err != nil {
		t.Fatal(err)
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			r := &run{t: t, k: k, h: k.mount(t), model: filestest.New(), random: rand.New(rand.NewPCG(seed, 1))}
			i, err := r.h.Create(t.Context(), files.Root, fmt.Sprint("seed", seed), files.New{Kind: files.Folder, Mode: 0o755})
			r.must(err)
			r.folder = i.ID
			for range 2 {
				r.make()
			}
			for range randomSteps {
				r.step()
			}
		})
	}
}

func (r *run) must(err error) {
	r.t.Helper()
	if err != nil {
		r.fail("%v", err)
	}
}

func (r *run) fail(format string, args ...any) {
	r.t.Helper()
	for _, step := range r.log[max(0, len(r.log)-40):] {
		r.t.Log(step)
	}
	r.t.Fatalf(format, args...)
}

func (r *run) note(format string, args ...any) { r.log = append(r.log, fmt.Sprintf(format, args...)) }

func (r *run) make() {
	w := &twin{name: fmt.Sprint("f", len(r.log))}
	r.note("%s is made", w.name)
	i, err := r.h.Create(r.t.Context(), r.folder, w.name, files.New{Mode: 0o600})
	r.must(err)
	m, err := r.model.Create(r.t.Context(), files.Root, w.name, files.New{Mode: 0o600})
	r.must(err)
	w.real = r.h.open(r.t, i.ID)
	w.want, err = r.model.Open(r.t.Context(), m.ID)
	r.must(err)
	w.since = [][]byte{nil}
	r.files = append(r.files, w)
}

// both makes one change to the file and to the model.
func (r *run) both(w *twin, do func(context.Context, files.File) error) {
	r.t.Helper()
	r.must(do(r.t.Context(), w.real))
	r.must(do(r.t.Context(), w.want))
	now, err := content(r.t.Context(), w.want)
	r.must(err)
	w.since = append(w.since, now)
}

// somewhere returns an offset, often one at which something begins.
func (r *run) somewhere() int64 {
	at := r.random.Int64N(maxBytes)
	switch r.random.IntN(4) {
	case 0:
		return at % 5000
	case 1:
		return at &^ 4095
	case 2:
		return at % files.MaxSmall
	}
	return at
}

func (r *run) bytes() []byte {
	n := [...]int64{1, 100, 512, 4096, 5000, 70_000}[r.random.IntN(6)]
	return bytes.Repeat([]byte{byte(1 + r.random.IntN(255))}, int(n))
}

func (r *run) step() {
	w := r.files[r.random.IntN(len(r.files))]
	at, p := r.somewhere(), r.bytes()
	switch r.random.IntN(16) {
	case 0, 1, 2, 3:
		r.note("%s: %d bytes %d are written at %d", w.name, len(p), p[0], at)
		r.both(w, func(ctx context.Context, f files.File) error { return f.WriteAt(ctx, p, at) })
	case 4, 5:
		r.note("%s: %d bytes %d are appended", w.name, len(p), p[0])
		r.both(w, func(ctx context.Context, f files.File) error { _, err := f.Append(ctx, p); return err })
	case 6, 7:
		r.note("%s: truncated to %d", w.name, at)
		r.both(w, func(ctx context.Context, f files.File) error { return f.Truncate(ctx, at) })
	case 8:
		r.note("%s: %d bytes at %d are punched", w.name, 3*len(p), at)
		r.both(w, func(ctx context.Context, f files.File) error { return f.Punch(ctx, at, int64(3*len(p))) })
	case 9, 10:
		r.sync(w)
	case 11:
		r.note("%s: committed", w.name)
		r.must(w.real.Commit(r.t.Context()))
	case 12:
		r.replace(w)
	case 13:
		r.trouble()
	default:
		r.compare(w)
	}
}

func (r *run) sync(w *twin) {
	r.note("%s: synced", w.name)
	r.must(w.real.Sync(r.t.Context()))
	w.since = w.since[len(w.since)-1:]
}

func (r *run) compare(w *twin) {
	r.t.Helper()
	got, err := content(r.t.Context(), w.real)
	r.must(err)
	want := w.since[len(w.since)-1]
	if len(got) != len(want) {
		r.fail("%s has %d bytes, want %d", w.name, len(got), len(want))
	}
	for i := range got {
		if got[i] != want[i] {
			r.fail("%s: byte %d of %d is %d, want %d", w.name, i, len(got), got[i], want[i])
		}
	}
}

// replace has a new file take another's name. The old one is still open, and goes with that.
func (r *run) replace(old *twin) {
	r.make()
	now := r.files[len(r.files)-1]
	r.note("%s replaces %s", now.name, old.name)
	r.must(r.h.Rename(r.t.Context(), r.folder, now.name, r.folder, old.name, files.Replace))
	r.must(r.model.Rename(r.t.Context(), files.Root, now.name, files.Root, old.name, files.Replace))
	now.name, old.name = old.name, now.name+" without a name"
	r.compare(old)
	r.must(old.real.Close())
	r.must(old.want.Close())
	for i, w := range r.files {
		if w == old {
			r.files = append(r.files[:i], r.files[i+1:]...)
			break
		}
	}
}

// trouble: the host crashes, or the metadata server is restarted.
func (r *run) trouble() {
	if r.random.IntN(8) > 0 {
		r.crash()
		return
	}
	r.note("the metadata server is restarted")
	r.k.restarting.Lock()
	defer r.k.restarting.Unlock()
	r.must(r.k.RestartMeta(r.t.Context()))
}

// crash ends the host without notice. It comes back, and finds its files.
func (r *run) crash() {
	r.note("the host crashes")
	r.must(r.h.meta.Close()) // so it commits nothing more, and the next one's epoch stops its writes
	r.h.crashed = true
	id := r.h.id
	id.Incarnation++
	r.h = r.k.as(r.t, id)
	for _, w := range r.files {
		i, err := r.h.Lookup(r.t.Context(), r.folder, w.name)
		r.must(err)
		w.real = r.h.open(r.t, i.ID)
		got, err := content(r.t.Context(), w.real)
		r.must(err)
		r.plausible(w, got)
		r.must(w.want.Truncate(r.t.Context(), 0))
		r.must(w.want.WriteAt(r.t.Context(), got, 0))
		w.since = append(w.since, got)
		r.sync(w)
	}
}

// plausible checks a content after a crash: the length is one that the file has had since its last
// sync, and so is each byte.
func (r *run) plausible(w *twin, got []byte) {
	r.t.Helper()
	length := false
	for _, s := range w.since {
		length = length || len(s) == len(got)
	}
	if !length {
		r.fail("%s has %d bytes after the crash, and never had since its last sync, when it had %d", w.name, len(got), len(w.since[0]))
	}
	for i, b := range got {
		known := false
		for _, s := range w.since {
			known = known || i < len(s) && s[i] == b || i >= len(s) && b == 0
		}
		if !known {
			r.fail("%s: byte %d of %d is %d after the crash, and never was since the last sync", w.name, i, len(got), b)
		}
	}
}
