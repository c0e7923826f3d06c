package admin_test

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/admin"
	"pstorage/admin/admintest"
	"pstorage/admin/attr"
	"pstorage/admin/views"
	"pstorage/blockstore"
	"pstorage/itest/harness/eventually"
)

// withinHeadroom is free space that only clients may use.
const withinHeadroom = 20 << 20

// leaveFree gives each disk so much free space, and waits until the leader knows.
func leaveFree(t *testing.T, cluster *admintest.Cluster, bytes uint64) {
	cluster.SetFree(bytes)
	awaitStatus(t, cluster.Admin, func(s views.Status) bool {
		return !slices.ContainsFunc(s.CS, func(c views.CS) bool { return c.Space.Free != bytes })
	})
}

func awaitStatus(t *testing.T, c *admin.Client, wanted func(views.Status) bool) {
	t.Helper()
	eventually.Succeeds(t, time.Minute, func() error {
		if s := ok(c.Status(t.Context(), 0)); !wanted(s) {
			return fmt.Errorf("unexpected status: %+v", s)
		}
		return nil
	})
}

func hasNotice(cluster *admintest.Cluster, text string) bool {
	return slices.ContainsFunc(cluster.Notices(), func(n string) bool { return strings.Contains(n, text) })
}

func TestRestoresAndFlatteningPauseForClientsAndResume(t *testing.T) {
	for name, work := range map[string]func(*testing.T, *admin.Client, *admin.Repository) error{
		"restore": func(t *testing.T, c *admin.Client, r *admin.Repository) error {
			_, err := c.RestoreBackup(t.Context(), r, "demo", admin.RestoreOptions{To: "copy"})
			return err
		},
		"flatten": func(t *testing.T, c *admin.Client, _ *admin.Repository) error {
			ok(c.Clone(t.Context(), "demo", []string{"copy"}, smallVolume.Attributes))
			_, err := c.Flatten(t.Context(), "copy", admin.FlattenOptions{})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			cluster, c := withVolume(t, 1)
			r, _ := newRepository(t)
			writeBlock(t, c, "demo", 0, 1)
			backUp(t, c, r, "demo")
			want := contentsOf(t, c, "demo")
			leaveFree(t, cluster, withinHeadroom)
			done := make(chan error, 1)
			go func() { done <- work(t, c, r) }()
			awaitStatus(t, c, func(s views.Status) bool {
				if len(done) > 0 {
					t.Fatalf("it has not paused: %v", <-done)
				}
				return slices.ContainsFunc(s.Conditions, func(c views.Condition) bool { return c.Condition == "work-paused" })
			})
			writeBlock(t, c, "demo", 1<<20, 2)
			cluster.SetFree(1 << 30)
			if check(<-done); !bytes.Equal(contentsOf(t, c, "copy"), want) {
				t.Error("the copy differs")
			}
			if !hasNotice(cluster, "copy needs about") {
				t.Errorf("no warning at the start: %q", cluster.Notices())
			}
		})
	}
}

func TestChangesThatNeedTheHeadroomWarn(t *testing.T) {
	cluster, c := withVolume(t, 2)
	ctx := t.Context()
	writeBlock(t, c, "demo", 0, 1)
	ok(c.SetAttributes(ctx, "demo", admin.AttributeOptions{Values: attr.Values{"replicas": "1"}}))
	leaveFree(t, cluster, withinHeadroom)
	if hasNotice(cluster, "needs about") {
		t.Errorf("a warning although nothing is needed: %q", cluster.Notices())
	}
	servers := ok(c.Status(ctx, 0)).CS
	holder := []uint32{slices.MaxFunc(servers, func(a, b views.CS) int { return cmp.Compare(a.Space.Used, b.Space.Used) }).ID}
	if ok(c.ReleaseChunkServers(ctx, holder, admin.ReleaseOptions{})); !hasNotice(cluster, "moving the replicas needs about") {
		t.Errorf("rm-cs: %q", cluster.Notices())
	}
	ok(c.CancelRelease(ctx, holder))
	ok(c.SetAttributes(ctx, "demo", admin.AttributeOptions{Values: attr.Values{"replicas": "2:1"}}))
	if !hasNotice(cluster, "the change needs about") {
		t.Errorf("set-attr: %q", cluster.Notices())
	}
}

func TestAVolumeThatDoesNotFitKeepsNoOtherFromBeingRestored(t *testing.T) {
	_, c := withVolume(t, 1)
	r, _ := newRepository(t)
	ctx := t.Context()
	ok(c.CreateVolume(ctx, "big", admin.VolumeOptions{Size: 8 << 20, Attributes: smallVolume.Attributes}))
	for offset := int64(0); offset < 8<<20; offset += 1 << 20 {
		writeBlock(t, c, "big", offset, 1)
	}
	writeBlock(t, c, "demo", 0, 2)
	backUp(t, c, r, "big", "demo")

	cluster := admintest.Start(t, 1)
	leaveFree(t, cluster, 28<<20) // 4 MiB above the headroom
	to := admin.New(admin.Config{Root: t.TempDir(), Dial: cluster.Dial, Timeout: 2 * time.Second})
	defer to.Close()
	plan := ok(r.PlanRestoreAll(ctx, "", false))
	results, err := to.RestoreAll(ctx, plan, admin.RestoreAllOptions{Done: func(views.Restored) { leaveFree(t, cluster, withinHeadroom) }})
	if len(results) != 2 || results[0].Volume != "demo" || results[0].Error != "" || !strings.Contains(fmt.Sprint(err), "kept for clients") {
		t.Fatalf("%+v, %v", results, err)
	}
	leaveFree(t, cluster, 1<<30)
	ok(cluster.Admin.RestoreAll(ctx, plan, admin.RestoreAllOptions{}))
	wantBlock(t, cluster.Admin, "big", 7<<20, 1)
}

func TestAPausedFlatteningGivesWayToAClient(t *testing.T) {
	cluster, c := withVolume(t, 1)
	writeBlock(t, c, "demo", 0, 1)
	ok(c.Clone(t.Context(), "demo", []string{"copy"}, smallVolume.Attributes))
	leaveFree(t, cluster, withinHeadroom)
	done := make(chan error, 1)
	go func() { done <- errorOnly(c.Flatten(t.Context(), "copy", admin.FlattenOptions{})) }()
	awaitStatus(t, c, func(s views.Status) bool {
		return slices.ContainsFunc(s.Conditions, func(c views.Condition) bool { return c.Condition == "work-paused" })
	})
	guest := ok(c.BlockClient())
	defer guest.Close()
	opening, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if _, err := guest.Open(opening, "/copy", blockstore.OpenOptions{}); err != nil {
		t.Fatal(err)
	}
	eventually.Succeeds(t, time.Minute, func() error {
		if !hasNotice(cluster, "flatten copy: paused") {
			return fmt.Errorf("notices: %q", cluster.Notices())
		}
		return nil
	})
	cluster.SetFree(1 << 30)
	check(<-done)
}
