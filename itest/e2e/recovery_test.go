//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/expected"
)

// These tests carry out the procedures of docs/troubleshooting with real processes.
// TestRunbookNamesWhatExists checks that every procedure has a test, and that the pages name only
// commands and options that exist.

// runbook is a cluster with a volume of three copies in use, and the data that the volume must
// have.
type runbook struct {
	*cluster.Cluster
	t     *testing.T
	ctx   context.Context
	model *expected.Volume
}

func newRunbook(t *testing.T, o cluster.Options) *runbook {
	t.Helper()
	b := &runbook{Cluster: newCluster(t, o), t: t, ctx: newContext(t)}
	b.makeVolume()
	return b
}

func (b *runbook) makeVolume() {
	b.t.Helper()
	b.model = expected.New(16*mib, 5)
	command(b.t, b.Cluster, "create", "v", "-s", "16M", "--chunk-size", "1M", "--replicas", "3:2")
	b.use(fullOrShort(600, 200))
}

// use writes to the volume, and checks that its data can be read.
func (b *runbook) use(writes int) {
	b.t.Helper()
	client := connect(b.t, b.NBD("v"))
	defer client.Close()
	if err := b.model.Run(client, writes, nil); err != nil {
		b.t.Fatal(err)
	}
	if err := client.Flush(); err != nil {
		b.t.Fatal(err)
	}
	if err := b.model.Verify(client); err != nil {
		b.t.Fatal(err)
	}
}

// id returns the number of chunk server i, as stat shows it.
func (b *runbook) id(i int) string {
	b.t.Helper()
	state, err := b.State(b.ctx)
	must(b.t, err)
	return itoa(int64(state.CS[i].ID))
}

// stat waits until the output of stat has the wanted text, and returns it.
func (b *runbook) stat(want string) string {
	b.t.Helper()
	var out string
	must(b.t, eventually.Poll(b.ctx, eventually.Adaptive, func() (err error) {
		if out, err = b.Run(b.ctx, "stat"); err == nil && !strings.Contains(out, want) {
			return fmt.Errorf("stat does not show %q:\n%s", want, out)
		}
		return err
	}))
	return out
}

// lose kills a chunk server and removes its folder.
func (b *runbook) lose(i int) {
	b.t.Helper()
	b.CS[i].Kill()
	must(b.t, os.RemoveAll(b.CSDir(i)))
}

func TestRunbookLostDisk(t *testing.T) {
	t.Parallel()
	b := newRunbook(t, cluster.Options{})
	id := b.id(1)
	b.lose(1)
	b.use(200) // two copies are left, and MIN is two
	b.stat("inactive")
	if got := invoke(t, b.Dir, "-c", cluster.Name, "rm-cs", "-f", id); got.code != 5 || !strings.Contains(got.err+got.out, " 0 without any replica") {
		t.Fatalf("unconfirmed: exit %d, %s%s", got.code, got.out, got.err)
	}
	command(t, b.Cluster, "rm-cs", "-f", id, "-y")
	must(t, b.AddCS(b.ctx))
	must(t, b.awaitWhole(b.ctx))
	b.use(100)
}

// awaitWhole waits until every chunk has all of its copies again. Dropped servers may stay listed
// for a while.
func (b *runbook) awaitWhole(ctx context.Context) error {
	return eventually.Poll(ctx, eventually.Adaptive, func() error { return b.checkHealthy(ctx) })
}

func (b *runbook) checkHealthy(ctx context.Context) error {
	state, err := b.State(ctx)
	if err == nil && state.Health != "healthy" {
		return fmt.Errorf("the cluster is not healthy: %+v", state)
	}
	return err
}

func TestRunbookAllCopiesLost(t *testing.T) {
	t.Parallel()
	b := newRunbook(t, cluster.Options{Servers: 4})
	command(t, b.Cluster, "create", "single", "-s", "64M", "--chunk-size", "1M", "--replicas", "1:1")
	single := connect(t, b.NBD("single"))
	for at := int64(0); at < 64*mib; at += mib { // so many chunks that each server has some
		must(t, single.Write(bytes.Repeat([]byte{7}, 4096), at))
	}
	must(t, errors.Join(single.Flush(), single.Close()))
	awaitClosed(t, b.Cluster, "single")
	id := b.id(0)
	b.lose(0)
	b.stat("failure")
	got := invoke(t, b.Dir, "-c", cluster.Name, "rm-cs", "-f", id)
	if got.code != 5 || !strings.Contains(got.err+got.out, "DATA LOSS") || strings.Contains(got.err+got.out, " 0 without any replica") {
		t.Fatalf("unconfirmed: exit %d, %s%s", got.code, got.out, got.err)
	}
	command(t, b.Cluster, "rm-cs", "-f", id, "-y")
	b.use(100) // volumes with more copies lose nothing
	b.stat("Volume single has lost data")
	must(t, eventually.Poll(b.ctx, eventually.Adaptive, func() error { // chunks are given up in several batches
		command(t, b.Cluster, "acknowledge-loss", "single")
		return b.checkHealthy(b.ctx)
	}))
	b.stat("Lost: ")
	b.readLossy("single", bytes.Repeat([]byte{7}, 4096))
	if _, err := b.Targets.Stop(); err != nil { // the daemon closes the volume when it stops
		t.Error(err)
	}
	command(t, b.Cluster, "rm", "single", "--yes")
}

// readLossy reads the beginning of each chunk. It must either be right, or fail until it is
// rewritten.
func (b *runbook) readLossy(volume string, want []byte) {
	b.t.Helper()
	client := connect(b.t, b.NBD(volume))
	defer client.Close()
	lost, back := 0, make([]byte, len(want))
	for at := int64(0); at < 64*mib; at += mib {
		if client.Read(back, at) != nil {
			lost++
			must(b.t, errors.Join(client.Write(want, at), client.Read(back, at)))
		}
		if !bytes.Equal(back, want) {
			b.t.Fatalf("other data at %d than were written", at)
		}
	}
	if lost == 0 || lost == 64 {
		b.t.Errorf("%d of 64 chunks are lost", lost)
	}
}

func TestRunbookLastCopyDamaged(t *testing.T) {
	t.Parallel()
	b := &runbook{Cluster: newCluster(t, cluster.Options{}), t: t, ctx: newContext(t)}
	command(t, b.Cluster, "create", "single", "-s", "1M", "--chunk-size", "1M", "--replicas", "1:1")
	good := bytes.Repeat([]byte{7}, mib)
	client := connect(t, b.NBD("single"))
	must(t, errors.Join(client.Write(good, 0), client.Flush()))
	_ = client.Close()
	must(t, b.Stop())
	for i := range b.CS {
		if dump := invoke(t, b.Dir, "cs-dump", b.CSDir(i)); strings.Contains(dump.out, "in-sync") {
			damage(t, b.CSDir(i), good[:4096])
			if got := invoke(t, b.Dir, "cs-check", b.CSDir(i)); got.code != 6 {
				t.Errorf("check: exit %d, %s%s", got.code, got.out, got.err)
			}
		}
	}
	b.restart()
	client = connect(t, b.NBD("single"))
	defer client.Close()
	bad, back := int64(-1), make([]byte, 4096)
	for at := int64(0); at < mib; at += 4096 {
		if err := client.Read(back, at); err != nil {
			bad = at
		} else if !bytes.Equal(back, good[:4096]) {
			t.Fatalf("wrong data at %d", at)
		}
	}
	if bad < 0 {
		t.Fatal("the damaged block is read")
	}
	must(t, client.Write(good[:4096], bad)) // from a backup
	must(t, client.Read(back, bad))
}

// restart starts all daemons that were stopped.
func (b *runbook) restart() {
	b.t.Helper()
	for i := range b.MDS {
		must(b.t, b.StartMDS(b.ctx, i))
	}
	for i := range b.CS {
		must(b.t, b.StartCS(b.ctx, i))
	}
	must(b.t, b.StartTargets(b.ctx))
}

func TestRunbookColdStartInAnyOrder(t *testing.T) {
	t.Parallel()
	b := newRunbook(t, cluster.Options{MDS: 3})
	starts := map[string]func() error{
		"mds1": func() error { return b.StartMDS(b.ctx, 0) }, "mds2": func() error { return b.StartMDS(b.ctx, 1) },
		"mds3": func() error { return b.StartMDS(b.ctx, 2) },
		"cs1":  func() error { return b.StartCS(b.ctx, 0) }, "cs2": func() error { return b.StartCS(b.ctx, 1) }, "cs3": func() error { return b.StartCS(b.ctx, 2) },
		"targets": func() error { return b.StartTargets(b.ctx) },
	}
	for _, order := range []string{"targets cs3 cs1 cs2 mds3 mds1 mds2", "cs2 mds1 targets mds3 cs1 mds2 cs3"} {
		for _, p := range b.Processes() {
			p.Kill()
		}
		began := make(chan error)
		names := strings.Fields(order)
		for _, name := range names {
			go func() { began <- starts[name]() }() // some daemons are ready only when others run
			time.Sleep(200 * time.Millisecond)
		}
		for range names {
			must(t, <-began)
		}
		must(t, b.AwaitMDS(b.ctx, 3))
		b.use(100) // the volume was open, so the cluster is degraded until a client reconnects
		must(t, b.awaitWhole(b.ctx))
	}
}

func TestRunbookSplitNetwork(t *testing.T) {
	t.Parallel()
	b := newRunbook(t, cluster.Options{MDS: 3})
	for _, i := range []int{0, 1} { // only a minority is left on this side
		must(t, b.MDS[i].Pause())
	}
	got := invoke(t, b.Dir, "-c", cluster.Name, "--timeout", "3s", "stat")
	for _, i := range []int{0, 1} {
		must(t, b.MDS[i].Signal(syscall.SIGCONT))
	}
	if got.code != 4 {
		t.Errorf("stat without a majority: exit %d, %s%s", got.code, got.out, got.err)
	}
	must(t, b.AwaitMDS(b.ctx, 3))
	must(t, b.awaitWhole(b.ctx))
	b.use(100)
}

func TestRunbookFullDisk(t *testing.T) {
	t.Parallel()
	if os.Getuid() != 0 {
		t.Skip("mounting small disks needs root")
	}
	dirs := smallDisks(t, 4, 128)
	b := newRunbook(t, cluster.Options{Servers: 4, CSDirs: dirs})
	b.useWithout(dirs[0], 400) // new copies go to the other servers
	b.use(100)
}

// useWithout uses the volume while other programs' files fill the disk of a chunk server's folder.
func (b *runbook) useWithout(dir string, writes int) {
	b.t.Helper()
	ballast := filepath.Join(filepath.Dir(dir), "ballast")
	if err := os.WriteFile(ballast, make([]byte, 200*mib), 0o600); !errors.Is(err, syscall.ENOSPC) {
		b.t.Fatalf("the disk is not full: %v", err)
	}
	b.use(writes)
	must(b.t, os.Remove(ballast))
	must(b.t, b.awaitWhole(b.ctx))
}

// Other programs fill each disk in turn, and free it again.
func TestDisksFillInTurn(t *testing.T) {
	t.Parallel()
	if os.Getuid() != 0 {
		t.Skip("mounting small disks needs root")
	}
	dirs := smallDisks(t, 4, 128)
	b := newRunbook(t, cluster.Options{Servers: 4, CSDirs: dirs})
	for _, dir := range dirs {
		b.useWithout(dir, 150)
	}
}

func TestRunbookFullCluster(t *testing.T) {
	t.Parallel()
	if os.Getuid() != 0 {
		t.Skip("mounting small disks needs root")
	}
	b := newRunbook(t, cluster.Options{CSDirs: smallDisks(t, 3, 128), Targets: []string{"--fail-on-nospace"}})
	command(t, b.Cluster, "create", "filler", "-s", "1G", "--chunk-size", "1M")
	filler := connect(t, b.NBD("filler"))
	data, err := bytes.Repeat([]byte{9}, mib), error(nil)
	for at := int64(0); at < 1<<30 && err == nil; at += mib {
		err = filler.Write(data, at)
	}
	if err == nil || !isNoSpace(err) {
		t.Fatalf("the cluster was never full: %v", err)
	}
	client := connect(t, b.NBD("v"))
	if err := b.model.Verify(client); err != nil {
		t.Fatal(err)
	}
	_, _ = client.Close(), filler.Close()
	removeWhenUnused(t, b.Cluster, "filler")
	command(t, b.Cluster, "create", "again", "-s", "16M", "--chunk-size", "1M")
	writeUntilRoom(t, b.NBD("again"), data)
	b.use(100)
}

// runbookTests lists the tests that cover each runbook and each section of the troubleshooting
// pages, by heading.
var runbookTests = map[string][]string{
	"Check cluster health":                       {"TestRunbookLostDisk"},
	"Clear a data loss":                          {"TestRunbookAllCopiesLost"},
	"Server is down":                             {"TestRunbookLostDisk", "TestPrometheusSeesAClusterAndItsTroubles"},
	"Slow or blocked requests":                   {"TestRunbookFullCluster", "TestADiskThatIsMuchSlowerThanItsEqualsIsNamedUntilItKeepsUp"},
	"Bring back a server or host":                {"TestRunbookLostDisk", "TestPrometheusSeesAClusterAndItsTroubles"},
	"Clients cannot reach a chunk server":        {"TestAServerThatAnswersNoClientIsTakenBackMoreAndMoreSeldom"},
	"Replace a failed disk":                      {"TestRunbookLostDisk", "TestADyingDiskIsShownUntilItIsReplaced"},
	"Outdated replicas":                          {"TestRunbookOutdatedReplicas"},
	"Free or add space":                          {"TestRunbookFullDisk", "TestDisksFillInTurn", "TestRunbookFullCluster"},
	"Add a chunk server that the metadata lacks": {"TestAnUnknownChunkServerIsReportedAndPreventsTheAcceptance"},
	"Requests fail":                              {"TestRunbookFullCluster"},
	"Disk errors":                                {"TestADyingDiskIsShownUntilItIsReplaced"},
	"Low space":                                  {"TestRunbookFullDisk", "TestDisksFillInTurn", "TestRunbookFullCluster"},
	"Read cache is down":                         {"TestAnSSDThatFailsCostsTheCacheAndNothingElse"},
	"Resource failed over or is not served":      {"TestABrokenResourceRecoversByItself", "TestCleanupClearsABrokenResource"},
	"Backup failed or is late":                   {"TestAScheduledBackupSurvivesLeaderChanges", "TestMissedRunsCollapseIntoOneAndAreLate"},
	"Mirror is not replicating":                  {"TestFailoverAndFailbackByCommands", "TestAMirrorLagsAfterTwoIntervalsAndAMargin"},
	"Disk key warnings":                          {"TestHostsWithOtherDiskKeysAreReported"},
	"Clock skew":                                 {"TestStoppedLeaderStopsNoWriter"},
	"Expired certificate authority":              {"TestAnExpiredAuthorityIsNamedAsTheCause", "TestTheAuthorityChangesWithoutAStop"},
	"Daemon or command is refused":               {"TestADiskThatIsNotMountedIsAskedFor"},
	"Restart after a power outage":               {"TestRunbookColdStartInAnyOrder", "TestKilledClusterHasEveryAcknowledgedWrite"},
	"Recover from a network partition":           {"TestRunbookSplitNetwork"},
	"Recover from loss of quorum":                {"TestOneMetadataServerGoesOnWhenTwoAreLost"},
	"Accept the result of mds-recover":           {"TestRunbookRestoredMetadataServer"},
	"Back up and restore the metadata":           {"TestRunbookForgetfulMajority", "TestRunbookForgetfulMajorityAlone", "TestRunbookRestoredMetadataServer"},
	"Recover a damaged metadata server":          {"TestADamagedSnapshotIsSkippedOnlyIfTheLogHasItsEntries"},
	"Recover lost chunks":                        {"TestRunbookAllCopiesLost"},
	"Recover from data corruption":               {"TestRunbookLastCopyDamaged", "TestNothingIsGivenUpWhileServersAreAway"},
	"Check and repair a chunk server offline":    {"TestStoppedServerIsCheckedRepairedAndHealed"},
	"Recover from a journal failure":             {"TestALostJournalIsRefusedAndItsReplicasAreRebuilt", "TestAServerThatReplaysItsJournalIsShown"},
	"Recover a cloned or restored chunk server":  {"TestACopyOfAChunkServerIsRefused", "TestARestoredChunkServerServesNothingOld"},
}

// A runbook that names a command or an option that does not exist is worse than none.
func TestRunbookNamesWhatExists(t *testing.T) {
	t.Parallel()
	pages, err := filepath.Glob("../../docs/troubleshooting/*.md")
	must(t, err)
	var text []byte
	var titles []string
	for _, name := range pages {
		page, err := os.ReadFile(name)
		must(t, err)
		text = append(text, page...)
		headings := regexp.MustCompile(`(?m)^##? (.+)$`).FindAllStringSubmatch(string(page), -1)
		switch filepath.Base(name) {
		case "advisory.md": // describes a defect of earlier releases, not an emergency
			continue
		case "problems.md", "recovery.md": // the title of an index names no procedure
			headings = headings[1:]
		}
		for _, heading := range headings {
			titles = append(titles, heading[1])
		}
	}
	for title := range runbookTests {
		if !slices.Contains(titles, title) {
			t.Errorf("%s: no page has this heading", title)
		}
	}
	sources, err := filepath.Glob("*_test.go")
	must(t, err)
	// tests that need virtual time, or servers that answer as the test says
	for _, others := range []string{"../../meta/*/*_test.go", "../../meta/*/*/*_test.go",
		"../sim/*_test.go", "monitoring/*_test.go", "mirror/*_test.go", "../../blockstore/cache/*_test.go"} {
		more, err := filepath.Glob(others)
		must(t, err)
		sources = append(sources, more...)
	}
	var tests strings.Builder
	for _, name := range sources {
		source, err := os.ReadFile(name)
		must(t, err)
		tests.Write(source)
	}
	for _, title := range titles {
		named := runbookTests[title]
		if len(named) == 0 {
			t.Errorf("%s: no test does it", title)
		}
		for _, name := range named {
			if !strings.Contains(tests.String(), "func "+name+"(") {
				t.Errorf("%s: there is no %s", title, name)
			}
		}
	}
	commands := regexp.MustCompile(`(?m)^ {4,}pstorage(?: -c \w+)? ((?:disk |host )?[a-z-]+)([^#\n|]*)`).FindAllStringSubmatch(string(text), -1)
	if len(commands) < 10 {
		t.Errorf("only %d commands were found", len(commands))
	}
	root := t.TempDir()
	for _, c := range commands {
		help := invoke(t, root, append(strings.Fields(c[1]), "--help")...)
		if help.code != 0 || !strings.Contains(help.out, "pstorage "+c[1]) {
			t.Errorf("there is no command %s", c[1])
		}
		for _, option := range regexp.MustCompile(` (--?[a-z-]+)`).FindAllStringSubmatch(c[2], -1) {
			if !strings.Contains(help.out, option[1]) {
				t.Errorf("%s has no option %s", c[1], option[1])
			}
		}
	}
}
