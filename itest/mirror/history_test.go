package mirror

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"pstorage/backup/mirror"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/meta/mirrorpb"
)

var (
	firstSeed = flag.Uint64("seed", 1, "first seed of the random histories")
	seeds     = flag.Uint64("seeds", 2, "number of random histories")
)

const historyLength = 45

// version is the contents of all volumes of the group after some write.
type version struct {
	parent *version
	data   [][]byte
	tree   tree // of a followed directory
}

func (v *version) contains(older *version) bool {
	return older == nil || v != nil && (v == older || v.parent.contains(older))
}

func digest(data [][]byte) [sha256.Size]byte {
	return sha256.Sum256(fmt.Appendf(bytes.Join(data, nil), "%d", len(data[0])))
}

// history applies random operations and faults to one mirror, and compares both sites with a model.
type history struct {
	t         *testing.T
	random    *rand.Rand
	sites     [2]*site
	id        []byte
	volumes   []string
	directory string // that the mirror follows instead

	versions  map[[sha256.Size]byte]*version
	snapshots map[string]*version // by site and name; they never change
	tip       map[*site]*version  // what the site holds, or would hold after a promotion
	forced    bool                // since the sites were last equal
	consented map[*site]bool
	kept      []*version // in snapshots of diverged data
}

func TestRandomHistoriesLoseNoWrite(t *testing.T) {
	runHistories(t, func(h *history, east *site, seed uint64) {
		h.volumes = []string{fmt.Sprint("a", seed), fmt.Sprint("b", seed)}
		h.id = east.createMirror(fmt.Sprint("m", seed), 512*kib, h.volumes...)
		h.add(east, [][]byte{make([]byte, 512*kib), make([]byte, 512*kib)})
	})
}

func TestRandomHistoriesOfADirectoryHaveOnlyStatesThatExisted(t *testing.T) {
	runHistories(t, func(h *history, east *site, seed uint64) {
		h.directory = fmt.Sprint("d", seed)
		h.id = east.followDirectory(fmt.Sprint("m", seed), h.directory)
		h.addTree(east, tree{})
		h.changeTree(east)
	})
}

func runHistories(t *testing.T, begin func(h *history, east *site, seed uint64)) {
	t.Parallel()
	east, west := pairedSites(t)
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			east.t, west.t = t, t
			h := &history{t: t, random: rand.New(rand.NewPCG(seed, 0)), sites: [2]*site{east, west},
				versions: map[[sha256.Size]byte]*version{}, snapshots: map[string]*version{}, tip: map[*site]*version{}, consented: map[*site]bool{}}
			begin(h, east, seed)
			for range historyLength {
				h.step()
				h.check()
			}
			h.converge()
		})
	}
}

func (h *history) add(s *site, data [][]byte) {
	h.tip[s] = &version{parent: h.tip[s], data: data}
	h.versions[digest(data)] = h.tip[s]
}

func (h *history) role(s *site) mirrorpb.Role { return s.record(h.id).GetRole() }

// step prefers the operations that make sense for a site's role, but tries the others too.
func (h *history) step() {
	s := h.sites[h.random.IntN(2)]
	operations := map[mirrorpb.Role]string{
		mirrorpb.Role_PRIMARY:   "write write sync sync twice demote demote demote",
		mirrorpb.Role_DEMOTED:   "sync sync sync twice promote race resync resync write",
		mirrorpb.Role_SECONDARY: "promote promote race force force write",
	}
	choices := strings.Fields(operations[h.role(s)])
	if m := s.record(h.id); m.GetBase() == nil && m.GetRole() == mirrorpb.Role_SECONDARY || h.role(s.other) == mirrorpb.Role_PRIMARY && h.random.IntN(2) == 0 {
		s, choices = s.other, []string{"write", "sync", "sync"}
	}
	operation, fault := choices[h.random.IntN(len(choices))], h.random.IntN(7)
	switch fault {
	case 0:
		s.fuse.Store(h.random.Int64N(8))
	case 1:
		s.other.fuse.Store(h.random.Int64N(10))
	case 2:
		s.linkLife.Store(1 + h.random.Int64N(300*kib))
	}
	err := h.apply(s, operation)
	h.t.Logf("%s: %s, fault %d: %v", s.name, operation, fault, err)
	s.restart()
	s.other.restart()
}

func (h *history) apply(s *site, operation string) (err error) {
	ctx := h.t.Context()
	var others sync.WaitGroup
	defer others.Wait()
	switch operation {
	case "write":
		h.write(s)
	case "twice":
		others.Go(func() { _ = s.sync(h.id) })
		others.Go(func() { _ = s.other.sync(h.id) })
		fallthrough
	case "sync":
		return s.sync(h.id)
	case "demote":
		return s.Demote(ctx, h.id)
	case "race":
		others.Go(func() { _ = s.other.Promote(ctx, h.id, false) })
		fallthrough
	case "promote":
		return s.Promote(ctx, h.id, false)
	case "force":
		h.forced = true
		return s.Promote(ctx, h.id, true)
	case "resync":
		h.consented[s] = true
		return s.Resync(ctx, h.id)
	}
	return nil
}

// write changes all volumes of the group, if the site permits it.
func (h *history) write(s *site) {
	if m := s.record(h.id); m.GetRole() != mirrorpb.Role_PRIMARY || m.Incoming != nil {
		if m != nil && !h.isClosed(s) {
			h.t.Fatalf("%s permitted a change as %v", s.name, m)
		}
		return
	}
	if h.directory != "" {
		h.changeTree(s)
		return
	}
	data := slices.Clone(h.tip[s].data)
	for i, volume := range h.volumes {
		if data[i] = slices.Clone(data[i]); h.random.IntN(6) == 0 {
			data[i] = append(data[i], make([]byte, 128*kib+512)...)
			_, err := s.admin.ResizeVolume(h.t.Context(), volume, uint64(len(data[i])))
			s.must(err)
		}
		s.must(s.use(volume, func(d block.Device) {
			zeroed, length := 4*kib*h.random.IntN(100), 512*(1+h.random.IntN(400))
			at := 512 * h.random.IntN((len(data[i])-length)/512+1)
			clear(data[i][zeroed : zeroed+64*kib])
			copy(data[i][at:], noise(h.random, length))
			blocktest.Must(h.t, d, blocktest.Zero(block.WriteZeroes, int64(zeroed), 64*kib))
			blocktest.Must(h.t, d, blocktest.Write(int64(at), data[i][at:at+length]))
		}))
	}
	h.add(s, data)
}

func (h *history) isClosed(s *site) bool {
	if h.directory != "" {
		return h.isDirectoryClosed(s)
	}
	return s.use(h.volumes[0], func(block.Device) {}) != nil
}

// version reads the group, which must be as it was after some write.
func (h *history) version(what string, read func(volume string) []byte) *version {
	var data [][]byte
	for _, volume := range h.volumes {
		data = append(data, read(volume))
	}
	v := h.versions[digest(data)]
	if v == nil {
		h.t.Fatalf("%s has contents that never existed", what)
	}
	return v
}

func (h *history) snapshot(s *site, name string) *version {
	key := s.name + "@" + name
	if h.snapshots[key] == nil {
		h.snapshots[key] = h.version(key, func(volume string) []byte { return s.readSnapshot(volume, name) })
	}
	return h.snapshots[key]
}

func (h *history) check() {
	primaries := 0
	for _, s := range h.sites {
		if m := s.record(h.id); m != nil && h.directory != "" {
			h.checkDirectory(s, m)
		} else if m != nil {
			h.checkSite(s, m)
		}
		if h.role(s) == mirrorpb.Role_PRIMARY {
			primaries++
		}
	}
	if primaries == 2 && !h.forced {
		h.t.Fatal("both sites are primary without force")
	}
	for _, s := range h.sites {
		m := s.record(h.id)
		if m.GetRole() == mirrorpb.Role_PRIMARY && !h.forced && !h.consented[s.other] && !h.tip[s].contains(h.tip[s.other]) {
			h.t.Fatalf("%s became primary without the writes of its peer", s.name)
		}
		if m.GetStandoff() == mirrorpb.Standoff_DIVERGED && h.tip[s.other].contains(h.tip[s]) {
			h.t.Fatalf("%s reports a split brain, but its peer has all its writes", s.name)
		}
	}
	held := append([]*version{h.tip[h.sites[0]], h.tip[h.sites[1]]}, h.kept...)
	for _, v := range h.versions {
		if !slices.ContainsFunc(held, func(tip *version) bool { return tip.contains(v) }) {
			h.t.Fatal("a write is neither at a site nor in a snapshot of diverged data")
		}
	}
}

func (h *history) checkSite(s *site, m *mirrorpb.Mirror) {
	var newest *version
	for _, p := range m.Points() {
		newest = h.snapshot(s, mirrorpb.SnapshotName(p.Id))
	}
	if m.Role != mirrorpb.Role_PRIMARY {
		h.tip[s] = newest
	} else if m.Incoming == nil && h.version(s.name, s.read) != h.tip[s] {
		h.t.Fatalf("the volumes of %s have the wrong version", s.name)
	}
	snapshots, err := s.admin.ListSnapshots(h.t.Context(), h.volumes[0])
	s.must(err)
	for _, snapshot := range snapshots {
		if !strings.HasPrefix(snapshot.Name, "diverged-") {
			continue
		}
		if h.kept = append(h.kept, h.snapshot(s, snapshot.Name)); !h.consented[s] {
			h.t.Fatalf("the writes of %s were replaced without consent", s.name)
		}
	}
}

// converge does what an administrator would, without faults or force, and expects equal sites.
func (h *history) converge() {
	ctx := h.t.Context()
	winner := h.sites[0]
	if h.role(winner) != mirrorpb.Role_PRIMARY && (h.role(winner.other) == mirrorpb.Role_PRIMARY || winner.record(h.id).Role == mirrorpb.Role_SECONDARY) {
		winner = winner.other
	}
	loser := winner.other
	if loser.record(h.id) != nil {
		loser.must(loser.Demote(ctx, h.id))
		h.check()
		h.consented[loser] = true
		err := loser.Resync(ctx, h.id)
		if errors.Is(err, mirror.ErrNoConflict) {
			err = loser.sync(h.id)
		}
		loser.must(err)
	}
	winner.must(winner.Promote(ctx, h.id, false))
	h.check()
	for range 2 { // the first run may only finish an older point
		winner.must(winner.sync(h.id))
	}
	if h.check(); h.tip[winner] != h.tip[loser] || h.role(loser) != mirrorpb.Role_SECONDARY {
		h.t.Fatalf("the sites differ: %v and %v", winner.record(h.id), loser.record(h.id))
	}
	if h.directory != "" {
		h.checkFailover(winner)
		return
	}
	for _, s := range h.sites {
		snapshots, err := s.admin.ListSnapshots(ctx, h.volumes[1])
		s.must(err)
		own := 0
		for _, snapshot := range snapshots {
			own += strings.Count(snapshot.Name, "mirror-")
		}
		if own != 1 {
			h.t.Errorf("%s has %d snapshots of the mirror", s.name, own)
		}
	}
}
