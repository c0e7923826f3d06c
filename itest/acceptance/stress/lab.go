package stress

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/iscsi"
	"pstorage/itest/harness/ports"
)

const (
	prefix  = "iqn.2014-04.com.pstorage:"
	secret  = "secret-of-the-host"
	ours    = "secret-of-the-target"
	trash   = "trash" // a volume that garbage may write to
	lunSize = 64 << 20
	luns    = 4
	// answerTimeout bounds each wait of an initiator. It does not measure speed: what takes longer
	// hangs.
	answerTimeout = time.Minute
)

// access is an address, with the options of a login there.
type access struct {
	address string
	options iscsi.Options
}

// as returns the options of a login with this initiator name and session id.
func (d access) as(name string, isid byte) iscsi.Options {
	o := d.options
	o.Initiator, o.ISID = "iqn.2014-04.com.example:"+name, isid
	return o
}

// Program is the program that a Lab runs.
type Program struct {
	Binary string
	Raced  bool // built with the race detector
}

func (p Program) String() string {
	if p.Raced {
		return "raced"
	}
	return "plain"
}

// Lab is a cluster in one process with three targets: an open one with several LUNs, one behind
// CHAP, and one with a volume for garbage.
type Lab struct {
	*cluster.Up
	program              Program
	open, guarded, trash access
}

// NewLab starts a lab in a folder. Its log is next to the folder.
func NewLab(ctx context.Context, program Program, dir string) (*Lab, error) {
	port, err := ports.Free()
	if err != nil {
		return nil, err
	}
	u, err := cluster.StartUp(ctx, program.Binary, dir, "--volume", trash+"=64M", "--metrics", ports.Local(port))
	if err != nil {
		return nil, err
	}
	l := &Lab{Up: u, program: program}
	if err := l.createTargets(ctx); err != nil {
		_, stopErr := u.Stop()
		return nil, errors.Join(err, stopErr)
	}
	return l, nil
}

func (l *Lab) createTargets(ctx context.Context) (err error) {
	for user, secret := range map[string]string{"host": secret, "us": ours} {
		if _, err := l.Run(ctx, secret+"\n", "iscsi", "account-create", "-u", user); err != nil {
			return err
		}
	}
	if l.open, err = l.target(ctx, "open", "127.0.0.1", luns); err != nil {
		return err
	}
	if l.guarded, err = l.target(ctx, "guarded", "127.0.0.2", 1, "-u", "host", "-m", "us"); err != nil {
		return err
	}
	l.guarded.options.User, l.guarded.options.Secret = "host", secret
	where, _, _ := strings.Cut(strings.TrimPrefix(l.ISCSI(trash), "iscsi://"), "/")
	l.trash = access{address: where, options: iscsi.Options{Target: prefix + trash}}
	return nil
}

// target creates and starts a target, at an address of its own.
func (l *Lab) target(ctx context.Context, name, ip string, luns int, options ...string) (d access, err error) {
	port, err := ports.Free()
	if err != nil {
		return d, err
	}
	d = access{address: net.JoinHostPort(ip, strconv.Itoa(port)), options: iscsi.Options{Target: prefix + name}}
	steps := [][]string{append([]string{"create", "-n", name, "-a", d.address}, options...)}
	for i := range luns {
		steps = append(steps, []string{"lun-add", "-t", name, "-l", strconv.Itoa(i), "-s", strconv.Itoa(lunSize)})
	}
	steps = append(steps, []string{"start", "-t", name, "--wait", answerTimeout.String()})
	for _, step := range steps {
		if _, err := l.Run(ctx, "", append([]string{"iscsi"}, step...)...); err != nil {
			return d, err
		}
	}
	return d, nil
}

// complaint matches lines that a log must not have: reports of the race detector, panics, and the
// target's own errors.
var complaint = regexp.MustCompile(`DATA RACE|panic:|fatal error:|level=ERROR`)

// LoggedErrors returns an error if the process's log has any of them.
func (l *Lab) LoggedErrors() error {
	text, err := os.ReadFile(l.Log())
	if err != nil {
		return err
	}
	lines := strings.Split(string(text), "\n")
	for i, line := range lines {
		if complaint.MatchString(line) {
			return fmt.Errorf("in its log, line %d:\n%s", i+1, strings.Join(lines[i:min(len(lines), i+40)], "\n"))
		}
	}
	return nil
}
