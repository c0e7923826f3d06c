package mount

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"pstorage/itest/harness/mounts"
)

// leftOut matches the scripts of pjdfstest that are about what a mount does not have.
// The package comment lists those features.
var leftOut = regexp.MustCompile(`^(link|mkfifo|mknod|chflags|granular)/|^open/(17|24)|^rename/(23|24)`)

// checksLeftOut has the checks of other scripts that need hard links or special files: the numbers
// of the first and the last of each series.
var checksLeftOut = map[string][][2]int{
	"open/06.t":   {{65, 111}},
	"rename/00.t": {{8, 15}},
	"rmdir/01.t":  {{12, 14}},
	"unlink/00.t": {{10, 24}, {27, 50}, {55, 70}, {78, 99}, {108, 110}},
}

// specialFiles is part of the lists of file types through which the scripts loop. Pipes, devices
// and sockets are taken out of them, so that the same checks run for the other types.
const specialFiles = " fifo block char socket"

// pjdfstest is the test suite of that name. Its scripts run in turns, again and again.
type pjdfstest struct {
	dir     string   // has a copy of the suite
	scripts []string // relative to its folder tests

	ran, passed int // scripts, checks
}

// newPjdfstest copies the suite from the folder in which it was built; "": that of the program in
// PATH.
func newPjdfstest(built, dir string) (*pjdfstest, error) {
	if program, err := exec.LookPath("pjdfstest"); built == "" && err == nil {
		built = filepath.Dir(program)
	}
	program, err := filepath.Abs(filepath.Join(built, "pjdfstest"))
	if err != nil {
		return nil, err
	}
	p := &pjdfstest{dir: filepath.Join(dir, "tests")}
	if err := errors.Join(os.CopyFS(p.dir, os.DirFS(filepath.Join(built, "tests"))), os.Symlink(program, filepath.Join(dir, "pjdfstest"))); err != nil {
		return nil, fmt.Errorf("pjdfstest is missing: give the folder in which it was built with -pjdfstest, or put that into PATH: %w", err)
	}
	return p, p.choose()
}

// choose finds the scripts that are to run, and takes the special files out of them.
func (p *pjdfstest) choose() error {
	all, err := filepath.Glob(filepath.Join(p.dir, "*", "*.t"))
	if err != nil || len(all) == 0 {
		return fmt.Errorf("%s has no scripts of pjdfstest", p.dir)
	}
	for _, path := range all {
		name := strings.TrimPrefix(path, p.dir+"/")
		if leftOut.MatchString(name) {
			continue
		}
		text, err := os.ReadFile(path)
		if err == nil {
			err = os.WriteFile(path, []byte(strings.ReplaceAll(string(text), specialFiles, "")), 0o644)
		}
		if err != nil {
			return err
		}
		p.scripts = append(p.scripts, name)
	}
	return nil
}

// run runs the next scripts in the root of a mount.
func (p *pjdfstest) run(ctx context.Context, host *mounts.Host, scripts int) error {
	for range scripts {
		name := p.scripts[p.ran%len(p.scripts)]
		p.ran++
		out, err := host.Command(ctx, "", "sh", filepath.Join(p.dir, name)).Output()
		if err = errors.Join(err, p.count(name, string(out))); err != nil {
			return fmt.Errorf("pjdfstest %s: %w", name, err)
		}
	}
	return nil
}

// count reads what a script has printed. A failed check with a directive behind its number is one
// that the suite expects to fail on Linux.
func (p *pjdfstest) count(script, out string) (err error) {
	before, number := p.passed, 0
	for line := range strings.Lines(out) {
		passed := strings.HasPrefix(line, "ok")
		if !passed && !strings.HasPrefix(line, "not ok") {
			continue
		}
		number++
		switch {
		case slices.ContainsFunc(checksLeftOut[script], func(r [2]int) bool { return r[0] <= number && number <= r[1] }):
		case passed:
			p.passed++
		case !strings.HasPrefix(line, fmt.Sprintf("not ok %d # ", number)):
			err = errors.Join(err, errors.New(strings.TrimSpace(line)))
		}
	}
	if p.passed == before {
		err = errors.Join(err, errors.New("no check has passed"))
	}
	return err
}

// complete reports whether each script has run.
func (p *pjdfstest) complete() bool { return p.ran >= len(p.scripts) }

func (p *pjdfstest) String() string {
	return fmt.Sprintf("%d runs of %d scripts, %d checks passed", p.ran, len(p.scripts), p.passed)
}
