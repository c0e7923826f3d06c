//go:build e2e

package e2e

import (
	"testing"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/expected"
)

// With real processes: a clone, and a clone of the clone's snapshot, are written to together with
// their parent, while chunk servers die and return. Then the second clone is flattened, and all the
// others are removed.
func TestClonesLiveBesideWhatTheyStandOver(t *testing.T) {
	t.Parallel()
	c := newCluster(t, cluster.Options{})
	ctx := newContext(t)
	command(t, c, "create", "golden", "-s", "64M", "--chunk-size", "1M")
	golden := expected.New(64*mib, 21)
	client := connect(t, c.NBD("golden"))
	defer client.Close()
	must(t, golden.Run(client, 200, nil))
	command(t, c, "snapshot", "create", "golden", "--name", "v1")
	first := golden.Clone(2)
	command(t, c, "clone", "golden@v1", "vm1")
	must(t, golden.Run(client, 50, nil))

	one := connect(t, c.NBD("vm1"))
	defer one.Close()
	must(t, first.Verify(one))
	whileChanging(t, first, one, func() {
		c.CS[0].Kill()
		must(t, golden.Run(client, 50, nil))
		must(t, c.StartCS(ctx, 0))
	})
	command(t, c, "snapshot", "create", "vm1", "--name", "a")
	second := first.Clone(3)
	command(t, c, "clone", "vm1@a", "vm2")
	must(t, first.Run(one, 50, nil))

	two := connect(t, c.NBD("vm2"))
	defer two.Close()
	must(t, second.Verify(two))
	must(t, second.Run(two, 100, nil))
	whileChanging(t, second, two, func() { command(t, c, "flatten", "vm2") })
	must(t, golden.Verify(client))
	must(t, first.Verify(one))
	_ = one.Close()
	_ = client.Close()
	command(t, c, "snapshot", "delete", "vm1@a", "--yes")
	command(t, c, "rm", "vm1", "--force")
	command(t, c, "rm", "golden", "--force")
	must(t, second.Verify(two))
	_ = two.Close()
}

// With real processes: a volume is switched to a snapshot, written to, and switched to another one,
// older or newer. Each snapshot keeps its data.
func TestAVolumeSwitchedToASnapshotIsWhatItWas(t *testing.T) {
	t.Parallel()
	c := newCluster(t, cluster.Options{})
	command(t, c, "create", "v", "-s", "64M", "--chunk-size", "1M")
	now := expected.New(64*mib, 31)
	saved := map[string]*expected.Volume{}
	use := func() {
		client := connect(t, c.NBD("v"))
		must(t, now.Verify(client))
		must(t, now.Run(client, 60, nil))
		_ = client.Close()
	}
	for i, step := range []string{"", "a", "b", "a", "b"} {
		switch {
		case step == "":
		case saved[step] == nil:
			command(t, c, "snapshot", "create", "v", "--name", step)
			saved[step] = now.Clone(uint64(40 + i))
		default:
			must(t, c.SwitchSnapshot(newContext(t), "/v", step))
			now = saved[step].Clone(uint64(50 + i))
		}
		use()
	}
	for name, model := range saved {
		client := connect(t, c.NBD("v@"+name))
		must(t, model.Verify(client))
		_ = client.Close()
	}
}
