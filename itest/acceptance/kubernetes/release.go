package kubernetes

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"pstorage/itest/harness/cluster"
)

const (
	// releasedCommit is version 0.4.
	releasedCommit = "f3a2cf9a"

	namespace  = "pstorage"
	driverPods = "-n " + namespace + " pods -l app.kubernetes.io/component=node"
	// dataPathPods selects the pods that an upgrade must not restart.
	dataPathPods = "-n " + namespace + " pods -l app.kubernetes.io/component=datapath"
)

// start starts everything except the nodes and the driver.
func (s *site) start(ctx context.Context) error {
	return inOrder(ctx, s.buildImages, s.startStorage, s.startControlPlane, s.writeValues, func(ctx context.Context) error {
		// Pods are refused until the controller manager has created this account.
		if err := s.awaitField(ctx, "serviceaccount/default", "{.metadata.name}", "default"); err != nil {
			return err
		}
		return s.do(ctx, "create namespace "+namespace, "label namespace "+namespace+" pod-security.kubernetes.io/enforce=privileged")
	})
}

// writeValues writes the values of every installation.
func (s *site) writeValues(context.Context) error {
	return os.WriteFile(s.path("values.yaml"), fmt.Appendf(nil, `cluster: {name: %s, metadataServers: [%q]}
image: {repository: %[3]s, tag: pstorage}
imagePullPolicy: Never
sidecars:
  provisioner: %[3]s:csi-provisioner
  attacher: %[3]s:csi-attacher
  resizer: %[3]s:csi-resizer
  snapshotter: %[3]s:csi-snapshotter
  registrar: %[3]s:csi-node-driver-registrar
storageClasses:
  xfs: {fsType: xfs, parameters: {directory: k8s/xfs, replicas: "2:1", max-iops: 1000000}}
`, cluster.Name, s.control().Address(), repository), 0o644)
}

// helmInstall installs or upgrades the chart, and waits for the pods of the driver.
func (s *site) helmInstall(ctx context.Context, settings ...string) error {
	return s.helmUpgrade(ctx, chartDir, settings...)
}

// installReleased installs the chart of the last release, with the current image.
func (s *site) installReleased(ctx context.Context) error {
	archive := s.path("released.tgz")
	if _, err := output(ctx, nil, "", "git", "archive", "--prefix=chart/", "-o", archive, releasedCommit+":"+chartDir); err != nil {
		return err
	}
	return s.helmUpgrade(ctx, archive)
}

// helmUpgrade is helmInstall for any version of the chart.
func (s *site) helmUpgrade(ctx context.Context, chart string, settings ...string) error {
	args := []string{"upgrade", "--install", "--wait", "--timeout=" + stepTimeout.String(), "pstorage", chart, "-n", namespace, "-f", s.path("values.yaml")}
	for _, setting := range settings {
		args = append(args, "--set", setting)
	}
	if _, err := s.client(ctx, "helm", "", args...); err != nil {
		return err
	}
	return s.do(ctx, "-n "+namespace+" rollout status deployment/pstorage-controller", "-n "+namespace+" rollout status daemonset/pstorage-node")
}

// awaitDriver waits until the driver has registered with the kubelet of each node.
func (s *site) awaitDriver(ctx context.Context, nodes ...string) error {
	for _, node := range nodes {
		if err := s.awaitField(ctx, "csinode/"+node, "{.spec.drivers[0].nodeID}", node); err != nil {
			return err
		}
	}
	return nil
}

func (s *site) driverPod(ctx context.Context, node string) (string, error) {
	return s.field(ctx, driverPods+" --field-selector=spec.nodeName="+node, "{.items[0].metadata.name}")
}

// storeTokens puts new join tokens into the chart's Secret. It applies change to each of them.
func (s *site) storeTokens(ctx context.Context, change func(string) string) error {
	secret := "apiVersion: v1\nkind: Secret\nmetadata: {name: pstorage-join, namespace: " + namespace + "}\nstringData:\n"
	for key, role := range map[string]string{"controller": "admin", "node": "client"} {
		out, err := s.storage.Run(ctx, "make-token", "--reusable", "--roles", role)
		if err != nil {
			return err
		}
		token, _, _ := strings.Cut(out, "\n")
		secret += fmt.Sprintf("  %s: %q\n", key, change(token)+"\n")
	}
	return s.apply(ctx, secret)
}

func unchanged(token string) string { return token }

// upgrade changes the pods of all three workloads, and checks that the data path keeps running.
func (s *site) upgrade(ctx context.Context, settings ...string) error {
	return s.keepingDataPath(ctx, func() error { return s.helmInstall(ctx, append(settings, "logLevel=debug")...) })
}

// rollBack returns to the previous revision, and checks that the data path keeps running.
func (s *site) rollBack(ctx context.Context) error {
	return s.keepingDataPath(ctx, func() error {
		_, err := s.client(ctx, "helm", "", "rollback", "--wait", "--timeout="+stepTimeout.String(), "pstorage", "-n", namespace)
		return err
	})
}

// awaitOutdated waits until the DaemonSet reports that no data path pod is up to date.
func (s *site) awaitOutdated(ctx context.Context) error {
	return s.awaitField(ctx, "-n "+namespace+" daemonset/pstorage-datapath", "{.status.updatedNumberScheduled}", "")
}

// keepingDataPath fails if change restarts a data path.
func (s *site) keepingDataPath(ctx context.Context, change func() error) error {
	const identity = "{.items[*].status.containerStatuses[*].containerID}"
	before, err := s.field(ctx, dataPathPods, identity)
	if err != nil {
		return err
	}
	if err := change(); err != nil {
		return err
	}
	after, err := s.field(ctx, dataPathPods, identity)
	if err == nil && (before == "" || after != before) {
		err = fmt.Errorf("the data path had the containers %q before the upgrade, and has %q now", before, after)
	}
	return err
}

var denied = regexp.MustCompile(`.*is forbidden: User "system:serviceaccount.*`)

// checkRights fails if the API server has denied a request of a pod that is still running.
func (s *site) checkRights(context.Context) (string, error) {
	logs, err := filepath.Glob(s.path("*", "log", "pods", namespace+"_pstorage-*", "*", "*.log"))
	if err != nil || len(logs) == 0 {
		return "", fmt.Errorf("the pods have no logs (%v)", err)
	}
	for _, log := range logs {
		text, err := os.ReadFile(log)
		if err != nil {
			return "", err
		}
		if line := denied.Find(text); line != nil {
			return "", fmt.Errorf("%s: %s", log, line)
		}
	}
	return "the API server denied no request", nil
}
