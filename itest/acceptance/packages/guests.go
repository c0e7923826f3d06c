package packages

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// guestVolumes are named after the workloads of the soak test.
var guestVolumes = []string{"postgres", "sqlite", "qcow2"}

// guests are the file systems and databases of the soak test, on volumes of the second host.
type guests struct {
	process *exec.Cmd
	in      io.WriteCloser
	out     *bufio.Scanner
}

// startGuests returns once all guests commit transactions.
func (s *Site) startGuests(ctx context.Context) (*guests, error) {
	program := filepath.Join(s.dir, "soak")
	err := errors.Join(run(ctx, "go", "build", "-o", program, "./itest/soak"),
		s.on(ctx, 1, "for volume in "+strings.Join(guestVolumes, " ")+"; do p create $volume -s 384M; done"))
	if err != nil {
		return nil, err
	}
	g := &guests{process: exec.CommandContext(ctx, program, "-guests", strings.Join(guestVolumes, ","), "-socket", s.machines[1].path(nbdSocket))}
	g.process.Stderr = os.Stderr
	in, errIn := g.process.StdinPipe()
	out, errOut := g.process.StdoutPipe()
	if err := errors.Join(errIn, errOut, g.process.Start()); err != nil {
		return nil, err
	}
	g.in, g.out = in, bufio.NewScanner(out)
	if _, err := g.longestPause(); err != nil {
		return nil, errors.Join(err, g.stop())
	}
	return g, nil
}

// longestPause returns the longest time between two transactions of a guest since the last call.
func (g *guests) longestPause() (time.Duration, error) {
	if _, err := fmt.Fprintln(g.in); err != nil || !g.out.Scan() {
		return 0, errors.Join(errors.New("the guests have ended"), err, g.out.Err())
	}
	pause, err := time.ParseDuration(g.out.Text())
	return pause.Round(10 * time.Millisecond), err
}

// stop fails unless every committed transaction is in its volume.
func (g *guests) stop() error { return errors.Join(g.in.Close(), g.process.Wait()) }
