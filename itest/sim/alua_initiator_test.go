package sim

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"pstorage/blockstore/block"
	"pstorage/internal/chanmutex"
	"pstorage/internal/nqn"
	"pstorage/internal/retry"
	"pstorage/itest/harness/iscsi"
	"pstorage/target/scsi"
)

const (
	// pingInterval and pingTimeout are those that the manual recommends.
	pingInterval = 2 * time.Second
	pingTimeout  = 3 * time.Second
	// pathCheckInterval is the time between two checks of a path, or attempts to log in.
	pathCheckInterval = time.Second
	// commandRetry is the pause before a command is repeated.
	commandRetry = 100 * time.Millisecond
)

// Additional sense codes, as iscsi.Session.Do prints them.
const (
	senseTransitioning = " 04 0a"
	senseStandby       = " 04 0b"
	senseNoLUN         = " 25 00"
	senseReadOnly      = " 27 00"
	senseNoSpace       = " 27 07"
)

func hasSense(err error, code string) bool {
	return errors.Is(err, iscsi.ErrStatus) && strings.Contains(err.Error(), code)
}

// isPathError reports whether multipath software repeats a command after an error.
func isPathError(err error) bool {
	return err != nil && !errors.Is(err, iscsi.ErrStatus) || errors.Is(err, iscsi.ErrBusy) ||
		hasSense(err, senseTransitioning) || hasSense(err, senseStandby)
}

var errNoPath = errors.New("no usable path")

// sender runs a SCSI command on the LUN, and returns its data-in.
type sender func(cdb, out []byte) ([]byte, error)

// initiator is a machine with multipath software, and a path through each target host.
type initiator struct {
	*clientHost
	target string
	paths  []*iscsiPath
}

func (in *initiator) iqn() string { return "iqn.2000-01.test:" + in.name }

// send is a sender that uses active paths.
func (in *initiator) send(cdb, out []byte) ([]byte, error) {
	return persist(cdb, out, func(cdb, out []byte) ([]byte, error) {
		if i := in.activePath(); i >= 0 {
			return in.paths[i].send(cdb, out)
		}
		return nil, errNoPath
	})
}

func (in *initiator) activePath() int {
	return slices.IndexFunc(in.paths, func(p *iscsiPath) bool { return p.active.Load() })
}

// persist repeats a command after path errors, for up to stepTimeout, with each sender in turn.
func persist(cdb, out []byte, senders ...sender) ([]byte, error) {
	for i, began := 0, time.Now(); ; i++ {
		data, err := senders[i%len(senders)](cdb, out)
		if !isPathError(err) || time.Since(began) > stepTimeout {
			return data, err
		}
		time.Sleep(commandRetry)
	}
}

// iscsiPath carries one command at a time from an initiator to a target host.
type iscsiPath struct {
	from   *initiator
	to     *targetHost
	active atomic.Bool // as the host has last reported

	mu      chanmutex.Mutex
	session pathSession // nil: the path has failed
}

// pathSession is an iscsi.Session, or an NVMe controller that acts as one.
type pathSession interface {
	Do(lun int, cdb, out []byte, room int) ([]byte, error)
	Close() error
}

// send is a sender that makes one attempt.
func (p *iscsiPath) send(cdb, out []byte) ([]byte, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.session == nil {
		return nil, errNoPath
	}
	data, err := p.session.Do(sanLUN, cdb, out, block.Size)
	if err != nil && !errors.Is(err, iscsi.ErrStatus) {
		p.from.s.trace.logf(p.from.name, "the path through %s has failed: %v", p.to.name, err)
		_ = p.session.Close() // data that were sent may still arrive
		p.session = nil
		p.active.Store(false)
	}
	return data, err
}

// check keeps the path logged in, and follows its state, until ctx ends.
func (p *iscsiPath) check(ctx context.Context) {
	reportGroups := []byte{0xa3, 0x0a, 9: 255, 11: 0}
	state := 4 + 12*(p.to.number-1) // the offset of the host's port group
	for resume := false; ctx.Err() == nil; retry.Wait(ctx.Done(), pathCheckInterval) {
		groups, err := p.send(reportGroups, nil)
		if errors.Is(err, errNoPath) && p.login(ctx, resume) == nil {
			resume = true
			groups, err = p.send(reportGroups, nil)
		}
		p.active.Store(err == nil && scsi.AccessState(groups[state]&15) == scsi.ActiveOptimized)
	}
}

func (p *iscsiPath) login(ctx context.Context, resume bool) error {
	ctx, cancel := context.WithTimeout(ctx, pingInterval+pingTimeout)
	defer cancel()
	if nqn.Is(p.from.target) {
		return p.connectNVMe(ctx)
	}
	c := &pingingConn{}
	session, err := iscsi.Login(ctx, p.to.name+":3260", iscsi.Options{Initiator: p.from.iqn(), Target: sanTarget, ISID: byte(p.to.number), Resume: resume,
		Dial: func(ctx context.Context, _, address string) (_ net.Conn, err error) {
			c.Conn, err = p.from.s.net.dial(ctx, p.from.name, address)
			return c, err
		}})
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.session, c.loggedIn = session, true
	return c.SetDeadline(time.Time{})
}

// pingingConn waits for the target as long as that answers pings.
type pingingConn struct {
	net.Conn
	loggedIn bool
}

func (c *pingingConn) Read(b []byte) (int, error) {
	if !c.loggedIn {
		return c.Conn.Read(b)
	}
	if n, err := c.readWithin(pingInterval, b); !errors.Is(err, os.ErrDeadlineExceeded) {
		return n, err
	}
	nopOut := []byte{0x40, 0x80, 16: 0x80, 20: 0xff, 0xff, 0xff, 0xff, 47: 0}
	if _, err := c.Write(nopOut); err != nil {
		return 0, err
	}
	return c.readWithin(pingTimeout, b)
}

func (c *pingingConn) readWithin(timeout time.Duration, b []byte) (int, error) {
	_ = c.SetReadDeadline(time.Now().Add(timeout)) // it cannot fail on a simulated connection
	return c.Conn.Read(b)
}

// lunUser records its commands in the history, where it can be fenced.
type lunUser struct {
	user *user
	send sender
}

func (in *initiator) newUser(v *volume, send sender) lunUser {
	return lunUser{&user{p: &process{host: in.clientHost}, v: v, number: in.s.next(&in.s.userNumber) + 1}, send}
}

// write writes a new value to a block. No attempt may take effect after one has succeeded.
func (u lunUser) write(b int64) error {
	o, r := u.user.begin(b*blockSectors, blockSectors, false)
	if _, err := u.send(iscsi.Write16(uint64(o.first), blockSectors), r.Data); err != nil {
		return fmt.Errorf("%s cannot write block %d: %w", u.user.p.host.name, b, err)
	}
	u.user.p.host.s.history.end(o)
	return nil
}

func (u lunUser) read(b int64) error {
	host := u.user.p.host
	o := host.s.history.begin(u.user.op(read, b*blockSectors, blockSectors))
	data, err := u.send(iscsi.Read16(uint64(o.first), blockSectors), nil)
	if err == nil {
		o.ids, err = readSectors(data, o.first)
	}
	if err != nil {
		return fmt.Errorf("%s cannot read block %d: %w", host.name, b, err)
	}
	host.s.history.end(o)
	return nil
}
