//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/meta"
)

// twoNetworks has hosts with a card on a back and one on a front network, each a switch of its own.
type twoNetworks struct {
	hosts       []*recipeHost
	back, front []netip.Addr // of each host
	backNet     netip.Prefix
	frontNet    netip.Prefix
}

// newTwoNetworks creates n hosts. The last one has no card on the back network.
func newTwoNetworks(t *testing.T, ctx context.Context, n int, back, front string) *twoNetworks {
	t.Helper()
	network, all := newNamedHosts(t, ctx, n)
	w := &twoNetworks{hosts: all, backNet: netip.MustParsePrefix(back), frontNet: netip.MustParsePrefix(front)}
	backSwitch, err := network.Switch("back")
	frontSwitch, frontErr := network.Switch("front")
	must(t, errors.Join(err, frontErr))
	at, frontAt := w.backNet.Addr(), w.frontNet.Addr()
	for i := range n {
		at, frontAt = at.Next(), frontAt.Next()
		w.back, w.front = append(w.back, at), append(w.front, frontAt)
		h := network.Host(i)
		must(t, frontSwitch.Plug(h, "front", netip.PrefixFrom(frontAt, w.frontNet.Bits()).String()))
		if i < n-1 {
			must(t, backSwitch.Plug(h, "back", netip.PrefixFrom(at, w.backNet.Bits()).String()))
		}
		all[i].paste(t, ctx, "ip link set eth0 down")
	}
	return w
}

// listeners returns where programs of a host listen beyond loopback.
func (w *twoNetworks) listeners(t *testing.T, ctx context.Context, host int) (all []netip.AddrPort) {
	t.Helper()
	for line := range strings.Lines(w.hosts[host].paste(t, ctx, "ss -ltnH")) {
		at, err := netip.ParseAddrPort(strings.Fields(line)[3])
		if err != nil {
			t.Fatalf("host %d listens everywhere: %s", host, line)
		}
		if !at.Addr().IsLoopback() {
			all = append(all, at)
		}
	}
	return all
}

// passed returns how many bytes have passed a host's card.
func (w *twoNetworks) passed(t *testing.T, ctx context.Context, host int, card string) int {
	t.Helper()
	out := w.hosts[host].paste(t, ctx, "awk '$1 == \""+card+":\" {print $2 + $10}' /proc/net/dev")
	n, err := strconv.Atoi(strings.TrimSpace(out))
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// Everything is started without a single address. Servers listen on the back network only, front
// ends on the front network, and copies take no way but the back network.
func TestEachDaemonStaysOnItsNetwork(t *testing.T) {
	for name, nets := range map[string][2]string{"IPv4": {"10.30.100.0/24", "192.168.10.0/24"}, "IPv6": {"fd00:1::/64", "fd00:2::/64"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := newContext(t)
			w := newTwoNetworks(t, ctx, 4, nets[0], nets[1])
			for _, h := range w.hosts {
				h.paste(t, ctx, "mkdir -p /etc/pstorage/clusters/pcs1; echo '["+w.back[0].String()+"]' >/etc/pstorage/clusters/pcs1/bs.list")
			}
			w.hosts[0].paste(t, ctx, "pstorage -c pcs1 make-mds -I --net-back "+nets[0]+" --net-front lan="+nets[1]+" -r /pstorage/disk1/mds --insecure-network")
			w.hosts[0].start(t, ctx, "^ready", "pstorage -c pcs1 mdsd --insecure-network")
			for i := range 2 {
				w.hosts[i].paste(t, ctx, "pstorage -c pcs1 make-cs -r /pstorage/disk1/cs --insecure-network")
				w.hosts[i].start(t, ctx, "^ready", "pstorage -c pcs1 csd --insecure-network")
			}
			w.hosts[2].start(t, ctx, "^ready", "pstorage -c pcs1 targetd --nbd lan --iscsi 127.0.0.1:3260 --insecure-network")
			w.hosts[2].paste(t, ctx, "pstorage -c pcs1 iscsi create -n t1; pstorage -c pcs1 iscsi start -t t1")
			for i, in := range []netip.Prefix{w.backNet, w.backNet, w.frontNet} {
				found := w.listeners(t, ctx, i)
				if len(found) == 0 {
					t.Errorf("host %d listens nowhere", i)
				}
				for _, at := range found {
					in := in
					if at.Port() == 2580 { // the web console
						in = w.frontNet
					}
					if !in.Contains(at.Addr()) {
						t.Errorf("host %d listens at %v, outside %v", i, at, in)
					}
				}
			}

			w.hosts[2].paste(t, ctx, "pstorage -c pcs1 set-attr / replicas=2; pstorage -c pcs1 create v -s 64M")
			before := w.passed(t, ctx, 0, "front") + w.passed(t, ctx, 1, "front")
			nbd := "nbd://" + netip.AddrPortFrom(w.front[2], 10809).String() + "/v"
			w.hosts[3].paste(t, ctx, "qemu-io -f raw -c 'write -P 7 0 16M' -c flush -c 'read -P 7 0 16M' "+nbd)
			if wrong := w.passed(t, ctx, 0, "front") + w.passed(t, ctx, 1, "front") - before; wrong > 1<<20 {
				t.Errorf("%d bytes have passed the servers' front cards", wrong)
			}
			if copies := w.passed(t, ctx, 1, "back"); copies < 16<<20 {
				t.Errorf("only %d bytes have passed the second server's back card", copies)
			}

			stat := w.hosts[0].paste(t, ctx, "pstorage -c pcs1 stat")
			for _, want := range []string{"Network back (" + nets[0] + "): ", "Network lan (" + nets[1] + "): ", "MDS nodes: 1 of 1", "CS nodes:  2 of 2"} {
				if !strings.Contains(stat, want) {
					t.Errorf("stat lacks %q:\n%s", want, stat)
				}
			}
			if strings.Contains(stat, "outside") {
				t.Errorf("stat warns:\n%s", stat)
			}

			refused := func(host int, command string, wants ...string) {
				t.Helper()
				out := w.hosts[host].paste(t, ctx, "timeout 10 pstorage -c pcs1 "+command+" 2>&1 && echo ok || echo exit $?")
				for _, want := range append(wants, "exit ") {
					if !strings.Contains(out, want) {
						t.Errorf("host %d: %s: no %q in\n%s", host, command, want, out)
					}
				}
			}
			refused(3, "--timeout 2s stat", "this host has no address in the cluster's back network", w.front[3].String()+" on front")
			refused(2, "make-cs -r /pstorage/disk1/cs --insecure-network -a ["+w.front[2].String()+"]:0", "is not in the back network "+nets[0])
			refused(2, "iscsi create -n t2 -a "+w.back[2].String(), "is not in the front network lan ("+nets[1]+")")
			refused(2, "set-config net.back=10.99.0.0/24", "no address in the back network 10.99.0.0/24")
			w.hosts[1].stop(t, ctx)
			w.hosts[1].paste(t, ctx, "ip addr flush dev back")
			refused(1, "csd --insecure-network", "this host has no address in the back network "+nets[0], w.front[1].String()+" on front")
		})
	}
}

// A cluster moves to another network while a volume is written to, as the manual says: by restarts,
// one at a time.
func TestAClusterMovesToAnotherNetworkUnderLoad(t *testing.T) {
	t.Parallel()
	c := newCluster(t, cluster.Options{MDS: 3, Hosts: cluster.StorageHosts("", "", "")})
	network := c.Net
	ctx := newContext(t)
	l := startLoad(t, c)
	moved := func(i int) string { return strings.Replace(network.Host(i).Address(), "10.77.", "10.88.", 1) }
	for i := range network.Len() {
		must(t, network.Host(i).Alias(moved(i)))
	}
	command(t, c, "set-config", "net.back=10.88.0.0/24")
	if out := command(t, c, "stat"); strings.Count(out, "an address outside the back network") != 2 {
		t.Errorf("stat does not warn of servers that have to move:\n%s", out)
	}
	for i := range c.MDS { // each stores the setting for its next start within a second
		eventually.Succeeds(t, time.Minute, func() error {
			if stored, err := meta.NetworksOf(c.MDSDir(i)); err != nil || stored.Back == "" {
				return errors.Join(fmt.Errorf("metadata server %d has not stored the back network", i+1), err)
			}
			return nil
		})
	}
	for _, p := range c.MDS { // a power cut: none can ask another whether it may move
		p.Kill()
	}
	var starting errgroup.Group
	for i := range c.MDS {
		starting.Go(func() error { return c.StartMDS(ctx, i) })
	}
	must(t, starting.Wait())
	must(t, c.AwaitMDS(ctx, 3))
	l.goesOn(c)
	for i := range c.MDS {
		c.MDS[i].Kill() // without a handover, the move of a leader has to wait for an election
		must(t, c.StartMDS(ctx, i))
		if at, err := meta.AddressOf(c.MDSDir(i)); err != nil || !strings.HasPrefix(at, moved(i)+":") {
			t.Fatalf("metadata server %d has restarted at %s (%v)", i+1, at, err)
		}
		must(t, c.AwaitMDS(ctx, 3))
		l.goesOn(c)
	}
	for i := range c.CS {
		if _, err := c.CS[i].Stop(); err != nil {
			t.Fatal(err)
		}
		must(t, c.StartCS(ctx, i))
		must(t, c.WaitWhole(ctx, time.Minute))
		l.goesOn(c)
	}
	for i := range network.Len() {
		must(t, network.Host(i).Unalias(network.Host(i).Address()))
	}
	l.goesOn(c)
	eventually.Succeeds(t, time.Minute, func() error { // connections at the old addresses take a while to time out
		out := command(t, c, "stat")
		onlyFrontEnd := strings.Count(out, "10.77.") == 1 && strings.Contains(out, "iscsi is not running") // it was not restarted
		if !onlyFrontEnd || strings.Contains(out, "outside") || !strings.Contains(out, "healthy") {
			return fmt.Errorf("after the move:\n%s", out)
		}
		return nil
	})
	l.end()
}
