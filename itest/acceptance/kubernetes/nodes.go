package kubernetes

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"syscall"

	"pstorage/itest/harness/cluster"
)

var (
	nodePrograms   = []string{"kubelet", "containerd", "containerd-shim-runc-v2", "ctr", "runc"}
	networkPlugins = []string{"loopback", "ptp", "host-local"}
	sidecars       = []string{"csi-node-driver-registrar", "csi-provisioner", "csi-attacher", "csi-resizer", "csi-snapshotter"}
)

// repository is the name under which node.sh imports all images. Each has a tag of its own.
const repository = "trial.invalid/images"

// buildImages builds the driver's image as "make image" does, and derives the others from it. It
// writes images.tar with all of them.
func (s *site) buildImages(ctx context.Context) error {
	const script = `set -e
dir=$1 programs=$2; shift 2
cd "$dir"; mkdir layout; tar -C layout -xf driver.tar
umoci config --image layout:pstorage --tag pause --config.entrypoint sleep --config.cmd infinity
umoci tag --image layout:pstorage next
for name; do
    tar -C "$programs" -chf layer.tar "$name"
    umoci raw add-layer --image layout:pstorage --tag "$name" layer.tar
    umoci config --image "layout:$name" --config.entrypoint "/$name"
done
tar -C layout -cf images.tar .
rm -r layout layer.tar driver.tar`
	if _, err := output(ctx, nil, "", imageBuild, s.Binary, "pstorage", runtime.GOARCH, ".cache/image", s.path("driver.tar")); err != nil {
		return err
	}
	_, err := output(ctx, nil, "", append([]string{"sh", "-c", script, "sh", s.Dir, s.program("")}, sidecars...)...)
	return err
}

// startNode starts a node on host i.
func (s *site) startNode(ctx context.Context, name string, i int) error {
	dir, host := s.path(name), s.net.Host(i)
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	if err := os.Link(s.path("kubeconfig"), filepath.Join(dir, "kubeconfig")); err != nil {
		return err
	}
	pods := fmt.Sprintf("10.78.%d.0/24", i+1) // as in node.sh
	if _, err := output(ctx, nil, "", append(s.control().Enter(), "ip", "route", "add", pods, "via", host.Address())...); err != nil {
		return err
	}
	line := slices.Concat(host.Enter(), []string{"unshare", "--mount", "--pid", "--uts", "--ipc", "--mount-proc", "--kill-child",
		scriptDir + "/node.sh", name, host.Address(), dir, s.program(""), s.path("images.tar")})
	p, err := cluster.Start(ctx, name, s.path(name+".log"), nil, line...)
	if err != nil {
		return err
	}
	s.nodes = append(s.nodes, p)
	return s.awaitNode(ctx, name)
}

// stopNode lets a node release its loop devices before it ends.
func (s *site) stopNode(node *cluster.Process) {
	if s.order(node.Name, "stop") == nil {
		_, _ = node.Wait()
	}
	node.Kill()
}

// order sends a line to node.sh. It fails if the node is not running.
func (s *site) order(node, line string) error {
	orders, err := os.OpenFile(s.path(node, "orders"), os.O_WRONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer orders.Close()
	_, err = fmt.Fprintln(orders, line)
	return err
}

// startGuest starts a node in a guest, whose kernel has the NBD driver. Unpacking images takes
// minutes under emulation, so it gets a copy of those of another node, which must have no pods yet.
func (s *site) startGuest(ctx context.Context, name, model string) error {
	const address = "10.77.0.201"
	disk := s.path("containerd.img")
	if _, err := output(ctx, nil, "", "mke2fs", "-q", "-t", "ext4", "-d", s.path(model, "lib", "containerd"), disk, "2G"); err != nil {
		return err
	}
	enter, err := s.net.Tap("tap0")
	if err != nil {
		return err
	}
	options := []string{"-t", "tap0," + address + "/24", "-f", scriptDir + "/node.sh", "-f", s.path("kubeconfig"), "-d", disk}
	for _, program := range nodePrograms {
		options = append(options, "-f", s.program(program))
	}
	guest, err := cluster.BootShell(ctx, slices.Concat(enter, []string{"env"}, guestEnv), guestDir, s.path(name), "kubernetes.sh", options...)
	if err != nil {
		return err
	}
	s.guest = guest
	if _, err := guest.Do(ctx, fmt.Sprintf("start_node %s %s", name, address)); err != nil {
		return err
	}
	return s.awaitNode(ctx, name)
}

var guestEnv = []string{"GUEST_PACKAGES=fio", "GUEST_MEMORY=2048", "GUEST_CPU=qemu64", "GUEST_BOOT=tsc=reliable"}

const readyStatus = `{.status.conditions[?(@.type=="Ready")].status}`

func (s *site) awaitNode(ctx context.Context, name string) error {
	return s.awaitField(ctx, "node/"+name, readyStatus, "True")
}
