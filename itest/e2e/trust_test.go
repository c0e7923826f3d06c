//go:build e2e

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"pstorage/itest/harness/cluster"
	"pstorage/meta/discovery"
)

// An administrator creates a cluster of several hosts. Without its password, nobody can read or
// change anything there.
func TestOnlyMachinesThatHaveJoinedAreAnswered(t *testing.T) {
	t.Parallel()
	ctx := newContext(t)
	_, all := newNamedHosts(t, ctx, 3)
	for i, h := range all {
		h.paste(t, ctx, "printf 'correct horse' >/run/password; printf 'wrong horse' >/run/wrong; mkdir -p /etc/pstorage; echo host"+
			string(rune('1'+i))+" >/etc/pstorage/host_id")
	}
	refused := func(i int, command, reason string) {
		t.Helper()
		if out := all[i].paste(t, ctx, command+" 2>&1 || echo exit $?"); !strings.Contains(out, reason) || !strings.Contains(out, "exit 5") {
			t.Errorf("%s, on host %d: %s; want %q and exit 5", command, i+1, out, reason)
		}
	}
	all[0].paste(t, ctx, "pstorage -c pcs1 make-mds -I -a 10.30.100.101 -r /pstorage/mds --password-file /run/password")
	all[0].start(t, ctx, "^ready", "pstorage -c pcs1 mdsd")
	all[0].paste(t, ctx, "pstorage -c pcs1 stat")
	refused(1, "pstorage -c pcs1 -b 10.30.100.101 stat", "auth-node")
	refused(1, "pstorage -c pcs1 -b 10.30.100.101 auth-node --password-file /run/wrong", "wrong password")
	for _, h := range all[:2] {
		h.paste(t, ctx, "pstorage -c pcs1 -b 10.30.100.101 auth-node --password-file /run/password")
	}
	if out := all[1].paste(t, ctx, "pstorage -c pcs1 auth-node --password-file /run/password; pstorage -c pcs1 list-nodes"); strings.Count(out, "host2 ") != 2 {
		t.Errorf("host 2 has joined twice:\n%s", out)
	}
	all[1].paste(t, ctx, "pstorage -c pcs1 make-mds -a 10.30.100.102 -r /pstorage/mds")
	all[1].start(t, ctx, "^ready", "pstorage -c pcs1 mdsd")
	all[1].paste(t, ctx, "for try in $(seq 100); do pstorage -c pcs1 list-services -M | grep -c avail | grep -q 2 && exit 0; sleep 0.1; done; exit 1")
	all[1].paste(t, ctx, "pstorage -c pcs1 make-cs -r /pstorage/cs")
	all[1].start(t, ctx, "^ready", "pstorage -c pcs1 csd")

	token := all[0].paste(t, ctx, "pstorage -c pcs1 make-token --roles client")
	all[2].paste(t, ctx, "echo "+strings.TrimSpace(token)+
		" >/run/token; pstorage -c pcs1 -b 10.30.100.101 auth-node --token-file /run/token")
	const learned = "/var/lib/pstorage/pcs1/mds.learned"
	all[2].paste(t, ctx, "grep 10.30.100.102 "+learned) // both joining and commands record every server
	all[2].paste(t, ctx, "rm "+learned+" && pstorage -c pcs1 stat && grep 10.30.100.102 "+learned)
	refused(2, "pstorage -c pcs1 auth-node --token-file /run/token", "the token is unknown, already used or expired")
	refused(2, "pstorage -c pcs1 rm-cs -f 1025", "the roles client")
	all[0].paste(t, ctx, "pstorage -c pcs1 revoke-node host3")
	refused(2, "pstorage -c pcs1 stat", "the node was revoked")
	if out := all[0].paste(t, ctx, "pstorage -c pcs1 list-nodes"); !strings.Contains(out, "revoked") {
		t.Errorf("list-nodes:\n%s", out)
	}

	refused(0, "pstorage -c pcs1 revoke-node host2", "rm-mds 2")
	all[0].paste(t, ctx, "pstorage -c pcs1 rm-mds -y 2; head -c 1M /dev/urandom >/run/data.raw; pstorage -c pcs1 convert /run/data.raw volume:v --replicas 1")
	refused(0, "pstorage -c pcs1 revoke-node host2", "rm-cs --wait 1025")
	if out := all[0].paste(t, ctx, "pstorage -c pcs1 revoke-node -f host2"); !strings.Contains(out, "chunk server 1025") {
		t.Errorf("revoke-node does not say what happens to data:\n%s", out)
	}
}

// A cluster that everybody could use is closed under load. Its daemons are not restarted.
func TestARunningClusterIsClosed(t *testing.T) {
	t.Parallel()
	c := newCluster(t, cluster.Options{MDS: 3})
	l := startLoad(t, c)
	if out, err := c.Run(newContext(t), "require-auth", "on"); err == nil || !strings.Contains(out, "auth-node") {
		t.Errorf("closed from a machine that has not joined: %s", out)
	}
	token := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(token, []byte(command(t, c, "make-token", "--roles", "metadata,chunks,client,admin")), 0o600); err != nil {
		t.Fatal(err)
	}
	command(t, c, "auth-node", "--token-file", token)
	command(t, c, "require-auth", "on")
	l.goesOn(c)
	command(t, c, "create", "after", "-s", "64M")
	c.MDS[leading(t, newContext(t), c)].Kill()
	l.goesOn(c)
	l.end()
	list, err := os.ReadFile(discovery.Paths(c.Dir, cluster.Name).BootstrapList())
	if err != nil {
		t.Fatal(err)
	}
	anonymous := exec.CommandContext(newContext(t), binary, "-c", cluster.Name, "-b", strings.Join(strings.Fields(string(list)), ","), "stat")
	anonymous.Env = append(os.Environ(), "PSTORAGE_ROOT="+t.TempDir())
	if out, err := anonymous.CombinedOutput(); err == nil || anonymous.ProcessState.ExitCode() != 5 {
		t.Errorf("a machine that has not joined: %v, %s", err, out)
	}
}
