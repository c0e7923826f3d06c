package admin_test

import (
	"strings"
	"testing"

	"pstorage/admin"
	"pstorage/admin/admintest"
	"pstorage/admin/attr"
	"pstorage/blockstore"
	"pstorage/blockstore/blocktest"
)

// ok returns the result of an operation that has to succeed.
func ok[T any](result T, err error) T {
	check(err)
	return result
}

func wantError(t *testing.T, err error, code admin.Code, text string) {
	t.Helper()
	if admin.CodeOf(err) != code || !strings.Contains(err.Error(), text) {
		t.Errorf("got %q, %v; want %q, %s", admin.CodeOf(err), err, code, text)
	}
}

var smallVolume = admin.VolumeOptions{Size: 2 << 20, Attributes: attr.Values{"replicas": "1", "chunk-size": "1M"}}

// withVolume starts a cluster that has the volume "demo".
func withVolume(t *testing.T, chunkServers int) (*admintest.Cluster, *admin.Client) {
	t.Parallel()
	cluster := admintest.Start(t, chunkServers)
	ok(cluster.Admin.CreateVolume(t.Context(), "demo", smallVolume))
	return cluster, cluster.Admin
}

// openVolume opens a volume in a client of its own, as a front end does.
func openVolume(t *testing.T, c *admin.Client, name string) (*blockstore.Volume, *blockstore.Client) {
	client := ok(c.BlockClient())
	return ok(client.Open(t.Context(), "/"+name, blockstore.OpenOptions{})), client
}

// writeBlock writes a block that depends on the seed.
func writeBlock(t *testing.T, c *admin.Client, name string, offset int64, seed uint64) {
	v, client := openVolume(t, c, name)
	blocktest.Must(t, v, blocktest.Write(offset, blocktest.Bytes(seed, 4096)))
	check(client.Close())
}

func wantBlock(t *testing.T, c *admin.Client, name string, offset int64, seed uint64) {
	t.Helper()
	v, client := openVolume(t, c, name)
	r := blocktest.Read(offset, 4096)
	if blocktest.Must(t, v, r); string(r.Data) != string(blocktest.Bytes(seed, 4096)) {
		t.Errorf("%s at %d: not the data of seed %d", name, offset, seed)
	}
	check(client.Close())
}

func TestVolumesAreValidatedRenamedAndLimited(t *testing.T) {
	_, c := withVolume(t, 0)
	ctx := t.Context()
	ok(c.CreateDirectory(ctx, "logs", attr.Values{"tier": "2"}))
	for _, bad := range []struct {
		name string
		o    admin.VolumeOptions
		code admin.Code
		text string
	}{
		{"demo", smallVolume, admin.Exists, "already exists"},
		{"none/v", smallVolume, admin.NotFound, "directory none does not exist"},
		{"v ", smallVolume, admin.Invalid, "space"},
		{"/", smallVolume, admin.Invalid, "name is required"},
		{"v", admin.VolumeOptions{Size: 1000}, admin.Invalid, "multiple of 512"},
		{"v", admin.VolumeOptions{Size: 512, Attributes: attr.Values{"tier": "9"}}, admin.Invalid, `invalid tier "9"`},
	} {
		_, err := c.CreateVolume(ctx, bad.name, bad.o)
		wantError(t, err, bad.code, bad.text)
	}
	wantError(t, c.RenameVolume(ctx, "logs", "x"), admin.Invalid, "is a directory")
	check(c.RenameVolume(ctx, "demo", "logs/web"))
	if list := ok(c.ListVolumes(ctx, "logs", admin.ListOptions{})); len(list) != 1 || list[0].Name != "logs/web" || *list[0].Tier != 2 {
		t.Errorf("%+v", list)
	}
	ok(c.SetQuota(ctx, "logs", 4<<20))
	ok(c.ResizeVolume(ctx, "logs/web", 4<<20))
	_, err := c.ResizeVolume(ctx, "logs/web", 5<<20)
	wantError(t, err, admin.Refused, "quota")
}

func TestARemovalSparesAVolumeThatReplacedThePlannedOne(t *testing.T) {
	cluster, c := withVolume(t, 0)
	ctx, other := t.Context(), cluster.NewClient(nil)
	plan := ok(c.PlanRemoveVolume(ctx, "demo"))
	check(other.RemoveVolume(ctx, ok(other.PlanRemoveVolume(ctx, "demo"))))
	ok(other.CreateVolume(ctx, "demo", smallVolume))
	wantError(t, c.RemoveVolume(ctx, plan), admin.NotFound, "in the meantime")
	ok(c.Volume(ctx, "demo"))
}

func TestOfTwoClientsOneCreatesAVolume(t *testing.T) {
	cluster, _ := withVolume(t, 0)
	codes := make(chan admin.Code, 2)
	for range 2 {
		c := cluster.NewClient(nil)
		go func() {
			_, err := c.CreateVolume(t.Context(), "new", smallVolume)
			codes <- admin.CodeOf(err)
		}()
	}
	if both := <-codes + <-codes; both != admin.Exists {
		t.Errorf("codes: %q", both)
	}
}
