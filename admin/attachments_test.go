package admin_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/itest/harness/effort"
)

// states summarizes the attachments of all volumes as c sees them.
func states(t *testing.T, c *admin.Client) string {
	return strings.Join(views.Map(ok(c.Attachments(t.Context(), "", "")), func(a views.Attachment) string {
		return fmt.Sprint(a.Volume, " ", a.State, " ", a.Mode(), " ", a.Use, " local=", a.Local)
	}), "; ")
}

func wantStates(t *testing.T, c *admin.Client, want string) {
	t.Helper()
	if got := states(t, c); got != want {
		t.Errorf("attachments: %q, want %q", got, want)
	}
}

func wantBarred(t *testing.T, c *admin.Client, name string) {
	t.Helper()
	client := ok(c.BlockClient())
	defer client.Close()
	if _, err := client.Open(t.Context(), "/"+name, blockstore.OpenOptions{}); !errors.Is(err, block.ErrDetached) {
		t.Errorf("open %s: %v", name, err)
	}
}

func TestAttachmentsFollowTheirVolumeAndBarOtherHosts(t *testing.T) {
	cluster, a := withVolume(t, 1)
	ctx, b := t.Context(), cluster.NewClient(nil)
	ok(a.Attach(ctx, "demo", admin.AttachOptions{}))
	id := ok(a.Attach(ctx, "demo", admin.AttachOptions{})).HostID
	writeBlock(t, a, "demo", 0, 1)
	wantBarred(t, b, "demo")

	ok(b.TakeSnapshots(ctx, []string{"demo"}, admin.SnapshotOptions{Name: "s"}))
	ok(b.Rollback(ctx, ok(b.PlanRollback(ctx, "demo@s"))))
	check(b.RenameVolume(ctx, "demo", "renamed"))
	check(cluster.RestartMeta(ctx))
	wantStates(t, a, "renamed attached read-write idle local=true")
	wantBarred(t, b, "renamed")

	for range 2 {
		ok(b.Detach(ctx, "renamed", admin.DetachOptions{Host: id}))
	}
	wantStates(t, b, "renamed detached - idle local=false")
	wantBarred(t, a, "renamed")
	wantBlock(t, b, "renamed", 0, 1)

	ok(a.Detach(ctx, "renamed", admin.DetachOptions{Forget: true}))
	wantStates(t, a, "")
	writeBlock(t, a, "renamed", 0, 2)

	ok(a.Attach(ctx, "renamed", admin.AttachOptions{ReadOnly: true}))
	wantBarred(t, a, "renamed")
	plan := ok(a.PlanRemoveVolume(ctx, "renamed"))
	check(a.RemoveVolume(ctx, plan))
	if notices := strings.Join(cluster.Notices(), "\n"); !strings.Contains(plan.Question(), "attached to host ") || !strings.Contains(notices, "still attached") {
		t.Errorf("no warning in %q, or in %q", plan.Question(), notices)
	}
	wantStates(t, a, "")
}

func TestAHostThatWasNeverAttachedCanBeFenced(t *testing.T) {
	cluster, a := withVolume(t, 1)
	ctx, b := t.Context(), cluster.NewClient(nil)
	v, client := openVolume(t, a, "demo")
	defer client.Close()
	blocktest.Must(t, v, blocktest.Write(0, blocktest.Bytes(1, 4096)))
	var successor sync.WaitGroup // this cluster has no recovery client to take the volume over
	successor.Go(func() { writeBlock(t, b, "demo", 0, 2) })
	ok(b.Detach(ctx, "demo", admin.DetachOptions{Host: ok(a.ThisHost()).Name, Force: true}))
	late := blocktest.Write(0, blocktest.Bytes(3, 4096))
	if blocktest.Do(v, late); !errors.Is(late.Err, block.ErrLostLease) {
		t.Errorf("a write after the detachment: %v", late.Err)
	}
	successor.Wait()
	wantBlock(t, b, "demo", 0, 2)
}

func TestHostsAttachAndDetachConcurrently(t *testing.T) {
	cluster, c := withVolume(t, 0)
	var hosts sync.WaitGroup
	for i := range 20 {
		host := cluster.NewClient(nil)
		hosts.Go(func() {
			if ok(host.Attach(t.Context(), "demo", admin.AttachOptions{})); i%2 == 0 {
				ok(host.Detach(t.Context(), "demo", admin.DetachOptions{}))
			}
		})
	}
	hosts.Wait()
	if all := states(t, c); strings.Count(all, " attached") != 10 || strings.Count(all, " detached") != 10 {
		t.Error(all)
	}
	_, err := c.Detach(t.Context(), "demo", admin.DetachOptions{Host: ok(c.ThisHost()).Name})
	wantError(t, err, admin.Invalid, "several hosts named")
}

func TestBadAttachmentsAreRefused(t *testing.T) {
	effort.Slow(t)
	_, c := withVolume(t, 0)
	ctx := t.Context()
	ok(c.CreateDirectory(ctx, "directory", nil))
	ok(c.Attach(ctx, "demo", admin.AttachOptions{}))
	_, err := c.Attach(ctx, "absent", admin.AttachOptions{})
	wantError(t, err, admin.NotFound, "no such volume")
	_, err = c.Attach(ctx, "directory", admin.AttachOptions{})
	wantError(t, err, admin.Invalid, "not a volume")
	_, err = c.Attach(ctx, "demo", admin.AttachOptions{ReadOnly: true})
	wantError(t, err, admin.Refused, "detach it first")
	_, err = c.Detach(ctx, "demo", admin.DetachOptions{Host: "misspelled", Force: true})
	wantError(t, err, admin.Invalid, `host "misspelled" is unknown`)
	_, err = c.Detach(ctx, "demo", admin.DetachOptions{Force: true, Forget: true})
	wantError(t, err, admin.Invalid, "must stay barred")
	ok(c.CreateTarget(ctx, "t", admin.CreateTargetOptions{Portals: []string{"192.0.2.1"}}))
	ok(c.CreateVolume(ctx, "lun", admin.VolumeOptions{Size: 1 << 20}))
	ok(c.AddLUN(ctx, "t", 1, admin.AddLUNOptions{Volume: "lun"}))
	_, err = c.Detach(ctx, "lun", admin.DetachOptions{Force: true})
	wantError(t, err, admin.Refused, "is a LUN of target")
	wantStates(t, c, "demo attached read-write idle local=true")
}
