package mount

import (
	"context"
	"errors"
	"fmt"

	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/hosts"
)

// Megabytes of the guest's memory that are left, and of the data that have to pass through them.
const pressureLeft, pressureData = 40, 64

// guestMount mounts a cluster in a guest, and has the guest's kernel write back through the mount
// while its memory is short.
func (j *runner) guestMount(ctx context.Context) (string, error) {
	return trial.WithGuestNetwork(ctx, j.mountUnderPressure)
}

func (j *runner) mountUnderPressure(ctx context.Context, net *hosts.Net) (said string, err error) {
	c, err := cluster.New(ctx, j.Binary, j.Dir, cluster.Options{Servers: 1, Hosts: []cluster.Host{{On: net.Host(0)}}})
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, c.Stop()) }()
	guest, err := j.BootOnSwitch(ctx, net, "mount.sh", "-f", j.Binary)
	if err != nil {
		return "", err
	}
	defer guest.Kill()
	var peak string
	for _, command := range []string{
		"attach " + net.Host(0).Address(), "flusher", fmt.Sprint("leave_memory ", pressureLeft),
		fmt.Sprintf("watched write_through %d off", pressureData), fmt.Sprintf("watched write_through %d on", pressureData), "peak",
	} {
		if peak, err = guest.Do(ctx, command); err != nil {
			return "", err
		}
	}
	_, err = guest.Do(ctx, "detach")
	return fmt.Sprintf("mounted by fstab; twice %d MB through ext4 on a loop device with %d MB of memory left; the process had %s MB at most",
		pressureData, pressureLeft, peak), err
}
