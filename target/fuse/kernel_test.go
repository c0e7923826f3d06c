package fuse

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/blockstore/files"
	"pstorage/blockstore/files/filestest"
	"pstorage/itest/harness/effort"
	"pstorage/itest/harness/mounts"
)

// serveHere is set in the process that serves a mount for the tests. A process that uses its own
// mount can wait for itself for ever.
const serveHere = "PSTORAGE_TEST_FUSE_DIR"

func TestMain(m *testing.M) {
	if dir := os.Getenv(serveHere); dir != "" {
		if err := serve(dir); err != nil {
			fmt.Println(err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

// serve shows a tree in memory until it is unmounted.
func serve(dir string) error {
	s, err := Mount(dir, withStuckName{filestest.New()}, Options{
		Source: "pstorage://test", Logger: slog.New(slog.NewTextHandler(os.Stderr, nil)),
		Snapshots: oneSnapshot{}, Texts: []Text{{"version", func() string { return "1.2\n" }}},
	})
	if err != nil {
		return err
	}
	fmt.Println("ready")
	<-s.Done()
	return nil
}

// withStuckName is a tree with a name that is never found, as if the metadata servers were away.
type withStuckName struct{ *filestest.Memory }

func (w withStuckName) Lookup(ctx context.Context, folder files.ID, name string) (files.Info, error) {
	if name == "stuck" {
		_, _ = w.Create(ctx, folder, "asked", files.New{})
		<-ctx.Done()
		return files.Info{}, ctx.Err()
	}
	return w.Memory.Lookup(ctx, folder, name)
}

// oneSnapshot is the snapshot of a volume in the root. It has "first" at its beginning, and "last"
// at its end.
type oneSnapshot struct{}

const snapshotSize = 10_000

func (oneSnapshot) In(_ context.Context, folder files.ID, _ string) (all []Snapshot, err error) {
	if folder == files.Root {
		all = []Snapshot{{ID: [16]byte{1}, Name: "disk@monday", Size: snapshotSize, Created: time.Unix(1_700_000_000, 0)}}
	}
	return all, nil
}

func (oneSnapshot) Open(context.Context, files.ID, Snapshot) (block.Device, error) {
	d := block.NewMemory(3 * block.Size)
	data := make([]byte, 3*block.Size)
	copy(data, "first")
	copy(data[snapshotSize-4:], "last, and what is beyond the end")
	blocktest.Do(d, blocktest.Write(0, data))
	return d, nil
}

// mounted runs a server, and returns a function that runs shell commands in its mount.
func mounted(t *testing.T) func(script string) string {
	t.Helper()
	run, _ := mountedAt(t)
	return run
}

// mountedAt also returns the path by which this process reaches the mount.
func mountedAt(t *testing.T) (run func(script string) string, path string) {
	t.Helper()
	effort.Tools(t, "sh", "cat")
	namespace, err := mounts.New()
	if errors.Is(err, mounts.ErrUnavailable) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	line := append(namespace.Enter(), os.Args[0])
	server := exec.Command(line[0], line[1:]...)
	server.Env, server.Stderr = append(os.Environ(), serveHere+"="+dir), os.Stderr
	out, err := server.StdoutPipe()
	if err == nil {
		err = server.Start()
	}
	if err != nil {
		t.Fatal(errors.Join(err, namespace.Close()))
	}
	t.Cleanup(func() {
		if err := errors.Join(namespace.Close(), server.Wait()); err != nil {
			t.Error(err)
		}
	})
	if line, _ := bufio.NewReader(out).ReadString('\n'); line != "ready\n" {
		t.Fatalf("the server says %q", line)
	}
	return func(script string) string {
		t.Helper()
		out, err := namespace.Run(t.Context(), dir, script)
		if err != nil {
			t.Error(err)
		}
		return out
	}, namespace.Path(dir)
}

func TestFilesOfAMountAreLikeOthers(t *testing.T) {
	_, dir := mountedAt(t)
	for seed := range uint64(4) {
		name := strconv.FormatUint(seed, 10)
		if err := mounts.Exercise(seed, filepath.Join(dir, name), filepath.Join(t.TempDir(), name), 300_000, 200); err != nil {
			t.Error(err)
		}
	}
}

func TestProgramsUseAMount(t *testing.T) {
	run := mounted(t)
	for _, c := range []struct{ name, script, want string }{
		{"the mount", "grep -c 'fuse.pstorage pstorage://test' /proc/self/mountinfo; stat -fc '%s %b %f' .", "1\n4096 268435456 134217728\n"},
		{"a file", "echo hello >a; cat a; stat -c '%s %a %F' a; printf more >>a; tail -c 4 a", "hello\n6 644 regular file\nmore"},
		{"a file that is there", "echo 1 >b; echo 2 >b; cat b; set -C; echo 3 >b || cat b", "2\nsh: 1: cannot create b: File exists\n2\n"},
		{"lengths", "truncate -s 5000 c; printf x >>c; stat -c %s c; truncate -s 3 c; wc -c <c; fallocate -l 9000 c; wc -c <c", "5001\n3\n9000\n"},
		{"holes", "dd if=/dev/zero bs=4096 count=8 of=d 2>&1 | grep -c copied; tr '\\0' x <d >e; fallocate -p -o 4096 -l 8192 e; tr -d '\\0' <e | wc -c; wc -c <e",
			"1\n24576\n32768\n"},
		{"folders", "mkdir -p f/g; touch f/g/h; rmdir f/g 2>&1; stat -c %h f; rm -r f; ls -d f 2>&1 || true",
			"rmdir: failed to remove 'f/g': Directory not empty\n3\nls: cannot access 'f': No such file or directory\n"},
		{"other names", "echo 1 >i; echo 2 >j; mv i j; cat j; ls i 2>&1; ln -s j k; cat k; readlink k; ln j l 2>&1 || true",
			"1\nls: cannot access 'i': No such file or directory\n1\nj\nln: failed to create hard link 'l' => 'j': Operation not permitted\n"},
		{"a name that is too long", "stat $(printf %0256d 0) 2>&1 | cut -d : -f 3; stat $(printf %0255d 0) 2>&1 | cut -d : -f 3",
			" File name too long\n No such file or directory\n"},
		{"attributes", "touch m; chmod 4750 m; stat -c %a m; chown 12:13 m; stat -c '%u %g %a' m; touch -d '2020-01-02 03:04:05.000000006Z' m; TZ=UTC stat -c %y m",
			"4750\n12 13 750\n2020-01-02 03:04:05.000000006 +0000\n"},
		{"other rights", "echo >q; chmod 6777 q; setpriv --reuid 12 --regid 13 --clear-groups sh -c 'echo 1 >>q; echo 2 >>q'; stat -c %a q", "777\n"},
		{"a file without a name", "echo kept >n; exec 3<n; rm n; cat <&3; ls n 2>&1 || true", "kept\nls: cannot access 'n': No such file or directory\n"},
		{"locks", "flock a flock -n a true || echo busy", "busy\n"},
		{"many files", "mkdir o; seq -f o/%g 1100 | xargs touch; ls o | wc -l; ls -l o | grep -c root; rm -r o", "1100\n1100\n"},
		{"snapshots", "touch disk; chown 12:13 disk; chmod 640 disk; cd .snapshots; ls; stat -c '%s %a %u %g' *; " +
			"head -c 5 *; tail -c 5 * | tr '\\0' -; echo; wc -c <disk@monday; ls ../o/.snapshots 2>&1 || true",
			"disk@monday\n10000 440 12 13\nfirst-last\n10000\nls: cannot access '../o/.snapshots': No such file or directory\n"},
		{"the time of the snapshots' directory", "mkdir dated; touch -d @86400 dated; stat -c %Y dated/.snapshots", "86400\n"},
		{"a snapshot of another user", "exec setpriv --reuid 14 --regid 14 --clear-groups sh -c 'cat .snapshots/disk@monday 2>&1 || true'",
			"cat: .snapshots/disk@monday: Permission denied\n"},
		{"what can only be read", "rm -r .snapshots 2>&1; touch .snapshots/a 2>&1; mv a .snapshots 2>&1; mkdir .snapshots 2>&1; ls -A | grep -c '^[.]' || true",
			"rm: cannot remove '.snapshots/disk@monday': Read-only file system\ntouch: cannot touch '.snapshots/a': Read-only file system\n" +
				"mv: cannot move 'a' to '.snapshots/a': Read-only file system\nmkdir: cannot create directory '.snapshots': File exists\n0\n"},
		{"information", "ls .pstorage.info; cat .pstorage.info/version", "version\n1.2\n"},
		{"a program", "cp /bin/true p; ./p; cmp /bin/true p && echo same", "same\n"},
	} {
		if got := run(c.script); got != c.want {
			t.Errorf("%s: %s:\n%swant:\n%s", c.name, c.script, got, c.want)
		}
	}
}

// A request ends early when its process is killed, and only then.
func TestAKilledProcessWaitsForNobody(t *testing.T) {
	run := mounted(t)
	script := "cat stuck & until [ -e asked ]; do :; done; kill -WINCH $!; kill -TERM $!; wait $! 2>/dev/null; echo $?"
	if got, want := run(script), "143\n"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestAFatalSignalIsSeen(t *testing.T) {
	for status, want := range map[string]bool{
		"Name:\tcat\nSigPnd:\t0000000000000100\nShdPnd:\t0000000000000000\n": true,
		"Name:\tcat\nSigPnd:\t0000000008000000\nShdPnd:\t0000000000000100\n": false,
		"": false,
	} {
		if killPending(status) != want {
			t.Errorf("%q: want %v", status, want)
		}
	}
}
