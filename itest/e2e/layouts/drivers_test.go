//go:build e2e

package layouts

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"pstorage/itest/harness/hosts"
	"pstorage/itest/harness/iscsi"
	"pstorage/itest/harness/nbd"
)

const (
	targetName  = "iqn.2014-04.com.pstorage:san"
	lun         = 1
	sectorBytes = 512

	dialTimeout  = time.Second
	loginTimeout = 5 * time.Second
	// pathTimeout is when an initiator with the manual's settings for multipath gives up a dead path.
	// An initiator with one path waits until the target's next host resets its connection.
	pathTimeout = 5 * time.Second
)

// initiator returns a function that logs in to the target, at each portal in turn.
func initiator(client *hosts.Host, number int, portals []string) func() (disk, error) {
	dialer, next := &net.Dialer{Timeout: dialTimeout, KeepAlive: -1}, 0
	if len(portals) > 1 {
		dialer.Control, dialer.KeepAliveConfig = limitSilence, net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second}
	}
	o := iscsi.Options{Initiator: fmt.Sprint("iqn.2014-04.com.example:client", number), Target: targetName, Dial: dialer.DialContext}
	return func() (disk, error) {
		ctx, cancel := context.WithTimeout(context.Background(), loginTimeout)
		defer cancel()
		next++
		s := session{multipath: len(portals) > 1}
		err := client.Do(func() (err error) {
			s.Session, err = iscsi.Login(ctx, net.JoinHostPort(portals[next%len(portals)], "3260"), o)
			return err
		})
		if err != nil {
			return nil, errors.Join(errRetry, err)
		}
		return s, s.SetDeadline(time.Time{})
	}
}

// limitSilence has a connection fail when its peer has not answered for pathTimeout.
func limitSilence(_, _ string, c syscall.RawConn) (err error) {
	failure := c.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(pathTimeout.Milliseconds()))
	})
	return errors.Join(err, failure)
}

type session struct {
	*iscsi.Session
	multipath bool
}

func (s session) Write(data []byte, offset int64) error {
	_, err := s.DoWhenReady(lun, iscsi.Write16(uint64(offset/sectorBytes), uint32(len(data)/sectorBytes)), data, 0)
	return s.classify(err)
}

func (s session) Read(data []byte, offset int64) error {
	got, err := s.DoWhenReady(lun, iscsi.Read16(uint64(offset/sectorBytes), uint32(len(data)/sectorBytes)), nil, len(data))
	copy(data, got)
	return s.classify(err)
}

// classify marks the failures after which an initiator tries again: a lost connection, BUSY, and
// with multipath the sense codes of a port that is on standby or in transition.
func (s session) classify(err error) error {
	if err == nil {
		return nil
	}
	standby := s.multipath && (strings.Contains(err.Error(), " 04 0b") || strings.Contains(err.Error(), " 04 0a"))
	if standby || errors.Is(err, iscsi.ErrBusy) || !errors.Is(err, iscsi.ErrStatus) {
		return errors.Join(errRetry, err)
	}
	return err
}

// localNBD returns a function that opens a volume at a host's own front end, as its hypervisor
// does.
func localNBD(h *hosts.Host, volume string) func() (disk, error) {
	return func() (disk, error) {
		var e export
		err := h.Do(func() (err error) {
			e.Client, err = nbd.Connect("nbd://127.0.0.1:10809/" + volume)
			return err
		})
		return e, err
	}
}

type export struct{ *nbd.Client }

func (e export) Write(data []byte, offset int64) error {
	if err := e.Client.Write(data, offset); err != nil {
		return err
	}
	return e.Flush()
}
