package packages

import (
	"context"
	"errors"
	"fmt"
	"os"
)

// growDisk adds the second host's unused disk, and enlarges it. It uses XFS, because ext4 grows
// only with CAP_SYS_RESOURCE, which not every test machine has.
func (s *Site) growDisk(ctx context.Context) error {
	m := s.machines[1]
	device := m.disks[1]
	if err := s.on(ctx, 1, fmt.Sprintf(`pstorage disk list --unused | grep '^%[1]s '
		pstorage disk add --erase -y --filesystem xfs %[1]s
		pstorage disk list --unused | exits 1 grep '^%[1]s '`, device)); err != nil {
		return err
	}
	if err := errors.Join(os.Truncate(m.root+".disk1", 2*diskSize), run(ctx, "losetup", "--set-capacity", device)); err != nil {
		return err
	}
	if err := m.killAndRepeat(ctx, "pstorage disk grow -y "+device); err != nil {
		return err
	}
	return s.on(ctx, 1, fmt.Sprintf("[ $(findmnt -bno SIZE %sp1 | head -1) -gt %d ]", device, diskSize*3/2))
}

// moveDisk lets the first host see that disk too, moves it there, and removes it.
func (s *Site) moveDisk(ctx context.Context) error {
	from, to := s.machines[1], s.machines[0]
	device := from.disks[1]
	id, err := from.lastDisk(ctx)
	if err != nil {
		return err
	}
	if err := s.on(ctx, 0, fmt.Sprintf(`mknod %[1]s b $(tr : ' ' </sys/block/$(basename %[1]s)/dev)
		exits 5 pstorage disk add -y %[1]s
		exits 5 pstorage disk add -y --erase %[1]s`, device)); err != nil {
		return err
	}
	if err := errors.Join(s.on(ctx, 1, "pstorage disk detach "+id), from.hasDisks(ctx, 1)); err != nil {
		return err
	}
	if err := errors.Join(to.killAndRepeat(ctx, "pstorage disk add "+device), to.hasDisks(ctx, 2), s.awaitHealthy(ctx)); err != nil {
		return err
	}
	return errors.Join(to.killAndRepeat(ctx, "pstorage disk remove -y "+id), to.hasDisks(ctx, 1))
}

// forgetDisk clears the warning about a listed disk that has no server, and never returns.
func (s *Site) forgetDisk(ctx context.Context) error {
	if err := s.on(ctx, 1, `echo "pcs1 $(cat /proc/sys/kernel/random/uuid) /ssd" >>/etc/pstorage/disks.list
		systemctl daemon-reload
		systemctl start pstorage-disk@ssd`); err != nil {
		return err
	}
	if err := await(ctx, func() error { return s.on(ctx, 0, "pstorage stat | grep 'cannot be mounted'") }); err != nil {
		return err
	}
	return errors.Join(s.on(ctx, 1, "pstorage disk remove /ssd"), s.machines[1].hasDisks(ctx, 1))
}

// reinstallHost deletes all that the third host knows of the cluster, and takes its disk back.
func (s *Site) reinstallHost(ctx context.Context) error {
	m := s.machines[2]
	id, err := m.lastDisk(ctx)
	if err != nil {
		return err
	}
	if err := s.on(ctx, 2, `pstorage host maintenance host3 on
		systemctl disable --now pstorage-targetd pstorage-csd pstorage-mdsd
		rm -r /etc/pstorage/clusters /etc/pstorage/disks.list /var/lib/pstorage/*`); err != nil {
		return err
	}
	if err := errors.Join(m.powerOff(), m.powerOn(ctx)); err != nil {
		return err
	}
	if err := await(ctx, func() error { return s.on(ctx, 0, "[ $(pstorage host list | grep -c ' down ') = 3 ]") }); err != nil {
		return err
	}
	if err := s.joinWith(ctx, m, "-y --disk "+m.disks[1]); err != nil {
		return err
	}
	return errors.Join(m.hasDisks(ctx, 1), s.on(ctx, 0, "pstorage disk list | grep '^ *"+id+" .* active'\n"+threeVoters))
}

// cleanHost starts the host that was removed while it was dead, so it cannot know that its replicas
// were rebuilt.
func (s *Site) cleanHost(ctx context.Context) error {
	m := s.spare
	if err := m.powerOn(ctx); err != nil {
		return err
	}
	_, err := m.run(ctx, `exits 5 pstorage host clean -y 2>/run/refusal
		pstorage host clean -y $(grep -o -- '--abandon .*' /run/refusal)
		exits 1 pgrep -f '^/usr/bin/pstorage '
		[ ! -e /etc/pstorage/clusters/pcs1 ]
		pstorage disk list --unused | grep '^`+m.disks[0]+` .* empty'`)
	return err
}
