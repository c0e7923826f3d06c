//go:build e2e

package e2e

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// answer is the output and exit code of a command.
type answer struct {
	code     int
	out, err string
}

// invoke runs the program without a terminal, with a root folder of its own.
func invoke(t *testing.T, root string, args ...string) answer {
	t.Helper()
	command := exec.CommandContext(newContext(t), binary, args...)
	command.Env = append(os.Environ(), "PSTORAGE_ROOT="+root, "HOME="+root)
	command.WaitDelay = time.Second
	var out, errs bytes.Buffer
	command.Stdout, command.Stderr = &out, &errs
	err := command.Run()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		t.Fatal(err)
	}
	return answer{command.ProcessState.ExitCode(), out.String(), errs.String()}
}

func TestBadInputIsAUsageErrorThatSaysWhy(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	file := filepath.Join(root, "file")
	if err := os.WriteFile(file, []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	for line, why := range map[string]string{
		"frobnicate":                                 "unknown command",
		"ls --colour":                                "unknown flag",
		"up --cs 0":                                  "between 1 and",
		"up --cs many":                               "invalid argument",
		"up --replicas 2:3":                          "MIN",
		"up --volume demo":                           "NAME=SIZE",
		"up --volume demo=lots":                      "invalid size",
		"up --chunk-size 5M":                         "power of two",
		"up --nbd 0.0.0.0:10809":                     "--insecure-network",
		"up --iscsi nowhere":                         "invalid address",
		"up --lun 512e,round":                        "--lun round",
		"up --mds 192.0.2.1:2510":                    "--insecure-network",
		"up --log-level shout":                       "log-level",
		"up extra":                                   "unexpected",
		"make-mds -I -r " + root + "/m":              "no cluster specified",
		"-c bad/name make-mds -I -r " + root + "/m":  "name",
		"-c pcs1 make-mds -r " + root + "/m":         "-I",
		"-c pcs1 make-mds -I":                        "no directory specified",
		"-c pcs1 make-mds -I -p -r " + root + "/m":   "terminal",
		"-c pcs1 make-mds -I -a 1.2.3.4 -r " + root:  "--insecure-network",
		"-c pcs1 make-mds -I -a host:x:y -r " + root: "invalid address",
		"-c pcs1 mdsd -r " + root + "/none":          "directory does not exist",
		"-c pcs1 mdsd":                               "no directory specified",
		"-c pcs1 make-cs":                            "no directory specified",
		"-c pcs1 make-cs -r " + root + "/c":          "specify a metadata server with -b",
		"-c pcs1 make-cs -r x -b h:0 -a 127.0.0.1:0": "address",
		"-c pcs1 csd -r " + root + "/none":           "directory does not exist",
		"-c pcs1 targetd":                            "specify a metadata server with -b",
		"-b 127.0.0.1 targetd --nbd 0.0.0.0:1":       "--insecure-network",
		"-c pcs1 ls":                                 "specify a metadata server with -b",
		"create demo":                                "-s",
		"create demo -s 1X":                          "invalid size",
		"create demo -s 1000":                        "multiple of 512",
		"resize demo -s -1":                          "invalid size",
		"set-attr demo replicas":                     "NAME=VALUE",
		"set-attr demo shade=blue":                   "unknown attribute",
		"cs-check":                                   "DIR",
		"cs-dump":                                    "DIR",
		"list-services":                              "no cluster specified",
		"bench-target --size none":                   "invalid size",
		"bench-target --nbd-tls perhaps":             "off, allow, require",
		"bench-target --nbd-tls allow":               "--nbd-tls-certificates",
		"bench-target --nbd-tls-certificates x":      "--nbd-tls",
	} {
		got := invoke(t, root, strings.Fields(line)...)
		if got.code != 2 || !strings.Contains(got.err, why) || got.out != "" {
			t.Errorf("pstorage %s: exit %d, %q (want exit 2 and %q), output %q", line, got.code, got.err, why, got.out)
		}
	}
}

func TestClusterOutOfReachHasItsOwnExitCode(t *testing.T) {
	t.Parallel()
	got := invoke(t, t.TempDir(), "-b", "127.0.0.1:1", "--timeout", "300ms", "stat")
	if got.code != 4 || !strings.Contains(got.err, "mdsd") {
		t.Errorf("exit %d, %q", got.code, got.err)
	}
}

func TestWhatIsNoChunkServerIsNotChecked(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"cs-check", "cs-dump"} {
		if got := invoke(t, t.TempDir(), command, t.TempDir()); got.code == 0 || got.err == "" {
			t.Errorf("%s of an empty folder: exit %d, %q", command, got.code, got.err)
		}
	}
}

func TestVersionAndHelpNeedNothing(t *testing.T) {
	t.Parallel()
	for _, line := range []string{"version", "version --json", "--help", "help up", "completion bash", "up --help"} {
		if got := invoke(t, t.TempDir(), strings.Fields(line)...); got.code != 0 || got.out == "" || got.err != "" {
			t.Errorf("pstorage %s: exit %d, %q", line, got.code, got.err)
		}
	}
}
