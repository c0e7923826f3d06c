package backupops

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"pstorage/admin/views"
	"pstorage/backup/objects"
	"pstorage/backup/objects/objectstest"
	"pstorage/backup/repo"
	"pstorage/backup/retention"
	"pstorage/internal/wwid"
	"pstorage/itest/harness/effort"
	"pstorage/meta/metapb"
	"pstorage/meta/targetpb"
)

const (
	directoryNames, volumeNames = 2, 3
	sharedIQN                   = "iqn.2014-04.com.pstorage:t"
)

// modelCluster is a namespace of tenants' directories, with one target. All have the same name.
type modelCluster struct {
	Cluster
	id      uuid.UUID
	tenants [directoryNames]*tenant
}

type tenant struct {
	number  uint64 // also its quota
	volumes [volumeNames]uuid.UUID
}

func volumeName(d, v int) string { return fmt.Sprintf("d%d/v%d", d, v) }

func (c *modelCluster) Lookup(_ context.Context, _ string, in *metapb.LookupRequest) (*metapb.FileInfo, error) {
	t, f := c.tenants[in.Path[2]-'0'], &metapb.FileInfo{Path: in.Path}
	if len(in.Path) == len("/d0") {
		f.Directory, f.Identity, f.Quotas = true, t.number, []*metapb.Quota{{Path: in.Path, Limit: t.number}}
	} else if id := t.volumes[in.Path[5]-'0']; strings.HasPrefix(in.Path, "/d0") {
		f.Uuid, f.Target = id[:], sharedIQN
	} else {
		f.Uuid = id[:]
	}
	return f, nil
}

func (c *modelCluster) OwnTenantLimits(_ context.Context, directory string) (map[string]uint64, error) {
	return map[string]uint64{"volumes": c.tenants[directory[2]-'0'].number}, nil
}

// Target serves the volumes of whichever tenant has the first directory.
func (c *modelCluster) Target(context.Context, string) (*targetpb.Target, error) {
	t := &targetpb.Target{Name: sharedIQN}
	for v := range volumeNames {
		t.Luns = append(t.Luns, &targetpb.Lun{Number: uint32(v), Path: "/" + volumeName(0, v)})
	}
	return t, nil
}

// fact is what was true when a backup was made.
type fact struct {
	*repo.Backup
	cluster *modelCluster
	tenant  uint64
	volume  uuid.UUID
	luns    [volumeNames]uuid.UUID
}

// world has clusters that back up to one repository while their names are reused.
type world struct {
	t *testing.T
	Catalog
	rnd      *rand.Rand
	legacy   bool // backups lack the UUIDs that 0.5 has added
	clusters []*modelCluster
	facts    []fact // oldest first
	counter  uint64
}

// oldStore has an ancient configuration, so that backups with early dates do not look copied.
type oldStore struct{ objects.Store }

func (s oldStore) List(ctx context.Context, prefix string) iter.Seq2[objects.Info, error] {
	return func(yield func(objects.Info, error) bool) {
		for info, err := range s.Store.List(ctx, prefix) {
			if info.Key == "config" {
				info.Modified = time.Time{}
			}
			if !yield(info, err) {
				return
			}
		}
	}
}

func newWorld(t *testing.T) *world { return newWorldIn(t, oldStore{objectstest.NewMemory()}) }

func newWorldIn(t *testing.T, store objects.Store) *world {
	r, err := repo.Init(t.Context(), store, []byte("secret"))
	w := &world{t: t, Repo: r}
	w.must(err)
	return w
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) newUUID() uuid.UUID {
	w.counter++
	return uuid.NewSHA1(uuid.Nil, fmt.Append(nil, w.counter))
}

func (w *world) newTenant() *tenant {
	t := &tenant{volumes: [...]uuid.UUID{w.newUUID(), w.newUUID(), w.newUUID()}}
	t.number = w.counter
	return t
}

// store writes a backup that is a minute newer than the one before.
func (w *world) store(d repo.Description, metadata any, data []byte) *repo.Backup {
	w.counter++
	d.Created = time.Unix(int64(w.counter)*60, 0)
	d.Metadata, _ = json.Marshal(metadata)
	b, err := w.Repo.Create(w.t.Context(), repo.Source{Description: d, Device: bytesDevice(data)})
	w.must(err)
	return b
}

func (w *world) backUp(c *modelCluster, d, v int) {
	ctx, name := w.t.Context(), volumeName(d, v)
	f, _ := c.Lookup(ctx, "", &metapb.LookupRequest{Path: "/" + name})
	data, err := newDescriber(c, Origin{Cluster: "prod", ClusterID: c.id}).describe(ctx, &Item{Name: name, File: f}, 0)
	var m Metadata
	if w.must(errors.Join(err, json.Unmarshal(data, &m))); w.legacy {
		m.Directories[0].UUID, m.Target = "", nil
	}
	b := w.store(repo.Description{Volume: name, Group: repo.ID(w.newUUID()), GroupSize: 1}, m, nil)
	w.facts = append(w.facts, fact{b, c, c.tenants[d].number, c.tenants[d].volumes[v], c.tenants[0].volumes})
}

func (w *world) step() {
	c, d, v := w.clusters[w.rnd.IntN(len(w.clusters))], w.rnd.IntN(directoryNames), w.rnd.IntN(volumeNames)
	switch w.rnd.IntN(12) {
	case 0:
		c.tenants[d].volumes[v] = w.newUUID()
	case 1:
		a, b := &c.tenants[d].volumes[v], &c.tenants[w.rnd.IntN(directoryNames)].volumes[w.rnd.IntN(volumeNames)]
		*a, *b = *b, *a
	case 2:
		c.tenants[d] = w.newTenant()
	case 3:
		c.tenants[0], c.tenants[1] = c.tenants[1], c.tenants[0]
	case 4: // a drill, or a recovery that replaces the original
		restored := &modelCluster{id: w.newUUID(), tenants: [...]*tenant{new(*c.tenants[0]), new(*c.tenants[1])}}
		w.clusters = append(w.clusters[w.rnd.IntN(2):], restored)
	default:
		w.backUp(c, d, v)
	}
}

// last returns the most recent fact that matches.
func (w *world) last(matches func(fact) bool) fact {
	for _, f := range slices.Backward(w.facts) {
		if matches(f) {
			return f
		}
	}
	return fact{}
}

func (w *world) factOf(b *repo.Backup) fact { return w.last(func(f fact) bool { return f.ID == b.ID }) }

func (w *world) checkRecovery(c *modelCluster, id string) {
	p, err := w.PlanRestoreAll(w.t.Context(), id, false)
	w.must(err)
	owner := func(name string) fact {
		return w.last(func(f fact) bool { return f.cluster == c && f.Volume[:2] == name[:2] })
	}
	for _, b := range p.Chosen {
		f, tenant := w.factOf(b), owner(b.Volume).tenant
		if d := p.directories["/"+b.Volume[:2]]; f.cluster != c || d.Quota != tenant || d.TenantLimits["volumes"] != tenant {
			w.t.Errorf("%s is from another cluster, or gets another tenant's limits", b.Volume)
		}
		if w.legacy {
			continue
		}
		if f.tenant != tenant {
			w.t.Errorf("tenant %d gets %s of tenant %d", tenant, b.Volume, f.tenant)
		}
		if m, _ := MetadataOf(b); m.Target != nil {
			luns := w.last(func(f fact) bool { return f.cluster == c && f.Volume[:2] == "d0" }).luns
			if slices.ContainsFunc(p.Targets[sharedIQN].LUNs, func(l LUNRecord) bool { return l.isOf(b) && luns[l.Number] != f.volume }) {
				w.t.Errorf("%s gets the LUN of another volume", b.Volume)
			}
		}
		if newest := w.last(func(o fact) bool { return o.cluster == c && o.volume == f.volume }); newest.ID != b.ID {
			w.t.Errorf("%s is restored from an old backup", b.Volume)
		}
	}
	for _, f := range w.facts {
		current := f.cluster == c && f.tenant == owner(f.Volume).tenant &&
			f.ID == w.last(func(o fact) bool { return o.cluster == c && (o.volume == f.volume || o.Volume == f.Volume) }).ID
		if current && !slices.ContainsFunc(p.Chosen, func(b *repo.Backup) bool { return b.ID == f.ID }) {
			w.t.Errorf("%s is not restored: %q", f.Volume, p.Warnings)
		}
	}
}

// checkRestores restores each name and UUID to a cluster that has backed it up.
func (w *world) checkRestores(c *modelCluster, id string) {
	catalog := Catalog{Repo: w.Repo, Destination: id, Warn: func(string) {}}
	for _, f := range w.facts {
		for _, name := range []string{f.Volume, f.Volume + "@latest", "@" + f.volume.String()} {
			if f.cluster != c {
				break
			}
			b, err := catalog.Find(w.t.Context(), name, "")
			if err != nil && !errors.Is(err, ErrInvalid) || err == nil && (w.factOf(b).cluster != c || name == f.Volume && w.factOf(b).volume != f.volume) {
				w.t.Errorf("%s selects a backup of another volume or cluster: %v", name, err)
			}
		}
	}
}

func (w *world) checkRetention() {
	all, err := w.Inventory(w.t.Context())
	w.must(err)
	expired, err := all.Expired(RetentionOptions{Policy: retention.Policy{Last: 1}})
	w.must(err)
	for _, b := range expired {
		if f := w.factOf(b); w.last(func(o fact) bool { return o.cluster == f.cluster && o.volume == f.volume }).ID == b.ID {
			w.t.Errorf("the last backup of %s expires", b.Volume)
		}
	}
}

func (w *world) reset(seed uint64) {
	for _, f := range w.facts {
		w.must(w.Repo.Delete(w.t.Context(), f.Backup))
	}
	w.facts, w.counter, w.rnd = nil, 0, rand.New(rand.NewPCG(seed, 92))
	w.clusters = []*modelCluster{{id: w.newUUID(), tenants: [...]*tenant{w.newTenant(), w.newTenant()}}}
}

func TestReusedNamesNeverPassForIdentities(t *testing.T) {
	w := newWorld(t)
	for seed := range effort.Seeds(t, 40) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			w.t, w.legacy = t, seed%4 == 3
			for w.reset(seed); len(w.facts) < 14; {
				w.step()
			}
			ids := map[*modelCluster]string{}
			for _, f := range w.facts {
				ids[f.cluster] = View(f.Backup).ClusterID
			}
			for c, id := range ids {
				w.checkRecovery(c, id)
				w.checkRestores(c, id)
			}
			if _, err := w.PlanRestoreAll(t.Context(), "prod", false); (len(ids) > 1) != errors.Is(err, ErrInvalid) {
				t.Errorf("the name of the clusters %v: %v", slices.Collect(maps.Values(ids)), err)
			}
			w.checkRetention()
		})
	}
}

func TestARecoveryWarnsOfWhatItCannotTell(t *testing.T) {
	w := newWorld(t)
	w.reset(0)
	c := w.clusters[0]
	wantWarning := func(want string) {
		t.Helper()
		p, err := w.PlanRestoreAll(t.Context(), View(w.facts[0].Backup).ClusterID, false)
		if w.must(err); !strings.Contains(strings.Join(p.Warnings, "\n"), want) {
			t.Errorf("no warning contains %q: %q", want, p.Warnings)
		}
	}
	w.legacy = true
	w.backUp(c, 1, 0)
	c.tenants[1] = w.newTenant()
	w.backUp(c, 1, 1)
	wantWarning("d1/v0 may belong to an earlier directory")

	w.backUp(&modelCluster{id: w.newUUID(), tenants: c.tenants}, 1, 1)
	wantWarning("another cluster has newer backups of path d1/v1")
	if _, err := w.Find(t.Context(), "d1/v1", ""); !errors.Is(err, ErrInvalid) {
		t.Errorf("without a way to warn: %v", err)
	}
	warned := false
	w.Warn = func(string) { warned = true }
	if b, err := w.Find(t.Context(), "d1/v1", ""); err != nil || b.ID != w.facts[2].ID || !warned {
		t.Errorf("%v; warned: %v", err, warned)
	}
}

func TestAnOldListingHidesNoNewerVolumeAndACheckDecodesEveryListing(t *testing.T) {
	w := newWorld(t)
	volume, directory := Metadata{Version: 1, ClusterID: "c", UUID: "v"}, Metadata{Version: 2, ClusterID: "c", UUID: "d", Directory: true}
	unreadable := w.store(repo.Description{Volume: "vms/"}, directory, []byte(`{"path":"../x"}`))
	together := repo.Description{Volume: "vms/db", Group: repo.ID{1}, GroupSize: 2}
	listing, err := encodeListing([]Entry{{Path: ".", Type: typeDirectory}, {Path: "\u202aiso", Type: typeFile},
		{Path: "db", Type: typeVolume, Backup: w.store(together, volume, nil).ID}})
	w.must(err)
	together.Volume = "vms/"
	w.store(together, directory, listing)
	newest := w.store(repo.Description{Volume: "vms/db", Group: repo.ID{2}, GroupSize: 1}, volume, nil)

	p, err := w.PlanRestoreAll(t.Context(), "", false)
	if w.must(err); len(p.Chosen) != 2 || p.Chosen[1].ID != newest.ID || !strings.Contains(fmt.Sprint(p.Warnings), "different instants") {
		t.Errorf("%+v, %q", views.Map(p.Chosen, View), p.Warnings)
	}
	all, err := w.Repo.All(t.Context())
	w.must(err)
	if unusable, err := w.Decode(t.Context(), all, true); err != nil || len(unusable) != 1 || unusable[0].Backup.ID != unreadable.ID {
		t.Errorf("%v: %+v", err, unusable)
	}
}

func TestARecoveryNamesTheVolumesThatTheirScheduleHasPassedOver(t *testing.T) {
	w := newWorld(t)
	warningsAfter := func(names ...string) string {
		for _, name := range names {
			w.store(repo.Description{Volume: name}, Metadata{Version: 1, ClusterID: "c", UUID: name, Schedule: "nightly"}, nil)
		}
		p, err := w.PlanRestoreAll(t.Context(), "", false)
		w.must(err)
		return strings.Join(p.Warnings, "\n")
	}
	if got := warningsAfter("gone", "a", "b", "a", "gone", "b"); got != "" {
		t.Error(got)
	}
	if got := warningsAfter("a", "b"); !strings.Contains(got, "backups of path gone ended") {
		t.Errorf("got %q", got)
	}
}

func TestARecoveryUsesNoFormerNameOfADisplacedVolume(t *testing.T) {
	w := newWorld(t)
	backUp := func(name, id string) *repo.Backup {
		return w.store(repo.Description{Volume: name}, Metadata{Version: 1, ClusterID: "c", UUID: id}, nil)
	}
	listing, err := encodeListing([]Entry{{Path: ".", Type: typeDirectory}, {Path: "new", Type: typeVolume, Backup: backUp("vms/new", "x").ID}})
	w.must(err)
	w.store(repo.Description{Volume: "vms/"}, Metadata{Version: 2, ClusterID: "c", UUID: "d", Directory: true}, listing)
	last := backUp("db", "x")
	backUp("db", "y")
	p, err := w.PlanRestoreAll(t.Context(), "", false)
	if w.must(err); len(p.Chosen) != 2 || !strings.Contains(fmt.Sprint(p.Warnings), Name(last)) {
		t.Errorf("%v, %q", views.Map(p.Chosen, Name), p.Warnings)
	}
}

func TestARecoveryRestoresBothVolumesOfANameSwap(t *testing.T) {
	w := newWorld(t)
	backUp := func(name, id string) *repo.Backup {
		return w.store(repo.Description{Volume: name}, Metadata{Version: 1, ClusterID: "c", UUID: id}, nil)
	}
	expect := func(want ...string) {
		t.Helper()
		p, err := w.PlanRestoreAll(t.Context(), "", false)
		w.must(err)
		rec := w.NewRecovery(nil, p, nil, false)
		if got := views.Map(p.Chosen, func(b *repo.Backup) string { return volumeUUID(b) + ":" + rec.Destination(b) }); !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	x := backUp("blue", "x")
	backUp("green", "y")
	backUp("blue", "y")
	expect("y:blue", "x:"+displacedName(x))
	backUp("green", "y") // they were swapped back
	expect("y:green", "x:"+displacedName(x))
	backUp("blue", "x")
	expect("x:blue", "y:green")
}

// Retention leaves the last group of an ended series incomplete, while an older one can be whole.
func TestARecoveryUsesAnOlderGroupOnlyIfThatAddsConsistency(t *testing.T) {
	w := newWorld(t)
	backUp := func(group byte, size int, names ...string) {
		var member repo.ID
		for _, name := range names {
			d := repo.Description{Volume: name, Group: repo.ID{group}, GroupSize: size}
			listing, err := encodeListing([]Entry{{Path: ".", Type: typeDirectory}, {Path: "v", Type: typeVolume, Backup: member}})
			w.must(err)
			member = w.store(d, Metadata{Version: 2, ClusterID: "c", UUID: name, Directory: IsListing(name)}, listing).ID
		}
	}
	wantGroup := func(group byte) {
		t.Helper()
		p, err := w.PlanRestoreAll(t.Context(), "", false)
		w.must(err)
		for _, b := range p.Chosen {
			if b.Group[0] != group {
				t.Errorf("%s is from group %d, want %d", b.Volume, b.Group[0], group)
			}
		}
	}
	backUp(1, 3, "a", "d/v", "d/")
	backUp(2, 4, "a", "d/v", "d/")
	wantGroup(2)
	backUp(3, 3, "a", "d/v", "d/")
	backUp(4, 3, "a")
	wantGroup(3)
	backUp(5, 4, "d/v", "a", "d/") // the listing names no usable backup of its volume
	wantGroup(3)
}

func TestAFormerNameWarnsOfNewerBackups(t *testing.T) {
	w := newWorld(t)
	id := w.newUUID().String()
	backUp := func(name, id string) *repo.Backup {
		return w.store(repo.Description{Volume: name}, Metadata{Version: 1, ClusterID: "c", UUID: id}, nil)
	}
	other, old := backUp("other", w.newUUID().String()), backUp("d/old", id)
	last := backUp("new", id)
	backUp("new", w.newUUID().String()) // the new name was reused in turn
	expect := func(name string, want *repo.Backup, warns bool) {
		warning := ""
		w.Warn = func(text string) { warning += text }
		b, err := w.FindReadable(t.Context(), name, "")
		if w.must(err); b.ID != want.ID || (warning != "") != warns || warns && !strings.Contains(warning, Name(last)) {
			t.Errorf("%s selects %s, with the warning %q", name, Name(b), warning)
		}
	}
	expect("d/old", old, true)
	expect(Name(old), old, false)
	expect("d/old@"+id, last, false)
	expect("other", other, false)
	p, err := w.PlanRestorePath(t.Context(), "d", "")
	if w.must(err); !strings.Contains(fmt.Sprint(p.Warnings), Name(last)) {
		t.Errorf("a restore of the directory warns of %q", p.Warnings)
	}
	w.Before = last.Created
	expect("d/old", old, false)
}

func TestOnlyALUNWithTheNewWWIDIsHiddenFromOlderVersions(t *testing.T) {
	c := &modelCluster{tenants: [directoryNames]*tenant{{}}}
	for serial, want := range map[[16]byte]int{{1}: metadataVersion, wwid.Mark([16]byte{1}): sanVersion} {
		f := &metapb.FileInfo{Path: "/d0/v0", Target: sharedIQN, Serial: serial[:]}
		data, err := newDescriber(c, Origin{}).describe(t.Context(), &Item{Name: "d0/v0", File: f}, 0)
		if m, _ := MetadataOf(withMetadata("d0/v0", data)); err != nil || m.Version != want {
			t.Errorf("%s, %v", data, err)
		}
	}
}
