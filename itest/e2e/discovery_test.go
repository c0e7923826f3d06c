//go:build e2e

package e2e

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"pstorage/itest/harness/hosts"
)

// unpacked is where test-deps unpacks server programs that must not be started on this machine
// itself.
const unpacked = "../../.cache/daemons/usr/sbin"

// server returns the path of a server program, or skips the test.
func server(t *testing.T, name string) string {
	t.Helper()
	path, err := exec.LookPath(name)
	if err != nil {
		path, err = exec.LookPath(filepath.Join(unpacked, name))
	}
	if err != nil {
		t.Skipf("%s is not installed", name)
	}
	path, err = filepath.Abs(path)
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// zoneInDocs returns the zone file that the documentation has as an example.
func zoneInDocs(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile(recipeFile)
	if err != nil {
		t.Fatal(err)
	}
	_, zone, found := strings.Cut(string(text), "\n    $ORIGIN")
	if !found {
		t.Fatalf("%s has no zone file", recipeFile)
	}
	zone, _, _ = strings.Cut(zone, "\n\n")
	return "$ORIGIN" + strings.ReplaceAll(zone, "\n    ", "\n") + "\n"
}

// newNamedHosts creates hosts that have the program, and no name server in their configuration.
func newNamedHosts(t *testing.T, ctx context.Context, n int) (*hosts.Net, []*recipeHost) {
	t.Helper()
	network := hosts.ForTest(t, n)
	var all []*recipeHost
	for i := range n {
		h := newRecipeHost(t, network.Host(i), i+1)
		program, err := os.Open(binary)
		if err != nil {
			t.Fatal(err)
		}
		defer program.Close()
		install := exec.CommandContext(ctx, h.enter[0], append(h.enter[1:],
			"cat >/usr/bin/pstorage; chmod +x /usr/bin/pstorage; rm -rf /etc/pstorage /var/lib/pstorage; >/etc/resolv.conf; >/run/started")...)
		install.Stdin = program
		if out, err := install.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		all = append(all, h)
	}
	return network, all
}

// start starts a daemon that runs until the host ends, and waits for a line in its log.
func (h *recipeHost) start(t *testing.T, ctx context.Context, ready, command string) {
	t.Helper()
	h.paste(t, ctx, `log=$(mktemp); `+command+` </dev/null >$log 2>&1 & echo $! >>/run/started
for try in $(seq 300); do grep -q '`+ready+`' $log && exit 0; sleep 0.1; done; cat $log; exit 1`)
}

// stop stops the host's daemons.
func (h *recipeHost) stop(t *testing.T, ctx context.Context) {
	t.Helper()
	h.paste(t, ctx, "for daemon in $(cat /run/started); do kill $daemon; tail --pid=$daemon -f /dev/null; done; >/run/started")
}

func wantLines(t *testing.T, out string, lines ...string) {
	t.Helper()
	for _, line := range lines {
		if !strings.Contains(out, line+"\n") {
			t.Errorf("there is no line that ends with %q in\n%s", line, out)
		}
	}
}

const startMDS = "pstorage -c pcs1 make-mds -I -a 10.30.100.101 -r /pstorage/disk1/mds --insecure-network\n"

// untilServed waits until the chunk server has found the metadata servers.
const untilServed = "until pstorage -c pcs1 stat | grep 'CS nodes:  1 of 1 (1 avail'; do sleep 0.1; done"

// serveZone has the third host serve the zone of the manual, and all hosts ask it.
func serveZone(t *testing.T, ctx context.Context, named string, network *hosts.Net, all []*recipeHost) {
	t.Helper()
	if err := network.Host(2).Alias("10.30.100.10"); err != nil {
		t.Fatal(err)
	}
	all[2].paste(t, ctx, "mkdir -p /run/dns; cd /run/dns; cat >zone <<'END'\n"+zoneInDocs(t)+`END
cat >conf <<'END'
options { directory "/run/dns"; pid-file none; session-keyfile none; listen-on { 10.30.100.10; }; listen-on-v6 { none; }; recursion no; dnssec-validation no; allow-transfer { 10.30.100.101; }; };
controls { };
zone "storage.example" { type primary; file "/run/dns/zone"; };
END`)
	all[2].start(t, ctx, "running", named+" -g -c /run/dns/conf")
	for _, h := range all {
		h.paste(t, ctx, "printf 'search storage.example\\nnameserver 10.30.100.10\\n' >/etc/resolv.conf")
	}
}

// A host whose configuration has nothing but a name server finds the cluster, through the records
// of the manual.
func TestAClusterIsFoundByDNS(t *testing.T) {
	t.Parallel()
	named := server(t, "named")
	ctx := newContext(t)
	network, all := newNamedHosts(t, ctx, 3)
	serveZone(t, ctx, named, network, all)
	all[0].paste(t, ctx, startMDS)
	all[0].start(t, ctx, "^ready", "pstorage -c pcs1 mdsd --insecure-network")

	wantLines(t, all[0].paste(t, ctx, "pstorage discover 2>&1"), "DNS TXT records: OK", "DNS zone transfer: OK", "pcs1", "pcs2", "pcs3")
	wantLines(t, all[1].paste(t, ctx, "pstorage discover 2>&1"), "DNS TXT records: OK", "DNS zone transfer: FAIL", "Zeroconf: FAIL", "pcs1", "pcs2", "pcs3")
	wantLines(t, all[1].paste(t, ctx, "pstorage -c pcs1 discover 2>&1"), "bootstrap list: FAIL",
		"DNS SRV records: OK", "10.30.100.101:2510", "10.30.100.102:2510", "10.30.100.103:2510")
	all[2].paste(t, ctx, "pstorage -c pcs1 make-mds -a 10.30.100.103 -r /pstorage/disk1/mds --insecure-network")
	all[1].paste(t, ctx, "pstorage -c pcs1 make-cs -r /pstorage/disk1/cs --insecure-network")
	all[1].start(t, ctx, "^ready", "pstorage -c pcs1 csd --insecure-network")
	all[1].paste(t, ctx, untilServed)
	wantLines(t, all[1].paste(t, ctx, "pstorage -c pcs1 make-mds -I -a 10.30.100.102 -r /pstorage/disk1/mds --insecure-network 2>&1 || echo exit $?"), "exit 5")
	wantLines(t, all[1].paste(t, ctx, "pstorage -c pcs9 stat 2>&1 || echo exit $?"), "exit 2")

	// The only metadata server moves, so that the address which the other host has stored is wrong.
	all[0].stop(t, ctx)
	if err := network.Host(0).Renumber("10.30.100.110"); err != nil {
		t.Fatal(err)
	}
	all[2].paste(t, ctx, "sed -i 's/10.30.100.101/10.30.100.110/; s/( 1 5h/( 2 5h/' /run/dns/zone; kill -HUP $(cat /run/started)")
	all[0].start(t, ctx, "^ready", "pstorage -c pcs1 mdsd -a 10.30.100.110 --insecure-network")
	all[1].paste(t, ctx, untilServed)
	all[2].stop(t, ctx) // without the name server nobody can say that the cluster does not exist
	wantLines(t, all[1].paste(t, ctx, "pstorage -c pcs9 stat 2>&1 || echo exit $?"), "exit 4")
}

// Hosts without any configuration find a cluster that announces itself, or that avahi announces.
func TestAClusterIsFoundByZeroconf(t *testing.T) {
	t.Parallel()
	avahi := server(t, "avahi-daemon")
	ctx := newContext(t)
	_, all := newNamedHosts(t, ctx, 3)
	all[0].paste(t, ctx, startMDS)
	all[0].start(t, ctx, "^ready", "pstorage -c pcs1 mdsd --insecure-network --zeroconf")
	all[0].paste(t, ctx, "ip addr add fd00::101/64 dev eth0 nodad; pstorage -c six make-mds -I -a [fd00::101] -r /pstorage/disk1/six --insecure-network")
	all[0].start(t, ctx, "^ready", "pstorage -c six mdsd --insecure-network --zeroconf")
	all[1].paste(t, ctx, "ip addr add fd00::102/64 dev eth0 nodad")
	all[2].paste(t, ctx, `mkdir -p /etc/avahi/services /run/avahi-daemon
grep -q ^avahi: /etc/passwd || echo avahi:x:990:990::/:/bin/false >>/etc/passwd
grep -q ^avahi: /etc/group || echo avahi:x:990: >>/etc/group
cat >/etc/avahi/services/other.service <<'END'
<service-group><name>other</name><service><type>_pstorage._tcp</type><port>2510</port><txt-record>cluster=other</txt-record></service></service-group>
END
printf '[server]\nenable-dbus=no\n' >/etc/avahi/test.conf`)
	all[2].start(t, ctx, "other.service) successfully established", avahi+" --no-drop-root --no-chroot --no-rlimits -f /etc/avahi/test.conf")

	for _, h := range all {
		wantLines(t, h.paste(t, ctx, "pstorage discover 2>&1"), "DNS TXT records: FAIL", "Zeroconf: OK", "other", "pcs1")
	}
	wantLines(t, all[1].paste(t, ctx, "pstorage -c six discover 2>&1"), "Zeroconf: OK", "[fd00::101]:2510")
	wantLines(t, all[1].paste(t, ctx, "pstorage -c pcs1 discover 2>&1"), "Zeroconf: OK", "10.30.100.101:2510")
	if out := all[1].paste(t, ctx, "pstorage -c pcs1 stat"); !strings.Contains(out, "MDS nodes: 1 of 1") {
		t.Errorf("stat:\n%s", out)
	}
	all[0].stop(t, ctx)
	wantLines(t, all[1].paste(t, ctx, "pstorage -c pcs1 discover 2>&1 || echo exit $?"), "Zeroconf: FAIL", "exit 3")
}
