package kubernetes

import (
	"context"
	"fmt"
	"strings"

	"golang.org/x/sys/unix"
)

// Each of these claims has a pod of the same name on node a.
var (
	ext4Claim = claim{name: "ext4", class: "pstorage", size: "400Mi"}
	xfsClaim  = claim{name: "xfs", class: "xfs", size: "400Mi"}
	claims    = []claim{ext4Claim, xfsClaim}
)

// These scripts run in pods.
const (
	writeData = `head -c 8M /dev/urandom >/data/random; sync -f /data; sha256sum </data/random`
	readData  = `dd if=/data/random iflag=direct bs=1M status=none | sha256sum`
	// startWriter appends synced, numbered lines to a file until /tmp/stop exists or a write fails.
	startWriter = `rm -f /tmp/stop /tmp/stopped; : >/data/lines
(for ((n = 1; ; n++)); do
    [ ! -e /tmp/stop ] || { echo $((n - 1)) >/tmp/stopped; exit; }
    echo $n >>/data/lines && sync /data/lines || { echo failed >/tmp/stopped; exit; }
    sleep 0.2
done) </dev/null >/tmp/writer.log 2>&1 &
until [ -s /data/lines ]; do sleep 0.1; done`
	stopWriter = `touch /tmp/stop; until [ -s /tmp/stopped ]; do sleep 0.1; done
cat /tmp/writer.log /tmp/stopped; seq "$(</tmp/stopped)" | cmp - /data/lines`
	// largerThan500MiB succeeds if a file system of 400 MiB has grown.
	largerThan500MiB = `[ "$(df -m --output=size /data | tail -1)" -gt 500 ]`
)

func (s *site) write(ctx context.Context) (_ string, err error) {
	for _, c := range claims {
		if err := s.startPod(ctx, c.name, c, "a"); err != nil {
			return "", err
		}
		if s.sums[c.name], err = s.shell(ctx, c.name, `[ "$(findmnt -no FSTYPE /data)" = `+c.name+" ]; "+writeData); err != nil {
			return "", err
		}
	}
	return "pods wrote to ext4 and XFS", s.awaitAttribute(ctx, xfsClaim, "k8s/xfs", "1000000")
}

// awaitAttribute waits until get-attr shows a value for the volume of a claim.
func (s *site) awaitAttribute(ctx context.Context, c claim, directory, value string) error {
	volume, err := s.field(ctx, "pvc/"+c.name, "{.spec.volumeName}")
	if err != nil {
		return err
	}
	return await(ctx, func() error {
		out, err := s.storage.Run(ctx, "get-attr", "--json", directory+"/"+volume)
		if err == nil && !strings.Contains(out, value) {
			err = fmt.Errorf("no attribute of %s is %s: %s", volume, value, out)
		}
		return err
	})
}

// checkData compares the data in a pod with what was first written to a claim.
func (s *site) checkData(ctx context.Context, pod string, original claim) error {
	sum, err := s.shell(ctx, pod, readData)
	if err == nil && sum != s.sums[original.name] {
		err = fmt.Errorf("the data in pod %s has the checksum %s, want %s", pod, sum, s.sums[original.name])
	}
	return err
}

func (s *site) upgradeWhileWriting(ctx context.Context) (string, error) {
	if _, err := s.shell(ctx, ext4Claim.name, startWriter); err != nil {
		return "", err
	}
	next := func(ctx context.Context) error { return s.upgrade(ctx, loopDevices, "image.tag=next") }
	// The repeated upgrade and the rollback leave the template unchanged, while its pods are outdated.
	if err := inOrder(ctx, next, s.awaitOutdated, next, s.rollBack, s.awaitOutdated); err != nil {
		return "", err
	}
	writes, err := s.shell(ctx, ext4Claim.name, stopWriter)
	if err != nil {
		return "", err
	}
	return writes + " synced writes succeeded while the driver's pods were replaced", s.checkData(ctx, xfsClaim.name, xfsClaim)
}

// snapshotAndRestore restores into larger claims on the node that has the originals mounted.
func (s *site) snapshotAndRestore(ctx context.Context) (string, error) {
	for _, c := range claims {
		err := s.snapshot(ctx, c)
		if err != nil {
			return "", err
		}
		original := claim{name: c.name + "-at-snapshot"}
		s.sums[original.name] = s.sums[c.name]
		if s.sums[c.name], err = s.shell(ctx, c.name, writeData); err != nil {
			return "", err
		}
		restored := claim{name: c.name + "-restored", class: c.class, size: "800Mi", more: fromSnapshot(c.name)}
		if err := s.checkCopy(ctx, restored, "a", original); err != nil {
			return "", err
		}
		if !canGrow(c) {
			continue
		}
		if _, err := s.shell(ctx, restored.name, largerThan500MiB); err != nil {
			return "", err
		}
	}
	return "the restored file systems have the old data and the new size" + exceptExt4(), nil
}

// canGrow reports whether this machine's kernel lets the driver grow the file system of a claim.
func canGrow(c claim) bool {
	has, err := unix.PrctlRetInt(unix.PR_CAPBSET_READ, unix.CAP_SYS_RESOURCE, 0, 0, 0)
	return c != ext4Claim || err != nil || has != 0
}

func exceptExt4() string {
	if canGrow(ext4Claim) {
		return ""
	}
	return " (ext4 cannot grow on this machine, which lacks CAP_SYS_RESOURCE; see kubernetes-guest)"
}

// snapshot takes a snapshot with the name of its claim.
func (s *site) snapshot(ctx context.Context, c claim) error {
	err := s.apply(ctx, fmt.Sprintf(`{apiVersion: snapshot.storage.k8s.io/v1, kind: VolumeSnapshot, metadata: {name: %[1]s}, `+
		`spec: {volumeSnapshotClassName: pstorage, source: {persistentVolumeClaimName: %[1]s}}}`, c.name))
	if err != nil {
		return err
	}
	return s.awaitField(ctx, "volumesnapshot/"+c.name, "{.status.readyToUse}", "true")
}

func fromSnapshot(name string) string {
	return "dataSource: {apiGroup: snapshot.storage.k8s.io, kind: VolumeSnapshot, name: " + name + "}"
}

// checkCopy creates a claim with a pod of the same name, and compares its data.
func (s *site) checkCopy(ctx context.Context, c claim, node string, original claim) error {
	if err := s.startPod(ctx, c.name, c, node); err != nil {
		return err
	}
	return s.checkData(ctx, c.name, original)
}

// decimalSize copies a claim whose size the driver has to round up.
func (s *site) decimalSize(ctx context.Context) (string, error) {
	c := claim{name: "decimal", class: "pstorage", size: "1G"}
	if err := s.startWithData(ctx, c); err != nil {
		return "", err
	}
	if err := s.snapshot(ctx, c); err != nil {
		return "", err
	}
	for name, source := range map[string]string{"decimal-restored": fromSnapshot(c.name), "decimal-clone": fromClaim(c)} {
		if err := s.checkCopy(ctx, claim{name: name, class: c.class, size: c.size, more: source}, "b", c); err != nil {
			return "", err
		}
	}
	return "a 1G claim was restored and cloned into 1G", s.do(ctx, "delete pods decimal decimal-restored decimal-clone")
}

// startWithData creates a claim with a pod of the same name on node a, and writes to it.
func (s *site) startWithData(ctx context.Context, c claim) (err error) {
	if err = s.startPod(ctx, c.name, c, "a"); err == nil {
		s.sums[c.name], err = s.shell(ctx, c.name, writeData)
	}
	return err
}

func fromClaim(c claim) string {
	return "dataSource: {kind: PersistentVolumeClaim, name: " + c.name + "}"
}

var cloneClaim = claim{name: "clone", class: ext4Claim.class, size: ext4Claim.size, more: fromClaim(ext4Claim)}

func (s *site) clone(ctx context.Context) (string, error) {
	return "a clone on the other node has the same data", s.checkCopy(ctx, cloneClaim, "b", ext4Claim)
}

func (s *site) expand(ctx context.Context) (string, error) {
	for _, c := range claims {
		if !canGrow(c) {
			continue
		}
		if err := s.expandClaim(ctx, c); err != nil {
			return "", err
		}
		if err := s.checkData(ctx, c.name, c); err != nil {
			return "", err
		}
	}
	return "the mounted file systems grew" + exceptExt4(), nil
}

// expandClaim enlarges a claim while the pod of the same name uses it.
func (s *site) expandClaim(ctx context.Context, c claim) error {
	c.size = "1Gi"
	if err := s.apply(ctx, c.String()); err != nil {
		return err
	}
	if err := s.awaitField(ctx, "pvc/"+c.name, "{.status.capacity.storage}", c.size); err != nil {
		return err
	}
	_, err := s.shell(ctx, c.name, largerThan500MiB)
	return err
}

func (s *site) modify(ctx context.Context) (string, error) {
	err := s.apply(ctx, `{apiVersion: storage.k8s.io/v1, kind: VolumeAttributesClass, metadata: {name: limited}, `+
		`driverName: csi.pstorage.io, parameters: {max-iops: "54321"}}`)
	if err != nil {
		return "", err
	}
	if err := s.do(ctx, `patch pvc xfs -p {"spec":{"volumeAttributesClassName":"limited"}}`); err != nil {
		return "", err
	}
	if err := s.awaitField(ctx, "pvc/xfs", "{.status.currentVolumeAttributesClassName}", "limited"); err != nil {
		return "", err
	}
	return "a VolumeAttributesClass set an IOPS limit", s.awaitAttribute(ctx, xfsClaim, "k8s/xfs", "54321")
}

func (s *site) groupSnapshot(ctx context.Context) (string, error) {
	err := s.apply(ctx, `{apiVersion: groupsnapshot.storage.k8s.io/v1, kind: VolumeGroupSnapshot, metadata: {name: both}, `+
		`spec: {volumeGroupSnapshotClassName: pstorage, source: {selector: {matchExpressions: [{key: claim, operator: In, values: [ext4, xfs]}]}}}}`)
	if err != nil {
		return "", err
	}
	if err := s.awaitField(ctx, "volumegroupsnapshot/both", "{.status.readyToUse}", "true"); err != nil {
		return "", err
	}
	var member string
	err = await(ctx, func() error {
		out, err := s.field(ctx, "volumesnapshots",
			`{range .items[*]}{.status.volumeGroupSnapshotName}/{.spec.source.persistentVolumeClaimName}={.metadata.name} {end}`)
		_, rest, found := strings.Cut(out, "both/ext4=")
		if member, _, _ = strings.Cut(rest, " "); err == nil && !found {
			err = fmt.Errorf("the group has no snapshot of the claim ext4: %s", out)
		}
		return err
	})
	if err != nil {
		return "", err
	}
	return "a member was restored", s.checkCopy(ctx, claim{name: "member", class: "pstorage", size: "1Gi", more: fromSnapshot(member)}, "b", ext4Claim)
}

// shareBlock uses a volume as the live migration of a virtual machine does.
func (s *site) shareBlock(ctx context.Context) (string, error) {
	c := claim{name: "shared", class: "pstorage", size: "64Mi", access: "ReadWriteMany", block: true}
	for _, node := range []string{"a", "b"} {
		if err := s.startPod(ctx, "shared-"+node, c, node); err != nil {
			return "", err
		}
	}
	for _, pods := range [][2]string{{"shared-a", "shared-b"}, {"shared-b", "shared-a"}} {
		written, err := s.shell(ctx, pods[0], `head -c 4M /dev/urandom >/tmp/x; dd if=/tmp/x of=/data bs=1M oflag=direct conv=fsync status=none; sha256sum </tmp/x`)
		if err != nil {
			return "", err
		}
		read, err := s.shell(ctx, pods[1], `dd if=/data bs=1M count=4 iflag=direct status=none | sha256sum`)
		if err != nil {
			return "", err
		}
		if read != written {
			return "", fmt.Errorf("%s does not read what %s wrote", pods[1], pods[0])
		}
	}
	return "each node read what the other wrote", nil
}
