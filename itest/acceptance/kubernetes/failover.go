package kubernetes

import (
	"context"
	"fmt"
	"time"

	"pstorage/itest/harness/hosts"
)

const (
	outOfService = "node.kubernetes.io/out-of-service=nodeshutdown:NoExecute"
	databasePod  = "database-0"
)

var databaseClaim = claim{name: "database", class: "pstorage", size: "400Mi"}

// deadNode disconnects node b while a pod on it writes, and follows the manual. This is the
// worst case: the node keeps running, and has all controller pods. When it returns, the pod moves
// back to it.
func (s *site) deadNode(ctx context.Context) (_ string, err error) {
	if err := s.startDatabase(ctx); err != nil {
		return "", err
	}
	if err := s.net.Host(2).Cut(hosts.Both); err != nil {
		return "", err
	}
	began := time.Now()
	if err := s.do(ctx, "taint node b "+outOfService, "delete pod --force "+databasePod); err != nil {
		return "", err
	}
	if err := s.awaitDatabase(ctx, "a"); err != nil {
		return "", err
	}
	took := time.Since(began)
	if err := s.checkData(ctx, databasePod, databaseClaim); err != nil {
		return "", err
	}
	// A late write of node b would damage one of these files.
	if s.sums[databaseClaim.name], err = s.shell(ctx, databasePod, "echo moved >/data/lines; "+writeData); err != nil {
		return "", err
	}
	if err := s.moveBack(ctx); err != nil {
		return "", err
	}
	return fmt.Sprintf("the pod ran on the other node %.0f s after the taint, and the old node changed nothing", took.Seconds()), nil
}

// startDatabase moves the controller to node b, and starts a StatefulSet whose pod writes there.
func (s *site) startDatabase(ctx context.Context) (err error) {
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
	if s.sums[databaseClaim.name], err = s.shell(ctx, databasePod, writeData+"; "+startWriter); err != nil {
		return err
	}
	return s.do(ctx, "uncordon a")
}

func (s *site) awaitDatabase(ctx context.Context, node string) error {
	return s.awaitField(ctx, "pod/"+databasePod, "{.spec.nodeName} {.status.phase}", node+" Running")
}

// moveBack reconnects node b without a reboot, and checks the volume from there.
func (s *site) moveBack(ctx context.Context) error {
	if err := s.net.Heal(); err != nil {
		return err
	}
	// The node reports no volumes once its kubelet has cleaned up after the evicted pods.
	if err := s.awaitField(ctx, "node/b", `{.status.conditions[?(@.type=="Ready")].status}{.status.volumesInUse}`, "True"); err != nil {
		return err
	}
	if err := s.do(ctx, "taint node b "+outOfService+"-", "cordon a", "delete pod "+databasePod); err != nil {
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
