package daemon

import (
	"errors"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/internal/lockfile"
	"pstorage/internal/openfiles"
	"pstorage/meta/monitoring/health"
)

func describe(u *upkeep) (text string) {
	u.conditions("a")(nil, func(c health.Condition) { text += health.Describe(c.Kind, []string{c.Object}, 1, "", c.What) })
	return text
}

func TestAServiceIsReportedUntilARetrySucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := newUpkeep(slog.New(slog.DiscardHandler))
		var free atomic.Bool
		starts, stops := 0, 0
		stop := u.start("console", "", func() (func() error, error) {
			if !free.Load() {
				return nil, errors.New("port taken")
			}
			starts++
			return func() error { stops++; return nil }, nil
		})
		if got := describe(u); got != "service a:console is not running: port taken" {
			t.Errorf("at the start: %q", got)
		}
		free.Store(true)
		time.Sleep(time.Minute)
		if got, err := describe(u), stop(); got != "" || err != nil || starts != 1 || stops != 1 {
			t.Errorf("%q, %v after %d starts and %d stops", got, err, starts, stops)
		}
	})
}

func TestOnlyAnotherProgramAtASharedPortIsAProblem(t *testing.T) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	socket, err := l.File()
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	holder := exec.CommandContext(t.Context(), "/bin/sh", "-c", "echo; read line", "mdsd")
	holder.ExtraFiles = []*os.File{socket}
	in, _ := holder.StdinPipe()
	out, _ := holder.StdoutPipe()
	if err := holder.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = in.Close(), holder.Wait() }()
	_, _ = out.Read(make([]byte, 1)) // it has its arguments now
	_, taken := net.Listen("tcp", l.Addr().String())
	for command, problem := range map[string]bool{"mdsd": false, "targetd": true} {
		s := siblings{commands: []string{command}}
		if first, second := s.filter(nil, taken), s.filter(nil, taken); first != nil || (second != nil) != problem {
			t.Errorf("among %s: %v, then %v", command, first, second)
		}
	}
}

func TestHotplugIsAProblemOnlyWhileEnabledAndStopped(t *testing.T) {
	root := t.TempDir()
	env := &cmdutil.Env{Cluster: "c", Getenv: func(name string) string { return map[string]string{"PSTORAGE_ROOT": root}[name] }}
	if err := hotplugFailure(env, "c"); err != nil {
		t.Errorf("without a configuration: %v", err)
	}
	config, lockPath := host.HotplugFile(env, ""), host.HotplugLock(env)
	if err := errors.Join(os.MkdirAll(filepath.Dir(config), 0o700), os.MkdirAll(filepath.Dir(lockPath), 0o700),
		os.WriteFile(config, []byte("ENABLE_HOTPLUG=yes\nHOTPLUG_CLUSTER=c\n"), 0o600)); err != nil {
		t.Fatal(err)
	}
	if own, other := hotplugFailure(env, "c"), hotplugFailure(env, "other"); own == nil || other != nil {
		t.Errorf("stopped: %v, and in another cluster: %v", own, other)
	}
	lock, err := lockfile.Take(lockPath)
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Release()
	if err := hotplugFailure(env, "c"); err != nil {
		t.Errorf("running: %v", err)
	}
}

func TestAListenerWithoutItsAddressIsAProblem(t *testing.T) {
	present := []string{"unix:/nbd", "127.0.0.1:3260"}
	if err := missingAddress(present); err != nil {
		t.Error(err)
	}
	const absent = "203.0.113.9:3260" // reserved for documentation, and only bound to
	if err := missingAddress(append(present, absent)); err == nil || !strings.Contains(err.Error(), absent) {
		t.Error(err)
	}
}

func TestInodesAndOpenFilesAreReportedBeforeTheyRunOut(t *testing.T) {
	for _, c := range []struct {
		free, total uint64
		problem     bool
	}{{0, 0, false}, {101, 1000, false}, {100, 1000, true}, {0, 1000, true}, {1 << 20, 1 << 30, false}} {
		if p := inodesProblem("/d", c.free, c.total); (p != nil) != c.problem {
			t.Errorf("%d of %d inodes free: %v", c.free, c.total, p)
		}
	}
	used, limit := openfiles.Usage()
	if used == 0 || openFilesProblem(used, limit) != nil || openFilesProblem(limit-1, limit) == nil {
		t.Errorf("%d of %d open files", used, limit)
	}
}
