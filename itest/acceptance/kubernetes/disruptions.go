package kubernetes

import (
	"context"
	"fmt"
)

// kubeletRestart covers both cases in which the kubelet binds a volume to a further path.
func (s *site) kubeletRestart(ctx context.Context) (string, error) {
	files := claim{name: "single", class: "pstorage", size: "64Mi", access: "ReadWriteOncePod", mount: "subPath: sub"}
	raw := claim{name: "single-raw", class: "pstorage", size: "64Mi", access: "ReadWriteOncePod", block: true}
	if err := s.startWithData(ctx, files); err != nil {
		return "", err
	}
	if err := s.startPod(ctx, raw.name, raw, "a"); err != nil {
		return "", err
	}
	if err := s.order("a", "restart"); err != nil {
		return "", err
	}
	if err := s.awaitField(ctx, "events --field-selector=involvedObject.name=a,reason=Starting", "{.items[1].reason}", "Starting"); err != nil {
		return "", err
	}
	// A new container starts only once the kubelet has published the pod's volumes again.
	for _, pod := range []string{"pod/" + files.name, "pod/" + raw.name} {
		if err := s.do(ctx, "set image "+pod+" main="+repository+":next"); err != nil {
			return "", err
		}
		if err := s.awaitField(ctx, pod, "{.status.containerStatuses[0]['restartCount','ready']}", "1 true"); err != nil {
			return "", err
		}
	}
	if err := s.checkData(ctx, files.name, files); err != nil {
		return "", err
	}
	return "the containers of ReadWriteOncePod claims restarted", s.do(ctx, "delete pods "+files.name+" "+raw.name)
}

// failedExpansion breaks xfs_growfs on node a, until driverRestart replaces that container.
func (s *site) failedExpansion(ctx context.Context) (string, error) {
	c := claim{name: "not-grown", class: "xfs", size: "400Mi"}
	if err := s.startWithData(ctx, c); err != nil {
		return "", err
	}
	driver, err := s.driverPod(ctx, "a")
	if err != nil {
		return "", err
	}
	if err := s.do(ctx, "-n "+namespace+" exec "+driver+" -- ln -sf /usr/bin/false /usr/sbin/xfs_growfs"); err != nil {
		return "", err
	}
	c.size = "1Gi"
	if err := s.apply(ctx, c.String()); err != nil {
		return "", err
	}
	if err := s.awaitAttribute(ctx, c, "k8s/xfs", "csi.pstorage.io/not-grown"); err != nil {
		return "", err
	}
	if err := s.movePod(ctx, c, "a"); err != nil {
		return "", err
	}
	if err := s.awaitField(ctx, "pvc/"+c.name, "{.status.capacity.storage}", "400Mi"); err != nil {
		return "", err
	}
	if err := s.movePod(ctx, c, "b"); err != nil {
		return "", err
	}
	if err := s.expandClaim(ctx, c); err != nil {
		return "", err
	}
	return "a new pod started with the old size, and another node completed the expansion", s.do(ctx, "delete pod "+c.name)
}

// movePod deletes the pod of a claim from node a, and compares the data in a new pod. Kubernetes
// would eventually detach a volume that cannot be unstaged, so movePod waits for that itself.
func (s *site) movePod(ctx context.Context, c claim, node string) error {
	if err := s.do(ctx, "delete pod "+c.name); err != nil {
		return err
	}
	if err := s.awaitUnstaged(ctx, "a", c); err != nil {
		return err
	}
	if c.block {
		return s.startPod(ctx, c.name, c, node)
	}
	return s.checkCopy(ctx, c, node, c)
}

func (s *site) driverRestart(ctx context.Context) (string, error) {
	c := claim{name: "read-only", class: "pstorage", size: "64Mi", block: true, readOnly: true}
	if err := s.startPod(ctx, c.name, c, "a"); err != nil {
		return "", err
	}
	if _, err := s.shell(ctx, c.name, `[ "$(blockdev --getro /data)" = 1 ]`); err != nil {
		return "", err
	}
	if err := s.do(ctx, "delete "+driverPods); err != nil {
		return "", err
	}
	if err := s.movePod(ctx, c, "b"); err != nil {
		return "", err
	}
	return "a read-only raw block volume left its node", s.do(ctx, "delete pod "+c.name)
}

// logAgent starts a pod that gets private copies of the node's mounts.
func (s *site) logAgent(ctx context.Context) (string, error) {
	c := claim{name: "watched", class: "pstorage", size: "64Mi"}
	if err := s.startWithData(ctx, c); err != nil {
		return "", err
	}
	agent := fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: agent}, spec: {nodeName: a, hostNetwork: true, terminationGracePeriodSeconds: 1, `+
		`containers: [{name: main, image: "%s:pause", volumeMounts: [{name: host, mountPath: /host, readOnly: true}]}], `+
		`volumes: [{name: host, hostPath: {path: /var/lib/kubelet}}]}}`, repository)
	if err := s.apply(ctx, agent); err != nil {
		return "", err
	}
	if err := s.awaitField(ctx, "pod/agent", "{.status.phase}", "Running"); err != nil {
		return "", err
	}
	if _, err := s.shell(ctx, "agent", "findmnt -rno TARGET,PROPAGATION | grep 'globalmount private$'"); err != nil {
		return "", err
	}
	if err := s.movePod(ctx, c, "b"); err != nil {
		return "", err
	}
	return "a volume left its node while another pod had a copy of its mount", s.do(ctx, "delete pods agent "+c.name)
}

func (s *site) interruptedHook(ctx context.Context) (string, error) {
	for _, c := range claims {
		c.name, c.privileged, c.mount = c.name+"-frozen", true, "mountPropagation: Bidirectional"
		if err := s.startWithData(ctx, c); err != nil {
			return "", err
		}
		if _, err := s.shell(ctx, c.name, "mkdir /data/inner; mount -t tmpfs tmpfs /data/inner; fsfreeze --freeze /data"); err != nil {
			return "", err
		}
		if err := s.movePod(ctx, c, "b"); err != nil {
			return "", err
		}
		if err := s.do(ctx, "delete pod "+c.name); err != nil {
			return "", err
		}
	}
	return "frozen file systems with a mount inside left their node", nil
}
