package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
)

// loopDevices makes the driver work without the nbd module.
const loopDevices = "dataPath.device=loop"

// Run installs the chart on two nodes, and uses it as an administrator and a user would.
func Run(ctx context.Context, o Options) (err error) {
	if _, err := os.Stat("/sys/module/nbd"); err == nil {
		return errors.New("the trial needs a kernel on which the nbd module is not loaded")
	}
	s, err := newSite(o, 2)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	return s.run(ctx, []step{
		{"start", s.startTwoNodes},
		{"chart", s.checkChart},
		{"wrong token", s.wrongToken},
		{"missing module", s.missingModule},
		{"write", s.write},
		{"upgrade", s.upgradeWhileWriting},
		{"snapshot", s.snapshotAndRestore},
		{"clone", s.clone},
		{"decimal size", s.decimalSize},
		{"expand", s.expand},
		{"modify", s.modify},
		{"group snapshot", s.groupSnapshot},
		{"shared block volume", s.shareBlock},
		{"rights", s.checkRights},
		{"kubelet restart", s.kubeletRestart},
		{"failed expansion", s.failedExpansion},
		{"driver restart", s.driverRestart},
		{"log agent", s.logAgent},
		{"interrupted hook", s.interruptedHook},
		{"state directory", s.newStateDirectory},
		{"dead node", s.deadNode},
		{"evictor", s.evictor},
		{"full cluster", s.fullCluster},
		{"delete", s.deleteAll},
		{"rights of the new pods", s.checkRights},
		{"rebuilt cluster", s.rebuiltCluster},
	})
}

func (s *site) startTwoNodes(ctx context.Context) (string, error) {
	if err := s.start(ctx); err != nil {
		return "", err
	}
	for i, name := range []string{"a", "b"} {
		if err := s.startNode(ctx, name, i+1); err != nil {
			return "", err
		}
	}
	return s.field(ctx, "node/a", "Kubernetes {.status.nodeInfo.kubeletVersion}, {.status.nodeInfo.containerRuntimeVersion}")
}

// checkChart covers the default values, which the installation replaces in part.
func (s *site) checkChart(ctx context.Context) (string, error) {
	if _, err := s.client(ctx, "helm", "", "lint", "--strict", chartDir); err != nil {
		return "", err
	}
	render := func(settings string) (string, error) {
		return s.client(ctx, "helm", "", "template", chartDir, "-n", namespace, "--set", "cluster.name=c,image.repository=r,image.tag=t"+settings)
	}
	const unusual = ",snapshots.enabled=false,dataPath.modulesDirectory=,storageClasses.pstorage=null,dataPath.forwardPort=2590,evictor.enabled=true"
	for _, settings := range []string{"", unusual} {
		objects, err := render(settings)
		if err != nil {
			return "", err
		}
		if _, err := s.client(ctx, "kubectl", objects, "create", "--dry-run=server", "--validate=strict", "--warnings-as-errors", "-f", "-"); err != nil {
			return "", err
		}
	}
	for _, setting := range []string{"cluster.name=", "image.tag=", "storageClasses.pstorage.parameters.replica=2", "dataPath.devise=nbd"} {
		if _, err := render("," + setting); err == nil {
			return "", fmt.Errorf("the chart accepts %s", setting)
		}
	}
	return "helm lint passes, the API server accepts the objects, and wrong values are refused", nil
}

// wrongToken leaves the driver installed, with correct tokens and a bound claim.
func (s *site) wrongToken(ctx context.Context) (string, error) {
	mistype := func(token string) string {
		if last := len(token) - 5; token[last] != '2' {
			return token[:last] + "2" + token[last+1:]
		}
		return token[:len(token)-5] + "3" + token[len(token)-4:]
	}
	if err := s.storeTokens(ctx, mistype); err != nil {
		return "", err
	}
	if err := s.installReleased(ctx); err != nil {
		return "", err
	}
	if err := s.apply(ctx, ext4Claim.String()); err != nil {
		return "", err
	}
	message, err := s.onlyWarning(ctx, ext4Claim.name, "ProvisioningFailed", "token")
	if err != nil {
		return "", err
	}
	if err := s.storeTokens(ctx, unchanged); err != nil {
		return "", err
	}
	return message, s.awaitField(ctx, "pvc/"+ext4Claim.name, "{.status.phase}", "Bound")
}

// missingModule then upgrades to the current chart, and switches the data path to loop devices.
func (s *site) missingModule(ctx context.Context) (string, error) {
	if err := s.awaitDriver(ctx, "a", "b"); err != nil {
		return "", err
	}
	if err := s.apply(ctx, pod(ext4Claim.name, ext4Claim, "a")); err != nil {
		return "", err
	}
	message, err := s.onlyWarning(ctx, ext4Claim.name, "FailedMount", "modprobe nbd")
	if err != nil {
		return "", err
	}
	if err := s.keepingDataPath(ctx, func() error { return s.helmInstall(ctx, loopDevices) }); err != nil {
		return "", err
	}
	return message, s.do(ctx, "delete "+dataPathPods)
}

func (s *site) fullCluster(ctx context.Context) (string, error) {
	if err := s.fill(ctx); err != nil {
		return "", err
	}
	late := claim{name: "late", class: "pstorage", size: "1Gi"}
	if err := s.apply(ctx, late.String()); err != nil {
		return "", err
	}
	message, err := s.onlyWarning(ctx, late.name, "ProvisioningFailed", "full")
	if err != nil {
		return "", err
	}
	if err := s.setFreeSpace(diskSize); err != nil {
		return "", err
	}
	return message, s.awaitField(ctx, "pvc/"+late.name, "{.status.phase}", "Bound")
}

// deleteAll deletes the claims before their snapshots, and checks that nothing remains.
func (s *site) deleteAll(ctx context.Context) (string, error) {
	err := s.do(ctx, "delete statefulsets,pods --all", "delete pvc --all", "delete volumegroupsnapshots --all", "delete volumesnapshots --all")
	if err != nil {
		return "", err
	}
	if err := s.awaitField(ctx, "pv,volumeattachments,volumesnapshotcontents,volumegroupsnapshotcontents", "{.items[*].metadata.name}", ""); err != nil {
		return "", err
	}
	return "no volume, snapshot or attachment remains", await(ctx, func() error {
		for _, args := range [][]string{{"ls", "-R", "--json"}, {"ls", "--pending", "--json"}} {
			out, err := s.storage.Run(ctx, args...)
			if err != nil || strings.Contains(out, "pvc-") {
				return errors.Join(err, fmt.Errorf("volumes remain: %s", out))
			}
		}
		return nil
	})
}
