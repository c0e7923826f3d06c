package cli

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/spf13/cobra"

	"pstorage/meta/discovery"
	"pstorage/meta/lockfile"
	"pstorage/meta/metapb"
)

func TestVolumeLifeInTheTerminal(t *testing.T) {
	s := newSession(t)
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
		r := s.run("", strings.Fields(line)...)
		r.record(&transcript, "pstorage "+line)
	}
	golden(t, "session.txt", transcript.String())
}

func TestExitCodesTellWhatWentWrong(t *testing.T) {
	s := newSession(t)
	s.run("", "create", "there", "-s", "1G")
	for line, want := range map[string]int{
		"version":                            exitOK,
		"nonsense":                           exitUsage,
		"ls --nonsense":                      exitUsage,
		"ls a b":                             exitUsage,
		"create":                             exitUsage,
		"create x":                           exitUsage,
		"create x -s ten":                    exitUsage,
		"create x -s 0":                      exitUsage,
		"create x -s 513":                    exitUsage,
		"create / -s 1G":                     exitUsage,
		"create x -s 1G --replicas 0":        exitUsage,
		"create x -s 1G --replicas 2:3":      exitUsage,
		"create x -s 1G --replicas many":     exitUsage,
		"create x -s 1G --chunk-size 3M":     exitUsage,
		"create x -s 1G --chunk-size 1K":     exitUsage,
		"create x -s 1G --failure-domain no": exitUsage,
		"create x -s 1G --tier 4":            exitUsage,
		"make-cs -r d -j ssd":                exitUsage,
		"make-cs -r d -s 100":                exitUsage,
		"make-cs -r d -j ssd -s 8":           exitUsage,
		"configure-cs -r d -a ssd":           exitUsage,
		"configure-cs -r d -d -s 100":        exitUsage,
		"configure-cs -r d --force":          exitUsage,
		"configure-cs -r d -s 31":            exitUsage,
		"configure-cs -r d -s 0":             exitUsage,
		"create there -s 1G":                 exitRefused,
		"resize there":                       exitUsage,
		"resize missing -s 2G":               exitNotFound,
		"set-attr there":                     exitUsage,
		"set-attr there color=red":           exitUsage,
		"set-attr there replicas":            exitUsage,
		"set-attr missing replicas=3":        exitNotFound,
		"get-attr":                           exitUsage,
		"get-attr missing":                   exitNotFound,
		"rm missing --yes":                   exitNotFound,
		"rm there":                           exitRefused,
	} {
		r := s.run("", strings.Fields(line)...)
		if r.code != want {
			t.Errorf("pstorage %s: exit %d, want %d (%s)", line, r.code, want, r.err)
		}
		if (r.code == 0) != (r.err == "") {
			t.Errorf("pstorage %s: exit %d with message %q", line, r.code, r.err)
		}
	}
}

func TestClusterThatDoesNotAnswerSaysWhatToLookAt(t *testing.T) {
	s := newSession(t)
	for _, code := range []codes.Code{codes.Unavailable, codes.DeadlineExceeded} {
		s.meta.err = status.Error(code, "no leader")
		if r := s.run("", "stat"); r.code != exitUnreachable || !strings.Contains(r.err, "is mdsd running") {
			t.Errorf("%v: exit %d, %q", code, r.code, r.err)
		}
	}
}

func TestRemoveAsksFirst(t *testing.T) {
	s := newSession(t)
	s.tty = true
	for _, answer := range []string{"n\n", "\n", "", "maybe\n"} {
		s.run("", "create", "demo", "-s", "1G")
		if r := s.run(answer, "rm", "demo"); r.code != exitRefused || s.meta.files["/demo"] == nil || !strings.Contains(r.err, "1GB") {
			t.Errorf("answer %q: exit %d, %q", answer, r.code, r.err)
		}
	}
	if r := s.run("y\n", "rm", "demo"); r.code != exitOK || s.meta.files["/demo"] != nil {
		t.Errorf("answer y: exit %d, %q", r.code, r.err)
	}
}

func TestWhatWasConfirmedIsRemovedAndNothingElse(t *testing.T) {
	s := newSession(t)
	s.tty = true
	for _, directory := range []bool{false, true} {
		s.meta.files["/demo"] = &metapb.FileInfo{Path: "/demo", Identity: 1, Directory: directory}
		s.meta.looked = func(*metapb.FileInfo) { s.meta.files["/demo"] = &metapb.FileInfo{Path: "/demo", Identity: 2} }
		if r := s.run("y\n", "rm", "demo"); r.code != exitNotFound || !strings.Contains(r.err, "meanwhile") || s.meta.files["/demo"] == nil {
			t.Errorf("exit %d, %q; what has the name by now: %v", r.code, r.err, s.meta.files["/demo"])
		}
	}
}

func TestFoldersAreMadeAndRemovedWithoutAQuestion(t *testing.T) {
	s := newSession(t)
	if r := s.run("", "mkdir", "logs", "--replicas", "2:1"); r.code != exitOK || r.out != "created logs/\n" || !s.meta.files["/logs"].Directory {
		t.Error(r)
	}
	if r := s.run("", "mkdir", "logs"); r.code != exitRefused {
		t.Error(r)
	}
	if r := s.run("", "rm", "logs"); r.code != exitOK || s.meta.files["/logs"] != nil {
		t.Error(r)
	}
}

func TestAVolumeInAFolderThatIsMissingNamesTheFolder(t *testing.T) {
	s := newSession(t)
	s.meta.err = status.Error(codes.NotFound, "/logs/old: no such file or directory")
	for _, line := range []string{"create logs/old/web -s 1G", "mkdir logs/old/db"} {
		if r := s.run("", strings.Fields(line)...); r.code != exitNotFound || !strings.Contains(r.err, "no folder logs/old (mkdir") {
			t.Errorf("%s: exit %d, %q", line, r.code, r.err)
		}
	}
}

func TestRemoveWithoutATerminalNamesTheFlag(t *testing.T) {
	s := newSession(t)
	s.run("", "create", "demo", "-s", "1G")
	if r := s.run("y\n", "rm", "demo"); r.code != exitRefused || !strings.Contains(r.err, "--yes") || s.meta.files["/demo"] == nil {
		t.Errorf("exit %d, %q", r.code, r.err)
	}
}

func TestVolumeInUseIsRemovedOnlyByForce(t *testing.T) {
	s := newSession(t)
	s.run("", "create", "demo", "-s", "1G")
	s.meta.files["/demo"].Holder = "someone"
	if r := s.run("", "rm", "demo", "--yes"); r.code != exitRefused || s.meta.files["/demo"] == nil {
		t.Errorf("--yes: exit %d, %q", r.code, r.err)
	}
	if r := s.run("", "rm", "demo", "-f"); r.code != exitOK || s.meta.files["/demo"] != nil {
		t.Errorf("--force: exit %d, %q", r.code, r.err)
	}
}

func TestEveryCommandHasHelpWithAnExample(t *testing.T) {
	for _, command := range (&app{}).root().Commands() {
		if command.Name() == "help" || command.Name() == "completion" || command.IsAdditionalHelpTopicCommand() {
			continue
		}
		if command.Short == "" || command.Example == "" {
			t.Errorf("%s: no description or no example", command.Name())
		}
		if r := newSession(t).run("", command.Name(), "--help"); r.code != exitOK || !strings.Contains(r.out, "Usage:") {
			t.Errorf("%s --help: exit %d, %q", command.Name(), r.code, r.out)
		}
	}
}

func TestExamplesParse(t *testing.T) {
	root := (&app{}).root()
	visit(root, func(command *cobra.Command) {
		for _, line := range strings.Split(command.Example, "\n") {
			line, _, _ = strings.Cut(line, "#")
			words := strings.Fields(line)
			if len(words) == 0 || words[0] != programName {
				continue
			}
			found, rest, err := root.Find(words[1:])
			if err == nil {
				err = found.ParseFlags(rest)
			}
			if err != nil {
				t.Errorf("example of %s does not parse: %s: %v", command.Name(), line, err)
			}
		}
	})
}

func visit(command *cobra.Command, f func(*cobra.Command)) {
	f(command)
	for _, sub := range command.Commands() {
		visit(sub, f)
	}
}

func TestOtherNamesOfTheBinaryAreSubcommands(t *testing.T) {
	for argv, want := range map[string]string{
		"/usr/bin/pstorage stat": "stat", "pstorage-mdsd -r x": "mdsd -r x", "pstorage-1.2 ls": "ls", "other ls": "ls", "pstorage": "",
		"/usr/sbin/ploop init -s 1g x": "ploop init -s 1g x", "/sbin/mount.ploop x y": "ploop mount.ploop x y", "/usr/local/bin/shaman stat": "shaman stat",
		"shaman __complete mo": "__complete shaman mo", "pstorage-make-cs __complete --t": "__complete make-cs --t",
	} {
		if got := strings.Join(arguments(strings.Fields(argv)), " "); got != want {
			t.Errorf("%s is pstorage %q, want %q", argv, got, want)
		}
	}
}

func TestCompletionIsWritten(t *testing.T) {
	for _, shell := range []string{"bash", "zsh", "fish"} {
		if r := newSession(t).run("", "completion", shell); r.code != exitOK || !strings.Contains(r.out, "pstorage") {
			t.Errorf("%s: exit %d, %s", shell, r.code, r.err)
		}
	}
}

func TestNewMetadataServersAreAddedToAListThatPeopleHaveWritten(t *testing.T) {
	s := newSession(t)
	paths := discovery.Paths(s.root, "pcs1")
	if err := os.MkdirAll(paths.Etc, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(paths.BootstrapList(), []byte("# 127.0.0.1:2510 comes back later\n10.30.100.101:2510"), 0o644); err != nil {
		t.Fatal(err)
	}
	if r := s.run("", "-c", "pcs1", "make-mds", "-I", "-a", "127.0.0.1:2510", "-r", filepath.Join(s.root, "mds")); r.code != exitOK {
		t.Fatal(r)
	}
	got, err := discovery.Known(nil, paths)
	if want := []string{"10.30.100.101:2511", "127.0.0.1:2511"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("%q, %v, want %q", got, err, want)
	}
}

func TestAClusterMadeTwiceIsRefusedAndStaysAsItIs(t *testing.T) {
	s := newSession(t)
	again := []string{"-c", "pcs1", "make-mds", "-I", "-r", filepath.Join(s.root, "mds")}
	if r := s.run("", again...); r.code != exitOK {
		t.Fatal(r)
	}
	paths := discovery.Paths(s.root, "pcs1")
	if err := discovery.Learn(paths, []string{"10.30.100.102:2511"}); err != nil {
		t.Fatal(err)
	}
	if r := s.run("", again...); r.code != exitRefused {
		t.Errorf("exit %d, %s", r.code, r.err)
	}
	if got, err := discovery.Known(nil, paths); err != nil || len(got) != 2 {
		t.Errorf("of the metadata servers %q are known, %v", got, err)
	}
}

// Otherwise "ls" would not list the first cluster's volumes whenever the second one's server
// answers.
func TestASecondClusterOfANameIsNotMadeBesideOneThatRuns(t *testing.T) {
	s := newSession(t)
	if r := s.run("", "-c", "pcs1", "make-mds", "-I", "-a", "127.0.0.1:2510", "-r", filepath.Join(s.root, "first")); r.code != exitOK {
		t.Fatal(r)
	}
	s.there = "127.0.0.1:2511"
	second := filepath.Join(s.root, "second")
	for _, line := range []string{"-c pcs1 make-mds -I -a 127.0.0.1:2520 -r ", "-c pcs2 make-mds -I -a 127.0.0.1:2510 -r "} {
		if r := s.run("", strings.Fields(line+second)...); r.code != exitRefused || !strings.Contains(r.err, "leave out -I") {
			t.Errorf("%s: exit %d, %q", line, r.code, r.err)
		}
	}
	if _, err := os.Stat(second); !os.IsNotExist(err) {
		t.Errorf("its folder: %v", err)
	}
	if got, err := discovery.Known(nil, discovery.Paths(s.root, "pcs1")); err != nil || !slices.Equal(got, []string{s.there}) {
		t.Errorf("bs.list leads to %q, %v", got, err)
	}
}

// The unit of the service manager names no folder.
func TestTheMetadataServerThatTookTheOthersPlaceIsFound(t *testing.T) {
	s := newSession(t)
	older, newer := filepath.Join(s.root, "older"), filepath.Join(s.root, "newer")
	for _, dir := range []string{older, newer} {
		if r := s.run("", "-c", "pcs1", "make-mds", "-I", "-r", dir); r.code != exitOK {
			t.Fatal(r)
		}
	}
	a := &app{cluster: "pcs1", env: func(string) string { return s.root }}
	if dir, err := a.ownFolder("", "mds"); exitCode(err) != exitUsage {
		t.Errorf("of two: %q, %v", dir, err)
	}
	if err := os.RemoveAll(older); err != nil {
		t.Fatal(err)
	}
	if dir, err := a.ownFolder("", "mds"); dir != newer {
		t.Errorf("%q, %v, want %s", dir, err, newer)
	}
}

func TestADaemonOnAFullDiskIsSaidToRun(t *testing.T) {
	s := newSession(t)
	dir := filepath.Join(s.root, "mds")
	if r := s.run("", "-c", "pcs1", "make-mds", "-I", "-r", dir); r.code != exitOK {
		t.Fatal(r)
	}
	lock, err := lockfile.Take(filepath.Join(dir, lockName))
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Release()
	if err := os.Truncate(filepath.Join(dir, lockName), 0); err != nil { // a full disk had no room for the process id
		t.Fatal(err)
	}
	if r := s.run("", "-c", "pcs1", "list-services"); !strings.Contains(r.out, "running") {
		t.Errorf("exit %d\n%s%s", r.code, r.out, r.err)
	}
}

func TestADaemonStartedTooEarlyLeavesNothing(t *testing.T) {
	s := newSession(t)
	for _, command := range []string{"mdsd", "csd"} {
		dir := filepath.Join(s.root, command)
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		if r := s.run("", "-c", "pcs1", "-b", "127.0.0.1", command, "-r", dir); r.code != exitUsage || !strings.Contains(r.err, "creates one") {
			t.Errorf("exit %d, %s", r.code, r.err)
		}
	}
	if r := s.run("", "-c", "pcs1", "make-mds", "-I", "-r", filepath.Join(s.root, "mdsd")); r.code != exitOK {
		t.Errorf("make-mds afterwards: exit %d, %s", r.code, r.err)
	}
}

func TestAServerOfAnotherClusterIsNotStartedNorRecovered(t *testing.T) {
	s := newSession(t)
	dir := filepath.Join(s.root, "mds")
	if r := s.run("", "-c", "pcs2", "make-mds", "-I", "-r", dir); r.code != exitOK {
		t.Fatal(r)
	}
	for _, command := range []string{"mdsd -r", "mds-recover -y -r"} {
		r := s.run("", append([]string{"-c", "pcs1"}, strings.Fields(command+" "+dir)...)...)
		if r.code != exitUsage || !strings.Contains(r.err, "is of cluster pcs2, not of pcs1") {
			t.Errorf("%s: exit %d, %s", command, r.code, r.err)
		}
	}
}

func TestPasswordIsTakenTwiceOrFromAFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, []byte("secret word\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	reader := func(words ...string) func() ([]byte, error) {
		return func() ([]byte, error) { w := words[0]; words = words[1:]; return []byte(w), nil }
	}
	for name, c := range map[string]struct {
		a    app
		ask  bool
		file string
		want string
		code int
	}{
		"file":      {app{}, false, file, "secret word", 0},
		"none":      {app{}, false, "", "", 0},
		"prompt":    {app{interactive: true, readPassword: reader("x", "x"), err: &strings.Builder{}}, true, "", "x", 0},
		"differing": {app{interactive: true, readPassword: reader("x", "y"), err: &strings.Builder{}}, true, "", "", exitUsage},
		"empty":     {app{interactive: true, readPassword: reader("", ""), err: &strings.Builder{}}, true, "", "", exitUsage},
		"no tty":    {app{}, true, "", "", exitUsage},
		"missing":   {app{}, false, file + "x", "", exitFailure},
	} {
		got, err := c.a.password(c.ask, c.file, true)
		if strings.Join(got, "|") != c.want || exitCode(err) != c.code {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

// A message names its subject only once, whatever the form of the command.
func TestMessagesSayOnceWhatTheyAreAbout(t *testing.T) {
	s := newSession(t)
	s.run("", "mkdir", "logs")
	for line, want := range map[string]string{
		"mkdir logs":       "pstorage mkdir: logs: it is there already",
		"get-attr nowhere": "pstorage get-attr: nowhere: no such volume or folder",
		"create x 1G":      `the size is given with -s 1G`,
	} {
		if r := s.run("", strings.Fields(line)...); !strings.Contains(r.err, want) {
			t.Errorf("%s: %s; want %s", line, r.err, want)
		}
	}
	if r := s.run("", "create", "demo ", "-s", "1G"); r.code != exitUsage || !strings.Contains(r.err, "ends with a space") {
		t.Error(r)
	}
	for message, want := range map[string]string{
		"/my vol has 1GB and cannot shrink: invalid": "it has 1GB and cannot shrink", "/my vol: in use": "in use", "/my volume: in use": "/my volume: in use", "no leader": "no leader",
	} {
		if got := stripSubject("my vol", message); got != want {
			t.Errorf("%q became %q, want %q", message, got, want)
		}
	}
}

func TestAddressesHaveADefaultPort(t *testing.T) {
	for address, want := range map[string]string{
		"10.0.0.1": "10.0.0.1:2510", "10.0.0.1:7": "10.0.0.1:7", "[2001:db8::1]": "[2001:db8::1]:2510", "2001:db8::1": "[2001:db8::1]:2510", "localhost": "localhost:2510",
		"300.1.1.1": "", "10.0.0": "", "a b": "", "": "", "[10.0.0.1": "",
	} {
		if got, err := withPort(address, 2510); got != want || (err == nil) != (want != "") {
			t.Errorf("%q: %q, %v; want %q", address, got, err, want)
		}
	}
}
