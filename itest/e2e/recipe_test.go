//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"pstorage/itest/harness/hosts"
	"pstorage/itest/harness/recipe"
)

// recipeFile has the manual recipe for a cluster of three hosts.
const recipeFile = "../../docs/how-to/manual-setup.md"

func recipeSteps(t *testing.T) []recipe.Step {
	t.Helper()
	steps, err := recipe.Read(recipeFile)
	must(t, err)
	return steps
}

// machineScript turns a network namespace into a machine, with its own host name and its own copy
// of each file that it changes. The machine exists until the script's input ends.
const machineScript = `set -e
mkdir -p "$1"/top "$1"/root "$1"/disk
mount -t tmpfs machine "$1"/top
mkdir "$1"/top/upper "$1"/top/work
mount -t overlay machine -o lowerdir=/,upperdir="$1"/top/upper,workdir="$1"/top/work "$1"/root
mkdir -p "$1"/root/pstorage/disk1
mount --bind "$1"/disk "$1"/root/pstorage/disk1
for d in proc sys dev; do mount --rbind /$d "$1"/root/$d; done
hostname "$2"
echo made
read -r end || true
for daemon in $(cat "$1"/root/run/started); do kill $daemon || true; done
for daemon in $(cat "$1"/root/run/started); do tail --pid=$daemon -f /dev/null; done
`

// systemctl replaces systemd, which does not run in a namespace. It starts what the units say.
const systemctl = `#!/bin/bash
set -euo pipefail
case $1 in
enable) [ "$2" = --now ]; shift 2 ;;
restart) shift; for unit; do kill $(cat /run/$unit.pid); tail --pid=$(cat /run/$unit.pid) -f /dev/null; done ;;
*) echo "systemctl $*: only enable --now and restart are known here"; exit 1 ;;
esac
for unit; do
    if [ $unit = pstorage-csd ]; then
        made=$(mktemp -d); /usr/lib/systemd/system-generators/pstorage-generator $made
        systemctl enable --now $(sed -n 's/^Wants=\(.*\).service/\1/p' $made/$unit.service.d/*)
        continue
    fi
    name=${unit%%@*}; instance=${unit#*@}
    [ "$name" = "$unit" ] || name=$name@
    file=/usr/lib/systemd/system/$name.service
    set -a; . <(sed -n "s/^\([A-Z_]*\)=\(.*\)/\1='\2'/p" "$(sed -n 's/^EnvironmentFile=//p' $file)"); set +a
    line=$(sed -n 's/^ExecStart=//p' $file)
    line=${line//%f/$(systemd-escape --unescape --path "$instance")}
    log=/run/$unit.log
    eval "exec $line" </dev/null >$log 2>&1 &
    echo $! >/run/$unit.pid; echo $! >>/run/started
    for try in $(seq 600); do grep -q '^ready' $log && continue 2; sleep 0.1; done
    cat $log; exit 1
done
`

// recipeHost is a host of the recipe.
type recipeHost struct {
	address string
	enter   []string
}

func newRecipeHost(t *testing.T, n *hosts.Host, number int) *recipeHost {
	t.Helper()
	h := &recipeHost{address: recipe.Address(number - 1)}
	if err := n.Alias(h.address); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	line := append(n.Enter(), "unshare", "-m", "-u", "bash", "-c", machineScript, "machine", dir, "host"+strconv.Itoa(number))
	machine := exec.Command(line[0], line[1:]...)
	machine.Stderr = os.Stderr
	in, inErr := machine.StdinPipe()
	out, outErr := machine.StdoutPipe()
	if err := errors.Join(inErr, outErr, machine.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		in.Close()
		_ = machine.Wait()
	})
	if _, err := out.Read(make([]byte, 16)); err != nil {
		t.Skipf("no machines can be made here: %v", err)
	}
	h.enter = []string{"nsenter", "-t", strconv.Itoa(machine.Process.Pid), "-n", "-m", "-u", "chroot", filepath.Join(dir, "root"), "bash", "-ec"}
	return h
}

// paste runs lines as if they were pasted into a shell.
func (h *recipeHost) paste(t *testing.T, ctx context.Context, lines string) string {
	t.Helper()
	source, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	command := exec.CommandContext(ctx, h.enter[0], append(h.enter[1:], "cd "+source+"\n"+lines)...)
	out, err := command.CombinedOutput()
	if err != nil {
		t.Fatalf("on %s: %v\n%s\n%s", h.address, err, lines, out)
	}
	return string(out)
}

// newRecipeHosts creates three hosts with systemd's command.
func newRecipeHosts(t *testing.T, ctx context.Context) (*hosts.Net, []*recipeHost) {
	t.Helper()
	need(t, "make", "script", "systemd-escape", "unshare", "chroot")
	network := hosts.ForTest(t, 3)
	var all []*recipeHost
	for i := range 3 {
		h := newRecipeHost(t, network.Host(i), i+1)
		h.paste(t, ctx, "cat >/usr/bin/systemctl <<'END'\n"+systemctl+"END\nchmod +x /usr/bin/systemctl\nrm -rf /etc/pstorage /var/lib/pstorage")
		all = append(all, h)
	}
	return network, all
}

// follow does what a recipe says, and checks that the cluster is whole in the end.
func follow(t *testing.T, ctx context.Context, steps []recipe.Step, all []*recipeHost) {
	t.Helper()
	if len(steps) != 8 {
		t.Fatalf("the recipe has %d steps", len(steps))
	}
	last := ""
	for _, s := range steps {
		for i, h := range all {
			if s.IsFor(i) {
				last = h.paste(t, ctx, s.Answered())
			}
		}
	}
	for _, want := range []string{"MDS nodes: 3 of 3", "CS nodes:  3 of 3"} {
		if !strings.Contains(last, want) {
			t.Errorf("in the end the cluster is\n%s", last)
		}
	}
}

// The recipe for three hosts works exactly as the documentation has it.
func TestTheRecipeForThreeHostsWorks(t *testing.T) {
	t.Parallel()
	ctx := newContext(t)
	_, all := newRecipeHosts(t, ctx)
	follow(t, ctx, recipeSteps(t), all)
	if out := all[2].paste(t, ctx, "qemu-io -f raw -c 'write -P 7 0 1M' -c flush nbd://127.0.0.1:10809/demo"); !strings.Contains(out, "wrote 1048576") {
		t.Errorf("the volume: %s", out)
	}
	all[0].paste(t, ctx, "until pstorage -c pcs1 stat | grep healthy; do sleep 0.1; done")
}

// byNameAlone returns the steps without the address that they give to hosts that join.
func byNameAlone(steps []recipe.Step) []recipe.Step {
	for i := range steps {
		steps[i].Lines = strings.ReplaceAll(steps[i].Lines, " -b 10.30.100.101 auth-node", " auth-node")
	}
	return steps
}

// It works without that address as well, where the hosts find the cluster by DNS.
func TestTheRecipeWorksByDNSAlone(t *testing.T) {
	t.Parallel()
	named := server(t, "named")
	ctx := newContext(t)
	network, all := newRecipeHosts(t, ctx)
	serveZone(t, ctx, named, network, all)
	follow(t, ctx, byNameAlone(recipeSteps(t)), all)
}

// And where they find it by zeroconf.
func TestTheRecipeWorksByZeroconfAlone(t *testing.T) {
	t.Parallel()
	ctx := newContext(t)
	_, all := newRecipeHosts(t, ctx)
	steps := byNameAlone(recipeSteps(t))
	steps[0].Lines += "sed -i 's/^MDSD_ARGS=/&--zeroconf /' /etc/pstorage/daemons.env\n"
	follow(t, ctx, steps, all)
}

// So does what it says about two networks: no address is given any more, and a target is served on
// the front network.
func TestTheRecipeForTwoNetworksWorks(t *testing.T) {
	t.Parallel()
	ctx := newContext(t)
	network, all := newRecipeHosts(t, ctx)
	front, err := network.Switch("front")
	must(t, err)
	for i := range all {
		must(t, front.Plug(network.Host(i), "eth1", fmt.Sprintf("192.168.10.%d/24", 101+i)))
	}
	text, err := os.ReadFile(recipeFile)
	must(t, err)
	_, section, _ := strings.Cut(string(text), "\n## Two networks\n")
	blocks := regexp.MustCompile(`(?:    [^\n]*\n)+`).FindAllString(section, 2)
	first, others, found := strings.Cut(strings.ReplaceAll(blocks[0], "\\\n", ""), "    # the others\n")
	if !found {
		t.Fatalf("the section begins with\n%s", blocks[0])
	}
	_, first, _ = strings.Cut(first, "\n")
	steps := recipeSteps(t)
	for i, s := range steps {
		s.Lines = regexp.MustCompile(`    pstorage -c pcs1 make-mds -I [^\n]*\n`).ReplaceAllString(s.Lines, first)
		steps[i].Lines = regexp.MustCompile(`    pstorage -c pcs1 make-mds -a [^\n]*\n`).ReplaceAllString(s.Lines, others)
	}
	follow(t, ctx, steps, all)
	all[1].paste(t, ctx, blocks[1])
	all[1].paste(t, ctx, "until pstorage -c pcs1 iscsi list | grep 'running.*192.168.10.102'; do sleep 0.1; done")
	if out := all[2].paste(t, ctx, "iscsi-ls -s iscsi://192.168.10.102"); !strings.Contains(out, ":t1") {
		t.Errorf("an initiator finds\n%s", out)
	}
}
