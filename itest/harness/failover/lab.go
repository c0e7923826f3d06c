package failover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"pstorage/admin/views"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/hosts"
)

const (
	frontCard   = "eth1"
	frontSubnet = "10.78.0."
	// Address and SecondAddress move with the target.
	Address       = frontSubnet + "200"
	SecondAddress = frontSubnet + "201"
	// firstGuest is the last byte of the first guest's address.
	firstGuest = 101
	// Target and LUN are what users write to.
	Target = "iqn.2014-04.com.pstorage:moved"
	LUN    = 1
	// Subsystem replaces Target in a lab of NewRoutedSubsystem.
	Subsystem = "nqn.2014-04.com.pstorage:moved"
	// Resource is the target's name for shaman.
	Resource = "iscsi:" + Target

	targetSize = "64M"
	// commandTimeout bounds each command of an administrator.
	commandTimeout = "60s"
	lookPause      = 100 * time.Millisecond
)

// Lab is a cluster on hosts that take part in high availability, and serve one target.
type Lab struct {
	*cluster.Cluster
	Nodes []*Node

	front   *hosts.Switch
	servers string
	target  string

	client *hosts.Host
}

// New starts a cluster in a folder, all of whose hosts have joined.
func New(ctx context.Context, binary, dir string, nodes int) (*Lab, error) {
	return start(ctx, binary, dir, nodes, Target, (*Lab).connectFront)
}

// start is New with a function that connects the hosts with the switch of the initiators, and
// returns the target's portals.
func start(ctx context.Context, binary, dir string, nodes int, target string, connect func(*Lab) ([]string, error)) (_ *Lab, err error) {
	var names []string
	for i := range nodes {
		names = append(names, "node"+strconv.Itoa(i+1))
	}
	layout := append(cluster.StorageHosts(names...), cluster.Host{}, cluster.Host{Runs: []string{cluster.Admin, "targetd"}})
	c, err := cluster.New(ctx, binary, dir, cluster.Options{MDS: nodes, Servers: nodes, Replicas: "3:2", Hosts: layout})
	if err != nil {
		return nil, err
	}
	l := &Lab{Cluster: c, target: target, client: c.Net.Host(nodes)}
	defer func() {
		if err != nil {
			err = errors.Join(err, l.Close())
		}
	}()
	var servers []string
	for i, name := range names {
		n := &Node{Name: name, lab: l, index: i, host: c.Host(name), root: filepath.Join(dir, name+"-root")}
		l.Nodes, servers = append(l.Nodes, n), append(servers, n.host.Address())
	}
	l.servers = strings.Join(servers, ",")
	if l.front, err = l.Net.Switch("front"); err != nil {
		return nil, err
	}
	portals, err := connect(l)
	if err != nil {
		return nil, err
	}
	for _, n := range l.Nodes {
		if err = n.Serve(ctx); err != nil {
			return nil, err
		}
		if _, err = n.Run(ctx, "shaman", "join"); err != nil {
			return nil, err
		}
	}
	// A target that had to move too often counts as broken, and hosts are to fail all the time
	// here.
	if _, err = l.Run(ctx, "shaman", "set-config", "max_moves=1000"); err != nil {
		return nil, err
	}
	return l, l.createTarget(ctx, portals)
}

// connectFront connects all hosts but the administrator's with the switch of the initiators.
func (l *Lab) connectFront() (portals []string, err error) {
	for i := range len(l.Nodes) + 1 {
		err = errors.Join(err, l.front.Plug(l.Net.Host(i), frontCard, frontSubnet+strconv.Itoa(i+1)+"/24"))
	}
	return []string{Address, SecondAddress}, err
}

func (l *Lab) createTarget(ctx context.Context, portals []string) error {
	create := []string{"iscsi", "create", "-n", l.target}
	if l.target == Subsystem {
		create[0] = "nvme"
	}
	for _, portal := range portals {
		create = append(create, "-a", portal)
	}
	for _, command := range [][]string{
		create,
		{"iscsi", "lun-add", "-t", l.target, "-l", strconv.Itoa(LUN), "-s", targetSize},
		{"iscsi", "start", "-t", l.target, "--wait", commandTimeout},
	} {
		if _, err := l.Nodes[0].Run(ctx, command...); err != nil {
			return err
		}
	}
	_, err := l.Served(ctx)
	return err
}

func (l *Lab) resource() string { return "iscsi:" + l.target }

// Served waits until a node serves the target, and returns which one.
func (l *Lab) Served(ctx context.Context) (*Node, error) { return l.servedNotBy(ctx, nil) }

// AwaitOther waits until another node than this one serves the target.
func (l *Lab) AwaitOther(ctx context.Context, n *Node) error {
	_, err := l.servedNotBy(ctx, n)
	return err
}

func (l *Lab) servedNotBy(ctx context.Context, not *Node) (*Node, error) {
	return l.await(ctx, func(state views.HA) (*Node, error) {
		for _, r := range state.Resources {
			if r.Name != l.resource() && !slices.Contains(r.Targets, l.target) {
				continue
			}
			for _, n := range l.Nodes {
				if r.Status == "active" && r.Node == n.Name && n != not {
					return n, nil
				}
			}
			return nil, fmt.Errorf("%s is %s on node %q: %s", r.Name, r.Status, r.Node, r.Reason)
		}
		return nil, errors.New("no target is registered")
	})
}

// Ready waits until all nodes are up, the target is served, and no replica is missing.
func (l *Lab) Ready(ctx context.Context) error {
	_, err := l.await(ctx, func(state views.HA) (*Node, error) {
		for _, n := range state.Nodes {
			if n.Status != "active" {
				return nil, fmt.Errorf("node %s is %s", n.Name, n.Status)
			}
		}
		return nil, nil
	})
	if err != nil {
		return err
	}
	if _, err := l.Served(ctx); err != nil {
		return err
	}
	return l.WaitWhole(ctx, readyTimeout)
}

// readyTimeout is how long it may take until everything is as it was before a fault.
const readyTimeout = 2 * time.Minute

// await asks for the state until it is as wanted.
func (l *Lab) await(ctx context.Context, wanted func(views.HA) (*Node, error)) (*Node, error) {
	var node *Node
	err := eventually.Within(ctx, readyTimeout, lookPause, func(ctx context.Context) error {
		state, err := l.haState(ctx)
		if err == nil {
			node, err = wanted(state)
		}
		return err
	})
	return node, err
}

func (l *Lab) haState(ctx context.Context) (state views.HA, err error) {
	text, err := l.Run(ctx, "shaman", "stat", "--json")
	if err != nil {
		return state, err
	}
	if err := json.Unmarshal([]byte(text[max(strings.Index(text, "{"), 0):]), &state); err != nil {
		return state, fmt.Errorf("shaman stat: %w in %q", err, text)
	}
	return state, nil
}

// Leading returns the node whose metadata server leads.
func (l *Lab) Leading(ctx context.Context) (*Node, error) {
	i, err := l.Leader(ctx)
	if err != nil {
		return nil, err
	}
	return l.Nodes[i], nil
}

// After returns the node after another one.
func (l *Lab) After(n *Node) *Node { return l.Nodes[(n.index+1)%len(l.Nodes)] }

// Move moves the target to a node by plan.
func (l *Lab) Move(ctx context.Context, to *Node) error {
	if _, err := l.Run(ctx, "shaman", "move-to", l.resource(), to.Name); err != nil {
		return err
	}
	at, err := l.Served(ctx)
	if err == nil && at != to {
		err = fmt.Errorf("the target was not moved to %s", to.Name)
	}
	return err
}

// Tap adds a tap device for the n-th guest to the initiators' switch. It returns the beginning of
// the command line that starts the guest, and its card as TAP,ADDRESS/LEN.
func (l *Lab) Tap(n int) (enter []string, card string, err error) {
	name := "tap" + strconv.Itoa(n)
	enter, err = l.front.Tap(name)
	return enter, fmt.Sprintf("%s,%s%d/24", name, frontSubnet, firstGuest+n), err
}

// connect calls f in the initiators' network.
func (l *Lab) connect(f func() error) error {
	return l.client.Do(f)
}

// Heal ends all faults of the network.
func (l *Lab) Heal() error {
	err := l.Net.Heal()
	for _, n := range l.Nodes {
		err = errors.Join(err, l.front.Replug(n.host))
	}
	return err
}

// Close stops the cluster and removes the hosts.
func (l *Lab) Close() error {
	err := l.Heal()
	for _, n := range l.Nodes {
		err = errors.Join(err, n.stop())
	}
	return errors.Join(err, l.Cluster.Close())
}
