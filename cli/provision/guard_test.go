package provision

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/google/uuid"
	"google.golang.org/grpc"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/plan"
	"pstorage/cs"
	"pstorage/cs/drive"
	"pstorage/cs/journal"
	"pstorage/cs/luks"
	"pstorage/internal/gate"
	"pstorage/itest/harness/effort"
	"pstorage/itest/harness/loopdisk"
	"pstorage/meta"
	"pstorage/meta/metapb"
)

var clusterID = uuid.MustParse("11111111-2222-3333-4444-555555555555")

// registrar gives every new chunk server the ID 1025.
type registrar struct{ metapb.MetaClient }

func (registrar) CreateServer(context.Context, *metapb.CreateServerRequest, ...grpc.CallOption) (*metapb.CreateServerReply, error) {
	return &metapb.CreateServerReply{Id: 1025, Cluster: "pcs1", ClusterId: clusterID[:]}, nil
}

func createServer(t *testing.T, o cs.CreateOptions) {
	t.Helper()
	o.Meta = registrar{}
	_, err := cs.Create(t.Context(), o)
	check(t, err)
}

// guardOf returns a guard whose cluster has chunk server 1025 on host a, in a state.
func guardOf(env *cmdutil.Env, state string, offline uint64) Guard {
	return Guard{Env: env, ask: func(context.Context) (views.Status, error) {
		if state == "unreachable" {
			return views.Status{}, errors.New("no answer")
		}
		return views.Status{ClusterID: clusterID.String(), Chunks: views.Chunks{Offline: offline},
			CS: []views.CS{{ID: 1025, Host: "a", Status: state}}, MDS: []views.MDS{{ID: 1, Status: "unavail"}}}, nil
	}}
}

func holding(role Role, id uint64, cluster uuid.UUID, clean bool) Holdings {
	return Holdings{id: "volume", clean: clean, Servers: []Resident{{Role: role, ID: id, Cluster: "pcs1", ClusterID: cluster}}}
}

func TestOnlyDataThatNoClusterNeedsIsErased(t *testing.T) {
	env, other := newHost(t), uuid.New()
	everything := []string{"volume", "1", "1025", clusterID.String(), other.String()}
	chunks := holding(ChunkServer, 1025, clusterID, true)
	const never = "never"
	for name, c := range map[string]struct {
		Holdings
		state    string
		offline  uint64
		override string // empty: none is needed
	}{
		"active":             {holding(ChunkServer, 1025, clusterID, false), "active", 0, never},
		"a copy":             {chunks, "active", 0, "volume"},
		"down":               {chunks, "offline", 0, never},
		"dropped":            {chunks, "dropped", 0, ""},
		"dropped too early":  {chunks, "dropped", 1, "1025"},
		"unknown":            {holding(ChunkServer, 1026, clusterID, true), "active", 0, "1026"},
		"no answer":          {chunks, "unreachable", 0, clusterID.String()},
		"a namesake cluster": {holding(ChunkServer, 1025, other, true), "dropped", 0, other.String()},
		"metadata":           {holding(Metadata, 1, clusterID, true), "active", 0, never},
		"removed metadata":   {holding(Metadata, 2, clusterID, true), "active", 0, ""},
		"a journal":          {Holdings{id: "volume", Journals: map[journal.ID]string{{}: "j"}}, "active", 0, "volume"},
		"unreadable":         {Holdings{id: "volume", Doubt: os.ErrInvalid}, "active", 0, "volume"},
		"raw data":           {Holdings{id: "volume", opaque: true}, "active", 0, ""},
		"raw, a server down": {Holdings{id: "volume", opaque: true}, "inactive", 0, "volume"},
		"raw, no answer":     {Holdings{id: "volume", opaque: true}, "unreachable", 0, "volume"},
	} {
		open := func(abandon ...string) error {
			g := guardOf(env, c.state, c.offline)
			g.Abandon = abandon
			checks := g.erasure("sdb", c.Holdings)
			_, err := gate.Open(t.Context(), "sdb", checks[0], checks[1:]...)
			return err
		}
		err := open(slices.DeleteFunc(slices.Clone(everything), func(id string) bool { return id == c.override })...)
		text := fmt.Sprint(open())
		switch {
		case c.override == "" && open() != nil, c.override != "" && err == nil,
			strings.Count(text, "--erase") != strings.Count(text, "omit --erase"):
			t.Errorf("%s: %s; with the other IDs: %v", name, text, err)
		case c.override != "" && c.override != never && (open(c.override) != nil || !strings.HasSuffix(text, "--abandon "+c.override)):
			t.Errorf("%s: %s; with its ID: %v", name, text, open(c.override))
		}
	}
}

func TestADiskIsMountedOnlyIfNoOtherHostCanHaveIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			state, host           string
			clean, takeOver, want bool
		}{
			{"active", "b", false, true, false},
			{"active", "a", true, true, false},
			{"failing", "b", false, true, false},
			{"inactive", "b", false, false, false}, // it may hang
			{"offline", "b", false, false, false},
			{"unreachable", "a", false, false, false},
			{"inactive", "b", true, false, true},
			{"inactive", "b", false, true, true},
			{"inactive", "a", false, false, false}, // reinstalled after a crash, or a namesake
			{"inactive", "a", false, true, true},
		} {
			env := newHost(t)
			check(t, host.AppendLine(env.Layout().HostID(), c.host))
			g := guardOf(env, c.state, 0)
			g.TakeOver = c.takeOver
			if err := g.mayMount(t.Context(), "sdb", holding(ChunkServer, 1025, clusterID, c.clean)); (err == nil) != c.want {
				t.Errorf("%+v: %v", c, err)
			}
		}
	})
}

// mountedBy returns a volume that a host has not unmounted. "this" and "reinstalled" are this host.
func mountedBy(t *testing.T, env *cmdutil.Env, owner string) Holdings {
	t.Helper()
	me, err := ThisOwner(env)
	check(t, err)
	h := holding(ChunkServer, 1025, clusterID, false)
	h.Volume.Type = "ext4"
	h.owner = map[string]drive.Owner{"this": {ID: me.ID, Name: "old-name"}, "reinstalled": {ID: "1", Name: me.Name},
		"other": {ID: "2", Name: me.Name + "2"}}[owner]
	return h
}

func TestTheOwnerOnTheDiskOutweighsTheClustersLastWord(t *testing.T) {
	for _, c := range []struct {
		state, host, owner string // the server has last run on host a
		mount, erase       bool
	}{
		{"inactive", "a", "other", false, false},       // it has yet to start the server
		{"inactive", "a", "reinstalled", false, false}, // it may be a namesake that hangs
		{"inactive", "b", "reinstalled", false, false},
		{"inactive", "b", "this", true, false},
		{"unreachable", "a", "this", true, false},
		{"unreachable", "a", "reinstalled", false, false},
		{"active", "a", "this", false, false},
		{"dropped", "a", "other", false, false},
		{"dropped", "b", "none", false, false},
		{"dropped", "a", "none", false, false},
		{"dropped", "a", "reinstalled", false, false},
		{"dropped", "b", "this", true, true},
	} {
		env := newHost(t)
		check(t, host.AppendLine(env.Layout().HostID(), c.host))
		g, h := guardOf(env, c.state, 0), mountedBy(t, env, c.owner)
		checks := g.erasure("sdb", h)
		_, errErase := gate.Open(t.Context(), "sdb", checks[0], checks[1:]...)
		if errMount := g.mayMount(t.Context(), "sdb", h); (errMount == nil) != c.mount || (errErase == nil) != c.erase {
			t.Errorf("%+v: mount: %v; erase: %v", c, errMount, errErase)
		}
	}
}

func TestReplacingADiskInPlaceVouchesOnlyForItsOwnServer(t *testing.T) {
	env := newHost(t)
	for name, h := range map[string]Holdings{
		"failed":          {id: "volume", Doubt: os.ErrInvalid},
		"with a journal":  {id: "volume", clean: true, Journals: map[journal.ID]string{{}: "j"}},
		"has since moved": mountedBy(t, env, "other"),
	} {
		g := guardOf(env, "dropped", 0)
		g.released = "volume"
		checks := g.erasure("sdb", h)
		if _, err := gate.Open(t.Context(), "sdb", checks[0], checks[1:]...); (err == nil) != (name == "failed") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestAServerIsFoundWithoutItsPartitionTable(t *testing.T) {
	env, ctx, d := newHost(t), t.Context(), loopdisk.New(t).Plug("")
	dir, steps, err := Steps(ctx, env, d.Device, Metadata, Options{})
	check(t, err)
	check(t, steps.Run(ctx, env, plan.Options{}))
	createServer(t, cs.CreateOptions{Dir: dir})
	check(t, errors.Join(drive.Unmount(filepath.Dir(dir)), drive.RemoveMountPoint(filepath.Dir(dir))))
	d.Shell(`wipefs -qaf "$DISK"`)
	if _, _, err := Steps(ctx, newHost(t), d.Device, Metadata, Options{Erase: true}); !strings.Contains(fmt.Sprint(err), "chunk server 1025") {
		t.Error(err)
	}
}

func TestServersAndJournalsAreFoundUnderAnyName(t *testing.T) {
	root := t.TempDir()
	createServer(t, cs.CreateOptions{Dir: root, Journal: root + "/ssd/x", JournalSize: 32 << 20})
	createServer(t, cs.CreateOptions{Dir: root + "/srv/a/b/c/store"})
	check(t, meta.Create(root+"/m", meta.CreateOptions{Cluster: "other", Address: "127.0.0.1:2510"}))
	check(t, errors.Join(host.AppendLine(root+"/diary/journal", "text"), host.AppendLine(root+"/diary/identity", "text")))
	h := Search(t.Context(), root)
	info, err := cs.Journal(root)
	check(t, errors.Join(err, h.Doubt))
	dirs := views.Map(h.Servers, func(r Resident) string { return r.Dir })
	if !slices.Equal(dirs, []string{".", "m", "srv/a/b/c/store"}) || len(h.Journals) != 1 || h.Journals[info.ID] != "ssd/x" {
		t.Errorf("%+v", h)
	}

	check(t, errors.Join(host.AppendLine(filepath.Join(cs.ChunksDir(root), "00/chunk"), "data"), os.Remove(root+"/identity")))
	if Search(t.Context(), root).Doubt == nil {
		t.Error("chunk files without an identity were overlooked")
	}
}

func survey(t *testing.T, env *cmdutil.Env, loop *loopdisk.Disk) Holdings {
	t.Helper()
	device, err := drive.Find(loop.Device)
	check(t, err)
	claim, err := device.Claim(t.Context())
	check(t, err)
	defer claim.Release()
	return Survey(t.Context(), env, claim)[0]
}

func TestASurveyTellsWhetherAnotherHostHasTheDiskMounted(t *testing.T) {
	for _, mkfs := range []string{"mkfs.ext4", "mkfs.ext4 -O ^has_journal", "mkfs.xfs"} {
		env, dir, first, second := newHost(t), t.TempDir(), loopdisk.New(t).Plug(""), loopdisk.New(t)
		first.Shell(mkfs + ` -q "$DISK"; mount "$DISK" ` + dir)
		createServer(t, cs.CreateOptions{Dir: dir + "/data"})
		first.Shell(`umount ` + dir + `; rmdir ` + dir + `; mkdir ` + dir) // also in other tests' namespaces
		if h := survey(t, env, first); !h.clean || len(h.Servers) != 1 {
			t.Errorf("%s, unmounted: %+v", mkfs, h)
		}
		first.Shell(`mount "$DISK" ` + dir + `; touch ` + dir + `/file; sync -f ` + dir + `; cp --sparse=always "$FILE" ` + second.File)
		if h := survey(t, env, second.Plug("")); h.clean || len(h.Servers) != 1 {
			t.Errorf("%s, mounted: %+v", mkfs, h)
		}
		first.Detach()
	}
}

func TestADiskIsCheckedAgainAfterTheWaitForTheCluster(t *testing.T) {
	env, dir, d := newHost(t), t.TempDir(), loopdisk.New(t)
	createServer(t, cs.CreateOptions{Dir: dir})
	d.Shell(`mkfs.ext4 -q -d ` + dir + ` "$FILE"`)
	device, err := drive.Find(d.Plug("").Device)
	check(t, err)
	claim, err := device.Claim(t.Context())
	check(t, err)
	defer claim.Release()
	g := Guard{Env: env, ask: func(context.Context) (views.Status, error) {
		d.Shell(`debugfs -w -R 'feature needs_recovery' "$FILE"`) // as another host's mount does
		return views.Status{}, errors.New("no answer")
	}}
	if err := g.MayMount(t.Context(), claim, claim.Content.Volumes[0]); !strings.Contains(fmt.Sprint(err), "has just mounted") {
		t.Error(err)
	}
}

func TestTheGateIsAskedAgainAfterTheConfirmation(t *testing.T) {
	env, ctx, dir, d := newHost(t), t.Context(), t.TempDir(), loopdisk.New(t).Plug("")
	d.Shell(`mkfs.ext4 -q "$DISK"`)
	_, steps, err := Steps(ctx, env, d.Device, Metadata, Options{Erase: true})
	check(t, err)
	d.Shell(`mount "$DISK" ` + dir)
	createServer(t, cs.CreateOptions{Dir: dir})
	d.Shell("umount " + dir + "; rmdir " + dir)
	if err := steps.Run(ctx, env, plan.Options{Yes: true}); !errors.Is(err, gate.ErrCannotTell) || len(survey(t, env, d).Servers) != 1 {
		t.Fatal(err)
	}
	_, steps, err = Steps(ctx, env, d.Device, Metadata, Options{Abandon: []string{clusterID.String()}})
	check(t, err)
	check(t, steps[:1].Run(ctx, env, plan.Options{Yes: true}))
}

func TestALockedDiskIsInDoubtUntilItsKeySlotsAreErased(t *testing.T) {
	effort.Tools(t, "cryptsetup")
	env, ctx, d := newHost(t), t.Context(), loopdisk.New(t).Plug("")
	header := luks.Device{Path: d.Device, UUID: uuid.NewString()}
	check(t, header.Format(ctx, luks.Ring{}.Next("pcs1")[0], drive.PlainName))
	if h := survey(t, env, d); h.Doubt == nil || h.id != header.UUID {
		t.Errorf("locked: %+v", h)
	}
	d.Shell(`cryptsetup erase --batch-mode "$DISK"`)
	if h := survey(t, env, d); h.hasAnything() {
		t.Errorf("erased: %+v", h)
	}
}

func TestAVolumeThatCanHideServersIsErasedOnlyByItsID(t *testing.T) {
	const (
		raid = `printf '\374\116\053\251\001' | dd of="$FILE" conv=notrunc bs=1 seek=$((AT+4096))
			printf '\010' | dd of="$FILE" conv=notrunc bs=1 seek=$((AT+4240))`
		luks      = `printf 'LUKS\272\276\000\001' | dd of="$FILE" conv=notrunc bs=1 seek=$AT`
		partition = `AT=1048576; echo start=1MiB | sfdisk -q --label gpt "$FILE"; `
	)
	for script, want := range map[string]string{"AT=0; " + raid: "linux_raid_member", partition + raid: "linux_raid_member", partition + luks: "crypto_LUKS"} {
		env, d := newHost(t), loopdisk.New(t)
		d.Shell(script)
		_, _, err := Steps(t.Context(), env, d.Plug("").Device, Metadata, Options{Erase: true})
		_, id, found := strings.Cut(fmt.Sprint(err), "--abandon ")
		if !found || !strings.Contains(err.Error(), want+" cannot be searched") {
			t.Fatalf("%s: %v", script, err)
		}
		_, _, err = Steps(t.Context(), env, d.Device, Metadata, Options{Abandon: []string{id}})
		check(t, err)
	}
}

func TestADroppedServerIsKeptUntilARecoveryIsAccepted(t *testing.T) {
	if lacksData(views.Status{Conditions: []views.Condition{{Condition: "recovery-unaccepted"}}}) == "" {
		t.Error("its disk can be erased, although newer metadata may need it")
	}
}
