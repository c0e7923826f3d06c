//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/hosts"
)

var (
	// codeBlock matches an indented block, also within a list.
	codeBlock = regexp.MustCompile(`\n\n((?: {4,}\S[^\n]*\n)+)`)
	// ourCommand matches a line that calls pstorage, and captures its words up to any redirection.
	ourCommand = regexp.MustCompile(`^(?:echo \S+ \| )?((?:pstorage|shaman|ploop) [^|<>#]*)`)
	// harmless matches the other lines that may run.
	harmless = regexp.MustCompile(`^(qemu-i(o|mg) |nbdinfo |uuid=|mkdir -p \w+$|export PATH=)`)
	// beyondUp matches commands that need more than a one-process cluster: other hosts, disks,
	// system directories, kernel drivers, a terminal, a Proxmox VE storage, an S3 bucket, a second
	// cluster, three metadata servers, damaged data, earlier entries of the trash, a guest's image, or
	// 100 GiB.
	beyondUp = regexp.MustCompile(` (/[a-z]|-b |\./)|--follow|discover|hwflush|hotplugd|restart-services|shaman|vhost |nbd (map|list$|unmap)|\d@host|` +
		`192\.168\.|net\.back|auth-node|require-auth|revoke-node|rotate-ca|-token|rm-mds|rm-cs -f|load-license|account-create [a-z]|--disk |--host b|vm1\.raw|` +
		`(set-attr|attachments) fast\b|\$REPO|backup (repo|schedule) |socket=/run/db|divergence (list|resolve) |unconfirmed/|claims clear|` +
		`disk (add|remove|grow|detach|acknowledge)|host (remove|clean)|shutdown|` +
		`upgrade-check|set-password|\.ova |https://example|TOKEN|trash (restore \S+ --|purge db)|-c (east|west|pcs2) `)
)

// examples returns the blocks of a page, each as its commands.
func examples(t *testing.T, page string) (blocks [][]string) {
	text, err := os.ReadFile(page)
	must(t, err)
	continued := regexp.MustCompile(`(\\|(\|))\n\s*`)
	for _, m := range codeBlock.FindAllStringSubmatch(string(text), -1) {
		var commands []string
		for line := range strings.Lines(continued.ReplaceAllString(m[1], "$2 ")) {
			commands = append(commands, strings.TrimSpace(line))
		}
		blocks = append(blocks, commands)
	}
	return blocks
}

func runnable(block []string) bool {
	return !slices.ContainsFunc(block, func(line string) bool {
		return beyondUp.MatchString(line) || !ourCommand.MatchString(line) && !harmless.MatchString(line)
	})
}

// exampleScript runs the blocks that a one-process cluster can run. Of the others, it checks that
// each pstorage command exists and accepts its flags.
func exampleScript(blocks [][]string) (script string, run, checked int) {
	for _, block := range blocks {
		for _, line := range block {
			if runnable(block) {
				script, run = script+strings.ReplaceAll(line, "-c pcs1", "-c local")+"\n", run+1
			} else if m := ourCommand.FindStringSubmatch(line); m != nil {
				script, checked = script+"check "+m[1]+"\n", checked+1
			}
		}
	}
	return script, run, checked
}

// scriptPrelude defines check, and proves that it can fail. An unknown subcommand shows the help of
// its parent.
const scriptPrelude = `set -exo pipefail
check() { "$@" --help >help.txt && ! grep -F 'COMMAND --help' help.txt; }
if check pstorage snapshot unknown || check pstorage stat --unknown; then exit 1; fi
`

func TestTheManualsExamplesWork(t *testing.T) {
	t.Parallel()
	need(t, "qemu-io", "qemu-img", "nbdinfo", "jq", "mkfs.ext4")
	pages, err := filepath.Glob("../../docs/[ghrt]*/*.md")
	must(t, err)
	bin := t.TempDir()
	for _, name := range []string{"pstorage", "shaman", "ploop"} {
		must(t, os.Symlink(binary, filepath.Join(bin, name)))
	}
	var allRun, allChecked int
	for _, page := range pages {
		if slices.Contains([]string{"commands.md", "manual-setup.md", "three-hosts.md"}, filepath.Base(page)) {
			continue // the first is generated, and tests with several hosts follow the others
		}
		script, run, checked := exampleScript(examples(t, page))
		allRun, allChecked = allRun+run, allChecked+checked
		if script != "" {
			t.Run(strings.TrimPrefix(page, "../../docs/"), func(t *testing.T) { runExamples(t, bin, script, run > 0) })
		}
	}
	if t.Logf("%d commands ran, %d were only parsed", allRun, allChecked); allRun < 100 {
		t.Error("too few examples were found")
	}
}

// runExamples runs a script in a network namespace of its own, where the default ports are free.
func runExamples(t *testing.T, bin, script string, withCluster bool) {
	network := hosts.ForTest(t, 1)
	dir := t.TempDir()
	inside := append(network.Host(0).Enter(), "env", "PSTORAGE_ROOT="+dir, "HOME="+dir, fmt.Sprintf("PATH=%s:%s", bin, os.Getenv("PATH")))
	if withCluster {
		data := smallDisks(t, 1, 16<<10)[0] // on a nearly full host disk, "stat --check" would warn
		up, err := cluster.Start(newContext(t), "up", filepath.Join(dir, "up.log"), nil,
			slices.Concat(inside, []string{"pstorage", "up", "--cs", "4", "--data", data})...)
		must(t, err)
		t.Cleanup(up.Kill)
	}
	shell := exec.CommandContext(newContext(t), inside[0], slices.Concat(inside[1:], []string{"bash", "-c", scriptPrelude + script})...)
	shell.Dir = dir
	if out, err := shell.CombinedOutput(); err != nil {
		t.Errorf("%v; the output ends with:\n%s", err, out[max(len(out)-1500, 0):])
	}
}
