package kubernetes

import (
	"context"
	"errors"
	"os"
	"time"
)

const (
	guestNode = "guest"
	// startFio runs the node's fio, which reads back every 64 writes, until stopFio ends it.
	startFio = `lib=$(dirname /node/usr/lib/*/libc.so.6)
(LD_LIBRARY_PATH=$lib:$lib/ceph /node/usr/bin/fio --name=data --filename=/data/fio --size=256M --loops=100000 --rw=randwrite --bs=16k \
    --direct=1 --ioengine=libaio --iodepth=8 --fsync=64 --randrepeat=0 --verify=crc32c --verify_backlog=64 --verify_fatal=1 \
    --verify_state_save=0 --thread >/tmp/fio.log 2>&1 &
echo $! >/tmp/pid; wait; touch /tmp/ended) </dev/null >/dev/null 2>&1 &`
	// awaitFio waits until fio has verified more blocks, and prints the number of reads of the device.
	awaitFio = `stat=/sys/dev/block/$(mountpoint -d /data)/stat; read -r before _ <$stat
while read -r reads _ <$stat; [ ! -e /tmp/ended ] && ((reads < before + 192)); do sleep 1; done
[ ! -e /tmp/ended ] || { cat /tmp/fio.log; exit 1; }; echo $reads`
	stopFio = `kill $(</tmp/pid); until [ -e /tmp/ended ]; do sleep 1; done; cat /tmp/fio.log; grep -q 'err= 0' /tmp/fio.log`
)

// RunGuest runs fio in a pod on a node with the kernel's NBD driver, while each part of the driver
// is replaced. The controller runs on a node outside the guest, because emulation is slow.
func RunGuest(ctx context.Context, o Options) (err error) {
	if _, err := output(ctx, guestEnv, "", guestDir+"/vm", "image"); err != nil {
		return err
	}
	s, err := newSite(o, 1)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	err = s.run(ctx, []step{
		{"start", s.startWithGuest},
		{"install", s.installInGuest},
		{"fio", s.startFio},
		{"driver upgraded", s.duringFio(func(ctx context.Context) error { return s.upgrade(ctx, placement) })},
		{"data path replaced", s.duringFio(func(ctx context.Context) error { return s.do(ctx, "delete "+dataPathPods) })},
		{"data path killed", s.duringFio(s.killDataPath)},
		{"snapshot", s.duringFio(func(ctx context.Context) error { return s.snapshot(ctx, ext4Claim) })},
		{"claim expanded", s.duringFio(func(ctx context.Context) error { return s.expandClaim(ctx, ext4Claim) })},
		{"remount", s.remount},
		{"restore", s.restoreLarger},
		{"delete", s.deleteAll},
	})
	if err != nil && s.guest != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
		defer cancel()
		logs, _ := s.guest.Do(ctx, "explain")
		_ = os.WriteFile(s.path("guest.log"), []byte(logs), 0o644)
	}
	return err
}

// placement puts the DaemonSets on the guest, and the controller on node a. Volumes have one
// replica, because the guest is too slow to encrypt three.
const placement = `node.nodeSelector.kubernetes\.io/hostname=` + guestNode +
	`,controller.nodeSelector.kubernetes\.io/hostname=a,controller.replicas=1,controller.hostNetwork=true,storageClasses.pstorage.parameters.replicas=1`

func (s *site) startWithGuest(ctx context.Context) (string, error) {
	if err := s.start(ctx); err != nil {
		return "", err
	}
	if err := s.startNode(ctx, "a", 1); err != nil {
		return "", err
	}
	if err := s.startGuest(ctx, guestNode, "a"); err != nil {
		return "", err
	}
	return s.field(ctx, "node/"+guestNode, "Linux {.status.nodeInfo.kernelVersion}")
}

func (s *site) installInGuest(ctx context.Context) (string, error) {
	if err := s.storeTokens(ctx, unchanged); err != nil {
		return "", err
	}
	if err := s.helmInstall(ctx, placement); err != nil {
		return "", err
	}
	return "the driver has registered", s.awaitDriver(ctx, guestNode)
}

func (s *site) startFio(ctx context.Context) (_ string, err error) {
	if err := s.startPod(ctx, ext4Claim.name, ext4Claim, guestNode); err != nil {
		return "", err
	}
	if s.sums[ext4Claim.name], err = s.shell(ctx, ext4Claim.name, writeData); err != nil {
		return "", err
	}
	device, err := s.shell(ctx, ext4Claim.name, "findmnt -no SOURCE /data | grep nbd\n"+startFio)
	if err != nil {
		return "", err
	}
	_, err = s.shell(ctx, ext4Claim.name, awaitFio)
	return "it verifies ext4 on " + device, err
}

// duringFio returns a step that does something, and checks that fio continues without an error.
func (s *site) duringFio(do func(context.Context) error) func(context.Context) (string, error) {
	return func(ctx context.Context) (string, error) {
		if err := do(ctx); err != nil {
			return "", err
		}
		reads, err := s.shell(ctx, ext4Claim.name, awaitFio)
		return "fio continues without an error after " + reads + " reads", err
	}
}

// killDataPath ends the process as a crash would, and waits until the kubelet has restarted it.
func (s *site) killDataPath(ctx context.Context) error {
	if _, err := s.guest.Do(ctx, "kill_data_path"); err != nil {
		return err
	}
	return s.awaitField(ctx, dataPathPods, "{.items[*].status.containerStatuses[*]['restartCount', 'ready']}", "1 true")
}

// remount reads the data in a new pod, after the volume was detached.
func (s *site) remount(ctx context.Context) (string, error) {
	if _, err := s.shell(ctx, ext4Claim.name, stopFio); err != nil {
		return "", err
	}
	if err := s.do(ctx, "delete pod "+ext4Claim.name); err != nil {
		return "", err
	}
	if err := s.awaitField(ctx, "volumeattachments", "{.items[*].metadata.name}", ""); err != nil {
		return "", err
	}
	if _, err := s.guest.Do(ctx, "nothing_failed_or_mapped"); err != nil {
		return "", err
	}
	expanded := ext4Claim
	expanded.size = "1Gi"
	return "the kernel logged no ext4 error, and a new pod reads the same data", s.checkCopy(ctx, expanded, guestNode, ext4Claim)
}

// restoreLarger restores the snapshot, which was taken before the claim was expanded.
func (s *site) restoreLarger(ctx context.Context) (string, error) {
	restored := claim{name: "restored", class: ext4Claim.class, size: "800Mi", more: fromSnapshot(ext4Claim.name)}
	if err := s.checkCopy(ctx, restored, guestNode, ext4Claim); err != nil {
		return "", err
	}
	_, err := s.shell(ctx, restored.name, largerThan500MiB)
	return "ext4 has the old data and the size of the larger claim", err
}
