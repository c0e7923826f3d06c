package store

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
)

// Repaired counts what Repair has done.
type Repaired struct {
	Rebuilt int    // replicas whose records were recreated from their files because the database was lost
	Kept    string // name under which the lost database is kept
	Marked  int    // replicas marked as damaged, which the cluster replaces
	Mended  int    // files whose header or size was repaired
	Aside   int    // files of no replica, which were set aside
	Removed int    // files of no replica without data, which were removed
}

// RepairOptions of Repair.
type RepairOptions struct {
	// InSync has replicas whose records were lost become unverified members instead of stale ones.
	// This is a last resort, for when no other server has anything better. Some may lack flushed
	// writes: those in a journal, and those of replicas that had failed.
	InSync bool
}

// Repair repairs a damaged store that is not in use, as far as that is possible without the
// cluster. It never removes data that could be read before:
//
//   - If the database cannot be read, Repair creates a new one from the headers of the files. The
//     former states of the replicas are unknown, so they become stale and unverified. They only
//     serve as the base of a rebuild, which verifies every block.
//   - If a file has the wrong size but a complete table, Repair restores the size. It rewrites a
//     header that cannot be decoded if the blocks match their checksums, which proves to which
//     chunk they belong.
//   - Replicas with damage are marked. They serve their good blocks, are reported when the server
//     starts, and are no base of a rebuild.
//   - Files of no replica are removed if they have no data, and set aside otherwise.
//
// report is called for each repair.
func Repair(fsys disk.FS, dir string, o RepairOptions, report func(string)) (done Repaired, err error) {
	was, err := readState(fsys, dir)
	r := &repairer{fs: fsys, dir: dir, report: report, done: &done}
	switch {
	case errors.Is(err, ErrVersion):
		return done, fmt.Errorf("cannot repair %s: %w", dir, err)
	case errors.Is(err, ErrFormat):
		r.say("cannot read the database: %v", err)
		was, err = r.rebuild(o)
	case err == nil && was.unread != nil: // interrupted writes would pass for damage, and new layers for strays
		return done, fmt.Errorf("cannot repair %s: %w: %w; first restore the journal, or discard it with configure-cs -d --force", dir, ErrJournal, was.unread)
	}
	if err == nil {
		err = r.replicas(was)
	}
	if err == nil {
		err = r.strays(was)
	}
	if err != nil {
		return done, fmt.Errorf("cannot repair %s: %w", dir, err)
	}
	return done, nil
}

type repairer struct {
	fs     disk.FS
	dir    string
	report func(string)
	done   *Repaired
}

func (r *repairer) say(format string, args ...any) { r.report(fmt.Sprintf(format, args...)) }

// rebuild creates a database from the headers of the files.
func (r *repairer) rebuild(o RepairOptions) (*saved, error) {
	was := &saved{format: storeFormat, epochs: map[uint64]uint64{}, replicas: map[chunk.ID]record{},
		activity: map[chunk.ID]UnverifiedCause{}, verified: map[chunk.ID]int64{}, gone: map[uint64]LayerSet{},
		generation: Generation{Renounced: true}}
	names, err := r.files(chunksName)
	if err != nil {
		return nil, err
	}
	state, unusable := Stale, map[chunk.ID]bool{}
	if o.InSync {
		state = InSync
	}
	for _, name := range names {
		h, ok := r.identify(name)
		if id, _, named := parseLayerName(name); named && !ok {
			unusable[id] = true // so the other files are not the whole replica
		}
		rec, known := was.replicas[h.ID]
		if !ok || known && rec.blocks != h.Blocks || len(rec.layers) == maxLayers {
			continue // strays handles the file
		}
		was.replicas[h.ID] = record{state: state, blocks: h.Blocks, layers: withLayer(rec.layers, h.Layer)}
		was.activity[h.ID] = Outdated
		was.epochs[h.ID.File] = 0 // unknown: clients fence the file before they use it (R5fence)
	}
	for id := range unusable {
		if rec, ok := was.replicas[id]; ok {
			rec.state = Stale
			was.replicas[id], was.activity[id] = rec, MachineDied
		}
	}
	kept, err := replaceState(r.fs, r.dir, was.contents())
	if err != nil {
		return nil, err
	}
	r.done.Rebuilt, r.done.Kept = len(was.replicas), kept
	r.say("database recreated (replicas: %d, state: %s)", len(was.replicas), state)
	return was, nil
}

// identify returns the header of a file if header and size are valid, and match the file's name.
func (r *repairer) identify(name string) (h chunk.Header, ok bool) {
	f, err := r.fs.Open(r.dir + "/" + name)
	if err != nil {
		return h, false
	}
	defer f.Close()
	p := disk.Buffer(chunk.HeaderSize)
	if _, err := f.ReadAt(p, 0); err != nil {
		return h, false
	}
	h, err = chunk.DecodeHeader(p)
	if err != nil || h.Layer == 0 || layerName(h.ID, h.Layer) != name {
		return h, false
	}
	h, err = checkHeader(f, h)
	return h, err == nil
}

// files returns the paths of all files below a directory of the store.
func (r *repairer) files(directory string) (all []string, err error) {
	names, err := r.fs.List(r.dir + "/" + directory)
	for _, n := range names {
		name := path.Clean(directory + "/" + n)
		if !strings.HasSuffix(n, "/") {
			all = append(all, name)
			continue
		}
		below, err := r.files(name)
		if err != nil {
			return nil, err
		}
		all = append(all, below...)
	}
	return all, err
}

// replicas repairs files, and marks the replicas that still have damage.
func (r *repairer) replicas(was *saved) error {
	marked := 0
	for _, id := range slices.SortedFunc(maps.Keys(was.replicas), compareIDs) {
		rec := was.replicas[id]
		if rec.state == removing {
			continue
		}
		for _, l := range rec.layers {
			if err := r.layer(chunk.Header{ID: id, Layer: rec.file(l), Blocks: rec.blocks}); err != nil {
				return err
			}
		}
		damage := damageOf(r.fs, r.dir, was, id)
		if damage == "" || rec.damaged {
			continue
		}
		rec.damaged = true
		was.replicas[id] = rec
		marked++
		r.say("chunk %s marked as corrupt: %s", id, damage)
	}
	if marked == 0 {
		return nil
	}
	r.done.Marked = marked
	_, err := replaceState(r.fs, r.dir, was.contents())
	return err
}

// damageOf describes the damage of a replica; "": there is none. Blocks that a crash may have torn
// are no damage.
func damageOf(fsys disk.FS, dir string, was *saved, id chunk.ID) (what string) {
	c := &checker{fs: fsys, dir: dir, was: was, files: map[string]bool{}, report: func(p Problem) {
		if p.Severity == Damage && what == "" && p.Layer != 0 {
			what = fmt.Sprintf("layer %d: %s", p.Layer, p.What)
		}
	}}
	c.replica(id, was.replicas[id])
	return what
}

// layer repairs the size and the header of a file, if that is safe.
func (r *repairer) layer(h chunk.Header) error {
	f, err := r.fs.Open(r.dir + "/" + layerName(h.ID, h.Layer))
	if err != nil {
		return nil // nothing to repair: the replica gets marked
	}
	defer f.Close()
	if _, err := checkHeader(f, h); err == nil {
		return nil
	}
	did, err := repairFile(f, h)
	if errors.Is(err, errUnexamined) {
		return nil // the replica gets marked
	}
	if did != "" {
		r.done.Mended++
		r.say("chunk %s, layer %d: %s", h.ID, h.Layer, did)
	}
	return err
}

// strays removes or sets aside files that belong to no replica. It ignores files that are not named
// like chunk files.
func (r *repairer) strays(was *saved) error {
	names, err := r.files(chunksName)
	if err != nil {
		return err
	}
	ours := map[string]bool{}
	for id, rec := range was.replicas {
		for _, num := range rec.fileNums() {
			ours[layerName(id, num)] = true
		}
	}
	for _, name := range names {
		if id, layer, ok := parseLayerName(name); ok && !ours[name] {
			if err := r.stray(name, id, layer); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *repairer) stray(name string, id chunk.ID, layer uint32) error {
	if r.isEmpty(name) {
		r.done.Removed++
		r.say("removed %s, which contains no data and does not belong to any replica", name)
		return errors.Join(r.fs.Remove(r.dir+"/"+name), r.fs.SyncDir(path.Dir(r.dir+"/"+name)))
	}
	to := asideName(id, layer, time.Now().UTC().Format(quarantineDate))
	if err := r.fs.MkdirAll(r.dir + "/" + quarantineName); err != nil {
		return err
	}
	if _, err := r.fs.Allocated(r.dir + "/" + to); err == nil {
		return nil // the name is taken by a file of the same second: leave it for the next repair
	}
	if err := r.fs.Rename(r.dir+"/"+name, r.dir+"/"+to); err != nil {
		return err
	}
	r.done.Aside++
	r.say("%s does not belong to any replica and was moved to %s", name, to)
	return errors.Join(r.fs.SyncDir(r.dir), r.fs.SyncDir(r.dir+"/"+quarantineName), r.fs.SyncDir(path.Dir(r.dir+"/"+name)))
}

// isEmpty tells whether a file is a chunk file without data.
func (r *repairer) isEmpty(name string) bool {
	f, err := r.fs.Open(r.dir + "/" + name)
	if err != nil {
		return false
	}
	defer f.Close()
	h, codes, err := readLayer(f)
	return err == nil && layerName(h.ID, h.Layer) == name && slices.Max(codes) == chunk.Absent
}

// parseLayerName decodes the path of a chunk file in the store's directory.
func parseLayerName(name string) (id chunk.ID, layer uint32, ok bool) {
	var low byte
	var high uint32
	n, err := fmt.Sscanf(name, chunksName+"/%02x/%016x-%06x/%08x.%08x", &low, &id.File, &high, &id.Index, &layer)
	return id, layer, err == nil && n == 5 && layerName(id, layer) == name
}
