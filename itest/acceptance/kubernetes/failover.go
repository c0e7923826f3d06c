package kubernetes

import (
	"context"
	"fmt"
	"strings"
	"time"

	"pstorage/itest/harness/hosts"
)

const (
	outOfService = "node.kubernetes.io/out-of-service=nodeshutdown:NoExecute"
	databasePod  = "database-0"
)

var databaseClaim = claim{name: "database", class: "pstorage", size: "400Mi"}

// deadNode follows the manual's procedure for a dead node. This is the worst case: the node keeps
// running, and has all controller pods.
func (s *site) deadNode(ctx context.Context) (string, error) {
	if err := s.startDatabase(ctx); err != nil {
		return "", err
	}
	took, err := s.failOver(ctx, func() error { return s.do(ctx, "taint node b "+outOfService, "delete pod --force "+databasePod) })
	if err != nil {
		return "", err
	}
	err = s.moveBack(ctx, "taint node b "+outOfService+"-")
	return fmt.Sprintf("the pod ran on the other node %.0f s after the taint, and the old node changed nothing", took.Seconds()), err
}

// evictor repeats the failure without an administrator, with the default timeouts. The pod of the
// clone has no controller, so it must stay on the node and keep its volume.
func (s *site) evictor(ctx context.Context) (string, error) {
	if err := s.helmInstall(ctx, loopDevices, "logLevel=debug", "evictor.enabled=true"); err != nil {
		return "", err
	}
	if err := s.do(ctx, "-n "+namespace+" rollout status deployment/pstorage-evictor"); err != nil {
		return "", err
	}
	if err := s.checkCopy(ctx, cloneClaim, "b", ext4Claim); err != nil {
		return "", err
	}
	var noticed time.Duration
	took, err := s.failOver(ctx, func() error {
		defer func(began time.Time) { noticed = time.Since(began) }(time.Now())
		return s.awaitField(ctx, "node/b", readyStatus, "Unknown")
	})
	if err != nil {
		return "", err
	}
	if err := s.awaitField(ctx, "events --field-selector=reason=NodeUnreachable", "{.items[*].involvedObject.name}", databasePod); err != nil {
		return "", err
	}
	if err := s.moveBack(ctx); err != nil {
		return "", err
	}
	if _, err := s.shell(ctx, cloneClaim.name, writeData); err != nil {
		return "", err
	}
	return fmt.Sprintf("the node was marked unreachable after %.0f s, and the pod ran on the other node %.0f s later; a pod without a controller kept its volume",
		noticed.Seconds(), (took - noticed).Seconds()), nil
}

// failOver disconnects node b while the database writes there, and calls react. It returns the time
// from the failure until the database runs on node a.
func (s *site) failOver(ctx context.Context, react func() error) (_ time.Duration, err error) {
	if s.sums[databaseClaim.name], err = s.shell(ctx, databasePod, writeData+"; "+startWriter); err != nil {
		return 0, err
	}
	if err := s.net.Host(2).Cut(hosts.Both); err != nil {
		return 0, err
	}
	began := time.Now()
	if err := react(); err != nil {
		return 0, err
	}
	if err := s.awaitDatabase(ctx, "a"); err != nil {
		return 0, err
	}
	took := time.Since(began)
	if err := s.checkData(ctx, databasePod, databaseClaim); err != nil {
		return 0, err
	}
	// A late write of node b would damage one of these files.
	s.sums[databaseClaim.name], err = s.shell(ctx, databasePod, "echo moved >/data/lines; "+writeData)
	return took, err
}

// startDatabase moves the controller to node b, and starts a StatefulSet whose pod runs there.
func (s *site) startDatabase(ctx context.Context) error {
	set := fmt.Sprintf(`{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: database}, spec: {selector: {matchLabels: {app: database}}, `+
		`template: {metadata: {labels: {app: database}}, spec: %s}}}`, podSpec(databaseClaim, ""))
	if err := s.do(ctx, "cordon a", "-n "+namespace+" delete pods -l app.kubernetes.io/component=controller --field-selector spec.nodeName=a"); err != nil {
		return err
	}
	if err := s.apply(ctx, databaseClaim.String(), set); err != nil {
		return err
	}
	if err := s.awaitDatabase(ctx, "b"); err != nil {
		return err
	}
	return s.do(ctx, "uncordon a")
}

func (s *site) awaitDatabase(ctx context.Context, node string) error {
	return s.awaitField(ctx, "pod/"+databasePod, "{.spec.nodeName} {.status.phase}", node+" Running")
}

// moveBack reconnects node b without a reboot, runs kubectl commands, and checks the volume from
// there.
func (s *site) moveBack(ctx context.Context, commands ...string) error {
	if err := s.net.Heal(); err != nil {
		return err
	}
	if err := s.awaitNode(ctx, "b"); err != nil {
		return err
	}
	if err := s.awaitUnstaged(ctx, "b", databaseClaim); err != nil {
		return err
	}
	if err := s.do(ctx, append(commands, "cordon a", "delete pod "+databasePod)...); err != nil {
		return err
	}
	if err := s.awaitDatabase(ctx, "b"); err != nil {
		return err
	}
	if _, err := s.shell(ctx, databasePod, `echo moved | cmp - /data/lines`); err != nil {
		return err
	}
	if err := s.checkData(ctx, databasePod, databaseClaim); err != nil {
		return err
	}
	return s.do(ctx, "uncordon a")
}

// awaitUnstaged waits until a kubelet has cleaned up after the pods that used a claim.
func (s *site) awaitUnstaged(ctx context.Context, node string, c claim) error {
	volume, err := s.field(ctx, "pvc/"+c.name, "{.spec.volumeName}")
	if err != nil {
		return err
	}
	id, err := s.field(ctx, "pv/"+volume, "{.spec.csi.volumeHandle}")
	if err != nil {
		return err
	}
	return await(ctx, func() error {
		inUse, err := s.field(ctx, "node/"+node, "{.status.volumesInUse}")
		if err == nil && strings.Contains(inUse, id) {
			err = fmt.Errorf("node %s still uses the volume of %s", node, c.name)
		}
		return err
	})
}
