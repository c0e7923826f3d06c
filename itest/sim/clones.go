package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// Clones are created from snapshots, also from those of clones, while clients write and faults
// happen. Clients use them like any volume. At first a clone has the data of its snapshot, which
// are on stable storage. Some clones are flattened, if the client that has them open lives long
// enough.

const (
	cloneGap   = 6 * time.Second // longest pause between two clones
	maxClones  = 3
	flattenTry = 3 * time.Second
)

// makeClones creates clones, and flattens some, until the workload ends.
func (s *Sim) makeClones() {
	r := rand.New(rand.NewPCG(s.options.Seed, 8))
	for n := 0; ; {
		s.pause(time.Duration(r.Int64N(int64(cloneGap))))
		if s.stopping() {
			return
		}
		var err error
		if sn := s.chooseSnapshot(r); sn != nil && n < maxClones {
			if err = s.clone(sn); err == nil {
				n++
			}
		} else {
			err = s.flattenOne(r)
		}
		if err != nil {
			s.trace.logf("cloner", "%v", err)
		}
	}
}

func (s *Sim) chooseSnapshot(r *rand.Rand) *volumeSnapshot {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.volumeSnapshots) == 0 {
		return nil
	}
	return s.volumeSnapshots[len(s.volumeSnapshots)-1-r.IntN(min(len(s.volumeSnapshots), 3))]
}

// clone creates a volume from a snapshot.
func (s *Sim) clone(sn *volumeSnapshot) error {
	if err := s.readSnapshot(sn, ""); err != nil {
		return err
	}
	if !sn.known() {
		return fmt.Errorf("%s of volume %d may be damaged", sn.name, sn.v.number)
	}
	path := s.newPath()
	s.trace.logf("cloner", "makes %s of %s of volume %d", path, sn.name, sn.v.number)
	f, err := s.makeClone(sn, path)
	if err == nil {
		_, err = s.opened(f)
	}
	return err
}

func (s *Sim) makeClone(sn *volumeSnapshot, path string) (*metapb.FileInfo, error) {
	m, err := s.metaClient("admin")
	if err != nil {
		return nil, err
	}
	defer m.Close()
	ctx, cancel := context.WithTimeout(context.Background(), snapshotTimeout)
	defer cancel()
	f, err := m.Clone(ctx, &metapb.CloneRequest{Path: sn.v.path, Snapshot: sn.name, NewPath: path})
	if err != nil {
		f, err = m.Lookup(ctx, &metapb.LookupRequest{Path: path}) // the answer of an earlier attempt may be lost
	}
	return f, err
}

// opened returns the volume of a file. A file that was not seen before is a clone, whose snapshot
// was read.
func (s *Sim) opened(f *metapb.FileInfo) (*volume, error) {
	if v := s.volumeOf(f.Id); v != nil {
		return v, nil
	}
	v := &volume{number: s.next(&s.volumeNumber), path: f.Path, file: f.Id, clone: true}
	sn := s.snapshotOf(s.originalParent(f))
	if sn == nil || !s.inherit(v, sn) {
		return nil, fmt.Errorf("it is not known what %s, file %d, has begun with: %v", f.Path, f.Id, f.Parent)
	}
	s.trace.logf("sim", "%s is volume %d, as %s of volume %d", v.path, v.number, sn.name, sn.v.number)
	s.losses.clone(v.path, sn.v.path)
	s.addVolume(v)
	return v, nil
}

// originalParent returns the ID of the snapshot that a file began as, even if a copy has replaced
// that.
func (s *Sim) originalParent(f *metapb.FileInfo) []byte {
	id := f.Parent.GetSnapshot()
	s.view(func(v *fsm.View) {
		if now, err := v.File(f.Id); err == nil && now.Parent != nil {
			id = fsm.OriginalID(now.Parent.Snapshot)
		}
	})
	return id
}

// known reports whether the whole snapshot was read before disks may have damaged it.
func (sn *volumeSnapshot) known() bool {
	sn.mu.Lock()
	defer sn.mu.Unlock()
	return !slices.ContainsFunc(hotSectors(sn.size), func(first int64) bool { return sn.seen[first] == nil })
}

// inherit records the data that a clone begins with, as flushed writes of no user. It returns false
// if they are not known for every block.
func (s *Sim) inherit(v *volume, sn *volumeSnapshot) bool {
	var ops []*op
	sn.mu.Lock()
	defer sn.mu.Unlock()
	for c := range sn.size / chunkSize {
		for _, b := range hot {
			first := c*chunkSectors + b*blockSectors
			ids, is := sn.seen[first]
			if !is {
				return false
			}
			ops = append(ops, &op{kind: write, client: -3, volume: v.number, first: first, count: blockSectors, ids: ids, durable: true})
		}
	}
	for _, o := range ops {
		s.history.begin(o)
		s.history.end(o)
	}
	return true
}

// flattenOne orders a clone to be flattened, or sometimes that this stops.
func (s *Sim) flattenOne(r *rand.Rand) error {
	var clones []*volume
	for _, v := range s.allVolumes() {
		if v.clone {
			clones = append(clones, v)
		}
	}
	if len(clones) == 0 {
		return nil
	}
	v := clones[r.IntN(len(clones))]
	m, err := s.metaClient("admin")
	if err != nil {
		return err
	}
	defer m.Close()
	ctx, cancel := context.WithTimeout(context.Background(), flattenTry)
	defer cancel()
	cancels := r.IntN(4) == 0
	_, err = m.Flatten(ctx, &metapb.FlattenRequest{Path: v.path, Cancel: cancels})
	s.trace.logf("cloner", "flattens volume %d, cancel %v: %v", v.number, cancels, err)
	return err
}
