package sim

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"testing"
	"time"

	"pstorage/internal/nqn"
	"pstorage/itest/harness/iscsi"
	"pstorage/itest/harness/nvme"
	"pstorage/target/scsi"
)

// keepAliveTimeout is the default of Linux.
const keepAliveTimeout = 5 * time.Second

// nvmeSession converts the commands of an initiator, so that both protocols share their scripts.
type nvmeSession struct{ *nvme.Controller }

func (p *iscsiPath) connectNVMe(ctx context.Context) error {
	deadline, _ := ctx.Deadline()
	s := &nvmeSession{}
	c, err := nvme.Connect(nvme.Options{Host: "nqn.2000-01.test:" + p.from.name, Subsystem: p.from.target, KeepAlive: keepAliveTimeout,
		Dial: func() (net.Conn, error) {
			conn, err := p.from.s.net.dial(ctx, p.from.name, p.to.name+":4420")
			if err != nil {
				return nil, err
			}
			return &nvmeConn{Conn: conn, session: s}, conn.SetDeadline(deadline)
		}})
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	s.Controller, p.session = c, s
	return c.IO.SetDeadline(time.Time{})
}

// nvmeConn waits for the answer to an I/O command as long as keep-alives are answered.
type nvmeConn struct {
	net.Conn
	session *nvmeSession
}

func (c *nvmeConn) Read(b []byte) (int, error) {
	for c.session.Controller != nil && c.session.IO.Conn == c {
		_ = c.SetReadDeadline(time.Now().Add(pingInterval)) // it cannot fail on a simulated connection
		if n, err := c.Conn.Read(b); !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
		if err := c.session.admin(nvme.KeepAlive()); err != nil {
			return 0, err
		}
	}
	return c.Conn.Read(b)
}

func (s *nvmeSession) admin(c *nvme.Command) error {
	return errors.Join(s.Admin.SetDeadline(time.Now().Add(keepAliveTimeout)), s.Admin.Do(c))
}

func (s *nvmeSession) Do(lun int, cdb, out []byte, room int) ([]byte, error) {
	if cdb[0] == 0xa3 {
		return s.reportGroups()
	}
	c := nvme.Read(uint32(lun), binary.BigEndian.Uint64(cdb[2:]), room)
	if out != nil {
		c = nvme.Write(uint32(lun), binary.BigEndian.Uint64(cdb[2:]), out)
	}
	err := s.IO.Do(c)
	if status, failed := errors.AsType[nvme.Status](err); status == nvme.PathError || status == nvme.Inaccessible {
		err = iscsi.ErrBusy
	} else if failed {
		err = fmt.Errorf("%w: %v", iscsi.ErrStatus, status)
	}
	return c.In, err
}

// reportGroups has the controller's state in the place of every port group.
func (s *nvmeSession) reportGroups() ([]byte, error) {
	const logANA, stateOffset, optimized = 0x0c, 32, 1
	log, state := nvme.Log(logANA, 64), scsi.Standby
	err := s.admin(nvme.KeepAlive())
	if err == nil {
		err = s.admin(log)
	}
	if log.In[stateOffset] == optimized {
		state = scsi.ActiveOptimized
	}
	return bytes.Repeat([]byte{byte(state)}, 64), err
}

func (s *nvmeSession) Close() error {
	s.Controller.Close()
	return nil
}

func TestNVMeHoldsThroughFailuresOfTheOwner(t *testing.T) {
	for _, seed := range seeds(t, 1) {
		playWithoutFindings(t, seed, withPaths(nqn.Prefix+"san", func(x *san) {
			defer x.work()()
			for _, i := range x.rand.Perm(len(ownerFaults)) {
				within(x.rand, time.Second, 2*time.Second) // or one pause would span two faults
				f, old := ownerFaults[i], x.owner()
				x.trace.logf("script", "fault of %s: %s", x.hosts[old].name, f.name)
				f.begin(x, x.hosts[old])
				if f.condition != "" && x.rand.IntN(4) > 0 {
					x.awaitTakeover(old, f.condition)
				} else {
					within(x.rand, time.Second, 5*time.Second) // it may end during the takeover
				}
				x.restore()
			}
		}))
	}
}
