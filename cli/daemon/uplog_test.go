package daemon

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/cli/cmdutil"
)

func TestTheLogFileIsRotatedAtItsLimit(t *testing.T) {
	l := &logFile{path: filepath.Join(t.TempDir(), upLogName), limit: 8}
	for _, line := range []string{"one\n", "two\n", "six\n", "ten\n", "end\n"} {
		if _, err := io.WriteString(l, line); err != nil {
			t.Fatal(err)
		}
	}
	for path, want := range map[string]string{l.path: "end\n", l.path + ".1": "six\nten\n"} {
		if got, err := os.ReadFile(path); string(got) != want {
			t.Errorf("%s has %q, want %q: %v", path, got, want, err)
		}
	}
}

func TestAQuietProcessShowsOnlyWarningsAndNoRepeats(t *testing.T) {
	for quiet, want := range map[bool][2]int{true: {0, 2}, false: {1, 3}} {
		synctest.Test(t, func(t *testing.T) {
			var terminal strings.Builder
			d := Process{Env: &cmdutil.Env{Err: &terminal, LogLevel: "info"}, logFile: filepath.Join(t.TempDir(), upLogName), quiet: quiet}
			log, err := d.logger(io.Discard)
			if err != nil {
				t.Fatal(err)
			}
			log.Info("routine")
			log.With("service", "cs1").Warn("trouble")
			log.With("service", "cs2").Warn("trouble")
			time.Sleep(repeatInterval)
			log.Warn("trouble")
			count := func(text string) [2]int {
				return [2]int{strings.Count(text, "routine"), strings.Count(text, "trouble")}
			}
			if count(terminal.String()) != want {
				t.Errorf("quiet %v: the terminal shows\n%s", quiet, &terminal)
			}
			if file, err := os.ReadFile(d.logFile); count(string(file)) != [2]int{1, 3} {
				t.Errorf("quiet %v: the file has\n%s%v", quiet, file, err)
			}
		})
	}
}
