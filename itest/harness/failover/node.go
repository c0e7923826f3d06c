package failover

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/hosts"
)

// Node is a host with a metadata server, a chunk server and a target daemon.
type Node struct {
	Name string

	lab     *Lab
	index   int
	host    *hosts.Host
	root    string // its identity and configuration are below it
	targets *cluster.Process
}

// own returns the place of what uses the host's own identity.
func (n *Node) own() cluster.Place {
	return n.lab.Place(n.Name).With("PSTORAGE_ROOT=" + n.root)
}

// Serve starts the target daemon.
func (n *Node) Serve(ctx context.Context) (err error) {
	name := "targetd-" + n.Name
	line := append(n.own().Enter, n.lab.Binary, "-c", cluster.Name, "-b", n.lab.servers,
		"targetd", "--nbd", "unix:"+filepath.Join(n.root, "nbd"), "--iscsi", "")
	n.targets, err = cluster.Start(ctx, name, filepath.Join(n.lab.Dir, name+".log"), nil, line...)
	return err
}

// Run runs a pstorage command on the host.
func (n *Node) Run(ctx context.Context, args ...string) (string, error) {
	return n.lab.RunAt(ctx, n.own(), append([]string{"-b", n.lab.servers, "--timeout", commandTimeout}, args...)...)
}

// Crash kills the target daemon.
func (n *Node) Crash() { n.targets.Kill() }

// Hang stops the target daemon, until Wake.
func (n *Node) Hang() error { return n.targets.Pause() }

// Wake has the target daemon go on.
func (n *Node) Wake() error { return n.targets.Signal(syscall.SIGCONT) }

// Signal sends a signal to all daemons of the host.
func (n *Node) Signal(signal syscall.Signal) (err error) {
	for _, p := range n.daemons() {
		err = errors.Join(err, p.Signal(signal))
	}
	return err
}

func (n *Node) daemons() []*cluster.Process {
	return []*cluster.Process{n.targets, n.lab.CS[n.index], n.lab.MDS[n.index]}
}

// PowerOff cuts the host's power: from now on it answers nobody, and all of its processes are gone.
func (n *Node) PowerOff() error {
	err := errors.Join(n.CutFront(hosts.Both), n.CutBack(hosts.Both))
	var all sync.WaitGroup
	for _, p := range n.daemons() {
		all.Go(p.Kill)
	}
	all.Wait()
	return errors.Join(err, n.host.Forget(frontCard, Address), n.host.Forget(frontCard, SecondAddress), os.RemoveAll(filepath.Join(n.root, "run")))
}

// PowerOn starts the host again.
func (n *Node) PowerOn(ctx context.Context) error {
	return errors.Join(n.lab.Heal(), n.start(ctx))
}

// Restart ends all daemons of the host in order, and starts them again.
func (n *Node) Restart(ctx context.Context) error {
	var err error
	for _, p := range n.daemons() {
		_, stopErr := p.Stop()
		err = errors.Join(err, stopErr)
	}
	return errors.Join(err, n.start(ctx))
}

func (n *Node) start(ctx context.Context) error {
	return errors.Join(n.lab.StartMDS(ctx, n.index), n.lab.StartCS(ctx, n.index), n.Serve(ctx))
}

// CutFront drops frames between the host and initiators, CutBack between the host and the others of
// the cluster, until the lab is healed.
func (n *Node) CutFront(w hosts.Way) error { return n.lab.front.Cut(n.host, w) }

// CutBack: see CutFront.
func (n *Node) CutBack(w hosts.Way) error { return n.host.Cut(w) }

// NarrowBack drops the host's frames of more than this size in the cluster's network.
func (n *Node) NarrowBack(bytes int) error { return n.host.Narrow(bytes) }

// UnplugFront pulls the cable to the initiators, until the lab is healed.
func (n *Node) UnplugFront() error { return n.lab.front.Unplug(n.host) }

// stop ends the target daemon, which may be dead already.
func (n *Node) stop() error {
	if n.targets == nil || n.targets.Ended() {
		return nil
	}
	_, err := n.targets.Stop()
	return err
}
