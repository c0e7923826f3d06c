package cli_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/cli"
	"pstorage/cli/clitest"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/internal/lockfile"
	"pstorage/meta/discovery"
	"pstorage/meta/metapb"
)

func TestVolumeLifeInTheTerminal(t *testing.T) {
	s := clitest.NewSession(t)
	var transcript strings.Builder
	for _, line := range []string{
		"create demo -s 10G",
		"create logs/web -s 1T --replicas 2 --chunk-size 16M --failure-domain disk --tier 1",
		"ls",
		"ls --json",
		"resize demo -s 20G",
		"set-attr demo replicas=2:2 tier=3",
		"get-attr demo",
		"rm demo --yes",
		"rm demo --yes",
		"stat",
	} {
		r := s.Run("", strings.Fields(line)...)
		r.Record(&transcript, "pstorage "+line)
	}
	clitest.Golden(t, "session.txt", transcript.String())
}

func TestExitCodesTellWhatWentWrong(t *testing.T) {
	s := clitest.NewSession(t)
	s.Run("", "create", "there", "-s", "1G")
	for line, want := range map[string]int{
		"version":                            cmdutil.ExitOK,
		"nonsense":                           cmdutil.ExitUsage,
		"ls --nonsense":                      cmdutil.ExitUsage,
		"ls a b":                             cmdutil.ExitUsage,
		"create":                             cmdutil.ExitUsage,
		"create x":                           cmdutil.ExitUsage,
		"create x -s ten":                    cmdutil.ExitUsage,
		"create x -s 0":                      cmdutil.ExitUsage,
		"create x -s 513":                    cmdutil.ExitUsage,
		"create / -s 1G":                     cmdutil.ExitUsage,
		"create x -s 1G --replicas 0":        cmdutil.ExitUsage,
		"create x -s 1G --replicas 2:3":      cmdutil.ExitUsage,
		"create x -s 1G --replicas many":     cmdutil.ExitUsage,
		"create x -s 1G --chunk-size 3M":     cmdutil.ExitUsage,
		"create x -s 1G --chunk-size 1K":     cmdutil.ExitUsage,
		"create x -s 1G --failure-domain no": cmdutil.ExitUsage,
		"create x -s 1G --tier 4":            cmdutil.ExitUsage,
		"make-cs -r d -j ssd":                cmdutil.ExitUsage,
		"make-cs -r d -s 100":                cmdutil.ExitUsage,
		"make-cs -r d -j ssd -s 8":           cmdutil.ExitUsage,
		"configure-cs -r d -a ssd":           cmdutil.ExitUsage,
		"configure-cs -r d -d -s 100":        cmdutil.ExitUsage,
		"configure-cs -r d --force":          cmdutil.ExitUsage,
		"configure-cs -r d -s 31":            cmdutil.ExitUsage,
		"configure-cs -r d -s 0":             cmdutil.ExitUsage,
		"create there -s 1G":                 cmdutil.ExitRefused,
		"resize there":                       cmdutil.ExitUsage,
		"resize missing -s 2G":               cmdutil.ExitNotFound,
		"set-attr there":                     cmdutil.ExitUsage,
		"set-attr there color=red":           cmdutil.ExitUsage,
		"set-attr there replicas":            cmdutil.ExitUsage,
		"set-attr missing replicas=3":        cmdutil.ExitNotFound,
		"get-attr":                           cmdutil.ExitUsage,
		"get-attr missing":                   cmdutil.ExitNotFound,
		"rm missing --yes":                   cmdutil.ExitNotFound,
		"rm there":                           cmdutil.ExitRefused,
	} {
		r := s.Run("", strings.Fields(line)...)
		if r.Code != want {
			t.Errorf("pstorage %s: exit %d, want %d (%s)", line, r.Code, want, r.Err)
		}
		if (r.Code == 0) != (r.Err == "") {
			t.Errorf("pstorage %s: exit %d with message %q", line, r.Code, r.Err)
		}
	}
}

func TestClusterThatDoesNotAnswerSaysWhatToLookAt(t *testing.T) {
	s := clitest.NewSession(t)
	for _, code := range []codes.Code{codes.Unavailable, codes.DeadlineExceeded} {
		s.Meta.Err = status.Error(code, "no leader")
		if r := s.Run("", "stat"); r.Code != cmdutil.ExitUnreachable || !strings.Contains(r.Err, "check that mdsd") {
			t.Errorf("%v: exit %d, %q", code, r.Code, r.Err)
		}
	}
}

func TestRemoveAsksFirst(t *testing.T) {
	s := clitest.NewSession(t)
	s.Tty = true
	for _, answer := range []string{"n\n", "\n", "", "maybe\n"} {
		s.Run("", "create", "demo", "-s", "1G")
		if r := s.Run(answer, "rm", "demo"); r.Code != cmdutil.ExitRefused || s.Meta.Files["/demo"] == nil || !strings.Contains(r.Err, "1GiB") {
			t.Errorf("answer %q: exit %d, %q", answer, r.Code, r.Err)
		}
	}
	if r := s.Run("y\n", "rm", "demo"); r.Code != cmdutil.ExitOK || s.Meta.Files["/demo"] != nil {
		t.Errorf("answer y: exit %d, %q", r.Code, r.Err)
	}
}

func TestWhatWasConfirmedIsRemovedAndNothingElse(t *testing.T) {
	s := clitest.NewSession(t)
	s.Tty = true
	for _, directory := range []bool{false, true} {
		s.Meta.Files["/demo"] = &metapb.FileInfo{Path: "/demo", Identity: 1, Directory: directory}
		s.Meta.Looked = func(*metapb.FileInfo) { s.Meta.Files["/demo"] = &metapb.FileInfo{Path: "/demo", Identity: 2} }
		if r := s.Run("y\n", "rm", "demo"); r.Code != cmdutil.ExitNotFound || !strings.Contains(r.Err, "in the meantime") || s.Meta.Files["/demo"] == nil {
			t.Errorf("exit %d, %q; what has the name by now: %v", r.Code, r.Err, s.Meta.Files["/demo"])
		}
	}
}

func TestFoldersAreMadeAndRemovedWithoutAQuestion(t *testing.T) {
	s := clitest.NewSession(t)
	if r := s.Run("", "mkdir", "logs", "--replicas", "2:1"); r.Code != cmdutil.ExitOK || r.Out != "created logs/\n" || !s.Meta.Files["/logs"].Directory {
		t.Error(r)
	}
	if r := s.Run("", "mkdir", "logs"); r.Code != cmdutil.ExitRefused {
		t.Error(r)
	}
	if r := s.Run("", "rm", "logs"); r.Code != cmdutil.ExitOK || s.Meta.Files["/logs"] != nil {
		t.Error(r)
	}
}

func TestAVolumeInAFolderThatIsMissingNamesTheFolder(t *testing.T) {
	s := clitest.NewSession(t)
	s.Meta.Err = status.Error(codes.NotFound, "/logs/old: no such file or directory")
	for _, line := range []string{"create logs/old/web -s 1G", "mkdir logs/old/db"} {
		if r := s.Run("", strings.Fields(line)...); r.Code != cmdutil.ExitNotFound || !strings.Contains(r.Err, "directory logs/old does not exist") {
			t.Errorf("%s: exit %d, %q", line, r.Code, r.Err)
		}
	}
}

func TestRemoveWithoutATerminalNamesTheFlag(t *testing.T) {
	s := clitest.NewSession(t)
	s.Run("", "create", "demo", "-s", "1G")
	if r := s.Run("y\n", "rm", "demo"); r.Code != cmdutil.ExitRefused || !strings.Contains(r.Err, "--yes") || s.Meta.Files["/demo"] == nil {
		t.Errorf("exit %d, %q", r.Code, r.Err)
	}
}

func TestVolumeInUseIsRemovedOnlyByForce(t *testing.T) {
	s := clitest.NewSession(t)
	s.Run("", "create", "demo", "-s", "1G")
	s.Meta.Files["/demo"].Holder = "someone"
	if r := s.Run("", "rm", "demo", "--yes"); r.Code != cmdutil.ExitRefused || s.Meta.Files["/demo"] == nil {
		t.Errorf("--yes: exit %d, %q", r.Code, r.Err)
	}
	if r := s.Run("", "rm", "demo", "-f"); r.Code != cmdutil.ExitOK || s.Meta.Files["/demo"] != nil {
		t.Errorf("--force: exit %d, %q", r.Code, r.Err)
	}
}

func TestEveryCommandHasHelpWithAnExample(t *testing.T) {
	for _, command := range cli.Root(&cmdutil.Env{}).Commands() {
		if command.Name() == "help" || command.Name() == "completion" || command.IsAdditionalHelpTopicCommand() {
			continue
		}
		if command.Short == "" || command.Example == "" {
			t.Errorf("%s: no description or no example", command.Name())
		}
		if r := clitest.NewSession(t).Run("", command.Name(), "--help"); r.Code != cmdutil.ExitOK || !strings.Contains(r.Out, "Usage:") {
			t.Errorf("%s --help: exit %d, %q", command.Name(), r.Code, r.Out)
		}
	}
}

func TestCompletionIsWritten(t *testing.T) {
	for _, shell := range []string{"bash", "zsh", "fish"} {
		if r := clitest.NewSession(t).Run("", "completion", shell); r.Code != cmdutil.ExitOK || !strings.Contains(r.Out, "pstorage") {
			t.Errorf("%s: exit %d, %s", shell, r.Code, r.Err)
		}
	}
}

func TestNewMetadataServersAreAddedToAListThatPeopleHaveWritten(t *testing.T) {
	s := clitest.NewSession(t)
	paths := discovery.Paths(s.Root, "pcs1")
	if err := os.MkdirAll(paths.Etc, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(paths.BootstrapList(), []byte("# 127.0.0.1:2510 comes back later\n10.30.100.101:2510"), 0o644); err != nil {
		t.Fatal(err)
	}
	if r := s.Run("", "-c", "pcs1", "make-mds", "-I", "-a", "127.0.0.1:2510", "-r", filepath.Join(s.Root, "mds")); r.Code != cmdutil.ExitOK {
		t.Fatal(r)
	}
	got, err := discovery.Known(nil, paths)
	if want := []string{"10.30.100.101:2511", "127.0.0.1:2511"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("%q, %v, want %q", got, err, want)
	}
}

func TestAClusterMadeTwiceIsRefusedAndStaysAsItIs(t *testing.T) {
	s := clitest.NewSession(t)
	again := []string{"-c", "pcs1", "make-mds", "-I", "-r", filepath.Join(s.Root, "mds")}
	if r := s.Run("", again...); r.Code != cmdutil.ExitOK {
		t.Fatal(r)
	}
	paths := discovery.Paths(s.Root, "pcs1")
	if err := discovery.Learn(paths, []string{"10.30.100.102:2511"}); err != nil {
		t.Fatal(err)
	}
	if r := s.Run("", again...); r.Code != cmdutil.ExitRefused {
		t.Errorf("exit %d, %s", r.Code, r.Err)
	}
	if got, err := discovery.Known(nil, paths); err != nil || len(got) != 2 {
		t.Errorf("of the metadata servers %q are known, %v", got, err)
	}
}

// Otherwise "ls" would not list the first cluster's volumes whenever the second one's server
// answers.
func TestASecondClusterOfANameIsNotMadeBesideOneThatRuns(t *testing.T) {
	s := clitest.NewSession(t)
	if r := s.Run("", "-c", "pcs1", "make-mds", "-I", "-a", "127.0.0.1:2510", "-r", filepath.Join(s.Root, "first")); r.Code != cmdutil.ExitOK {
		t.Fatal(r)
	}
	s.There = "127.0.0.1:2511"
	second := filepath.Join(s.Root, "second")
	for _, line := range []string{"-c pcs1 make-mds -I -a 127.0.0.1:2520 -r ", "-c pcs2 make-mds -I -a 127.0.0.1:2510 -r "} {
		if r := s.Run("", strings.Fields(line+second)...); r.Code != cmdutil.ExitRefused || !strings.Contains(r.Err, "omit -I") {
			t.Errorf("%s: exit %d, %q", line, r.Code, r.Err)
		}
	}
	if _, err := os.Stat(second); !os.IsNotExist(err) {
		t.Errorf("its folder: %v", err)
	}
	if got, err := discovery.Known(nil, discovery.Paths(s.Root, "pcs1")); err != nil || !slices.Equal(got, []string{s.There}) {
		t.Errorf("bs.list leads to %q, %v", got, err)
	}
}

// The unit of the service manager names no folder.
func TestTheMetadataServerThatTookTheOthersPlaceIsFound(t *testing.T) {
	s := clitest.NewSession(t)
	older, newer := filepath.Join(s.Root, "older"), filepath.Join(s.Root, "newer")
	for _, dir := range []string{older, newer} {
		if r := s.Run("", "-c", "pcs1", "make-mds", "-I", "-r", dir); r.Code != cmdutil.ExitOK {
			t.Fatal(r)
		}
	}
	env := &cmdutil.Env{Cluster: "pcs1", Getenv: func(string) string { return s.Root }}
	if dir, err := host.OwnDir(env, "", "mds"); cmdutil.ExitCode(err) != cmdutil.ExitUsage {
		t.Errorf("of two: %q, %v", dir, err)
	}
	if err := os.RemoveAll(older); err != nil {
		t.Fatal(err)
	}
	if dir, err := host.OwnDir(env, "", "mds"); dir != newer {
		t.Errorf("%q, %v, want %s", dir, err, newer)
	}
}

func TestADaemonOnAFullDiskIsSaidToRun(t *testing.T) {
	s := clitest.NewSession(t)
	dir := filepath.Join(s.Root, "mds")
	if r := s.Run("", "-c", "pcs1", "make-mds", "-I", "-r", dir); r.Code != cmdutil.ExitOK {
		t.Fatal(r)
	}
	lock, err := lockfile.Take(filepath.Join(dir, host.LockName))
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Release()
	if err := os.Truncate(filepath.Join(dir, host.LockName), 0); err != nil { // a full disk had no room for the process id
		t.Fatal(err)
	}
	if r := s.Run("", "-c", "pcs1", "list-services"); !strings.Contains(r.Out, "running") {
		t.Errorf("exit %d\n%s%s", r.Code, r.Out, r.Err)
	}
}

func TestADaemonStartedTooEarlyLeavesNothing(t *testing.T) {
	s := clitest.NewSession(t)
	for _, command := range []string{"mdsd", "csd"} {
		dir := filepath.Join(s.Root, command)
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		if r := s.Run("", "-c", "pcs1", "-b", "127.0.0.1", command, "-r", dir); r.Code != cmdutil.ExitUsage || !strings.Contains(r.Err, "to create a server") {
			t.Errorf("exit %d, %s", r.Code, r.Err)
		}
	}
	if r := s.Run("", "-c", "pcs1", "make-mds", "-I", "-r", filepath.Join(s.Root, "mdsd")); r.Code != cmdutil.ExitOK {
		t.Errorf("make-mds afterwards: exit %d, %s", r.Code, r.Err)
	}
}

func TestAServerOfAnotherClusterIsNotStartedNorRecovered(t *testing.T) {
	s := clitest.NewSession(t)
	dir := filepath.Join(s.Root, "mds")
	if r := s.Run("", "-c", "pcs2", "make-mds", "-I", "-r", dir); r.Code != cmdutil.ExitOK {
		t.Fatal(r)
	}
	for _, command := range []string{"mdsd -r", "mds-recover -y -r"} {
		r := s.Run("", append([]string{"-c", "pcs1"}, strings.Fields(command+" "+dir)...)...)
		if r.Code != cmdutil.ExitUsage || !strings.Contains(r.Err, "belongs to cluster pcs2, not pcs1") {
			t.Errorf("%s: exit %d, %s", command, r.Code, r.Err)
		}
	}
}

// A message names its subject only once, whatever the form of the command.
func TestMessagesSayOnceWhatTheyAreAbout(t *testing.T) {
	s := clitest.NewSession(t)
	s.Run("", "mkdir", "logs")
	for line, want := range map[string]string{
		"mkdir logs":       "pstorage mkdir: logs already exists",
		"get-attr nowhere": "pstorage get-attr: nowhere: no such volume or directory",
		"create x 1G":      `specify the size as -s 1G`,
	} {
		if r := s.Run("", strings.Fields(line)...); !strings.Contains(r.Err, want) {
			t.Errorf("%s: %s; want %s", line, r.Err, want)
		}
	}
	if r := s.Run("", "create", "demo ", "-s", "1G"); r.Code != cmdutil.ExitUsage || !strings.Contains(r.Err, "end with a space") {
		t.Error(r)
	}
}
