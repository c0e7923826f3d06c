package failover

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	"pstorage/internal/retry"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/iscsi"
)

const (
	blockBytes = 4096
	sectors    = blockBytes / 512
	// blocks are written in turn.
	blocks = 1024
	// loginTimeout is after what time an initiator gives up a login and tries again.
	loginTimeout = 500 * time.Millisecond
	// requestPause is the pause between two requests, which leaves the processors to what is measured.
	requestPause = 5 * time.Millisecond
	// loginPause is the pause between two logins.
	loginPause = 10 * time.Millisecond
	// resetTimeout is how long a request may wait on one connection. The initiator sends nothing
	// meanwhile, so the next host has to reset it.
	resetTimeout = 30 * time.Second
	// requestTimeout is when a request counts as failed, whatever the reason.
	requestTimeout = time.Minute
	// notable is the shortest wait that is kept.
	notable = 20 * time.Millisecond
	// steady is how many requests are made before everything counts as working.
	steady = 20

	userName = "iqn.2014-04.com.example:user"
	userKey  = 0xa1
)

// wait is a request that took long.
type wait struct{ began, ended time.Time }

// User writes blocks of the target and reads them again, one after the other, until Stop. It logs
// in again whenever the connection breaks, as initiators do.
type User struct {
	connect func(initiator string) (*iscsi.Session, error)
	session *iscsi.Session // used by one goroutine at a time
	stop    chan struct{}
	ended   chan struct{}

	mu    sync.Mutex
	done  int64
	waits []wait
	err   error
}

// StartUser starts a user that has reserved the disk for itself.
func (l *Lab) StartUser() (*User, error) { return StartUser(l.login) }

// StartUser starts a user of any target that has the disk LUN. connect logs in to it.
func StartUser(connect func(initiator string) (*iscsi.Session, error)) (*User, error) {
	u := &User{connect: connect, stop: make(chan struct{}), ended: make(chan struct{})}
	if err := u.reserve(); err != nil {
		return nil, err
	}
	go u.run()
	return u, nil
}

// reserve reserves the disk: others may read it, and not write.
func (u *User) reserve() (err error) {
	if u.session, err = openSession(u.connect, userName); err != nil {
		return err
	}
	for _, r := range []struct{ action, kind byte }{{iscsi.RegisterAndIgnore, 0}, {iscsi.ReserveDisk, iscsi.WriteExclusive}} {
		key, service := uint64(userKey), uint64(0)
		if r.action == iscsi.RegisterAndIgnore {
			key, service = 0, userKey
		}
		cdb, list := iscsi.Reserve(r.action, r.kind, key, service, false)
		if _, err := u.session.DoWhenReady(LUN, cdb, list, 0); err != nil {
			return fmt.Errorf("reserve the disk: %w", err)
		}
	}
	return nil
}

func (u *User) run() {
	defer close(u.ended)
	for n := int64(0); ; n++ {
		if !retry.Wait(u.stop, requestPause) {
			return
		}
		began := time.Now()
		err := u.request(n, began)
		u.note(wait{began, time.Now()}, err)
		if err != nil {
			return
		}
	}
}

func (u *User) note(w wait, err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.err = err; err == nil {
		u.done++
	}
	if w.ended.Sub(w.began) >= notable {
		u.waits = append(u.waits, w)
	}
}

// written returns the address and the data of the n-th write.
func written(n int64) (lba uint64, data []byte) {
	data = make([]byte, blockBytes)
	for i := 0; i < blockBytes; i += 8 {
		binary.BigEndian.PutUint64(data[i:], uint64(n))
	}
	return uint64(n%blocks) * sectors, data
}

// request writes a block and reads it, however often it has to log in for that.
func (u *User) request(n int64, began time.Time) error {
	lba, data := written(n)
	for {
		got, err := u.attempt(lba, data)
		switch {
		case err == nil && !bytes.Equal(got, data):
			return fmt.Errorf("block %d has other data than were written", lba)
		case err == nil:
			return nil
		case errors.Is(err, iscsi.ErrStatus) && !errors.Is(err, iscsi.ErrBusy):
			return err // an error that a guest would see
		case errors.Is(err, os.ErrDeadlineExceeded) && u.session != nil:
			return fmt.Errorf("the initiator does not learn that its connection is gone: %w", err)
		case time.Since(began) > requestTimeout:
			return fmt.Errorf("no answer for %v: %w", requestTimeout, err)
		}
		if !errors.Is(err, iscsi.ErrBusy) {
			u.leave()
		}
		time.Sleep(loginPause)
	}
}

func (u *User) leave() {
	if u.session != nil {
		_ = u.session.Close()
		u.session = nil
	}
}

func (u *User) attempt(lba uint64, data []byte) ([]byte, error) {
	if u.session == nil {
		if err := u.login(); err != nil {
			return nil, err
		}
	}
	if err := u.session.SetDeadline(time.Now().Add(resetTimeout)); err != nil {
		return nil, err
	}
	if _, err := u.session.Do(LUN, iscsi.Write16(lba, sectors), data, 0); err != nil {
		return nil, err
	}
	return u.session.Do(LUN, iscsi.Read16(lba, sectors), nil, blockBytes)
}

func (u *User) login() (err error) {
	u.session, err = u.connect(userName)
	return err
}

// openSession logs in again after a timeout, as initiators do. The commands of the session then get
// requestTimeout, because a session starts with the short deadline of its login.
func openSession(connect func(initiator string) (*iscsi.Session, error), initiator string) (s *iscsi.Session, err error) {
	err = eventually.Within(context.Background(), requestTimeout, loginPause, func(context.Context) (err error) {
		if s, err = connect(initiator); os.IsTimeout(err) || errors.Is(err, os.ErrDeadlineExceeded) {
			return err
		}
		return eventually.Abort(err)
	})
	if err != nil {
		return nil, err
	}
	return s, s.SetDeadline(time.Now().Add(requestTimeout))
}

// login opens a session with the target. It is nil if there is an error.
func (l *Lab) login(initiator string) (*iscsi.Session, error) {
	return l.Login(iscsi.Options{Initiator: initiator, Target: Target})
}

// Login opens a session at the moving address, from the initiators' network.
func (l *Lab) Login(o iscsi.Options) (*iscsi.Session, error) { return l.LoginAt(Address, o) }

// LoginAt is Login at another IP address.
func (l *Lab) LoginAt(ip string, o iscsi.Options) (s *iscsi.Session, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), loginTimeout)
	defer cancel()
	err = l.connect(func() (err error) {
		s, err = iscsi.Login(ctx, ip+":3260", o)
		return err
	})
	if err != nil {
		return nil, err
	}
	return s, nil
}

// DialAt connects to an address from the user's network.
func (l *Lab) DialAt(address string) (conn net.Conn, err error) {
	err = l.connect(func() (err error) {
		conn, err = net.DialTimeout("tcp", address, loginTimeout)
		return err
	})
	return conn, err
}

// Await waits until the user has made some more requests.
func (u *User) Await(ctx context.Context) error {
	begun, _ := u.progress()
	return eventually.Poll(ctx, lookPause, func() error {
		done, err := u.progress()
		if err != nil || done >= begun+steady {
			return eventually.Abort(err)
		}
		return fmt.Errorf("only %d of %d requests have completed", done-begun, steady)
	})
}

func (u *User) progress() (done int64, err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.done, u.err
}

// Longest returns how long the slowest request took that was made at this time, or in part. Those
// of less than 20 ms count as 0.
func (u *User) Longest(from, to time.Time) (longest time.Duration) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, w := range u.waits {
		if w.ended.After(from) && w.began.Before(to) {
			longest = max(longest, w.ended.Sub(w.began))
		}
	}
	return longest
}

// Stop stops the user, which then reads all blocks again. It returns how many requests there were.
func (u *User) Stop() (int64, error) {
	close(u.stop)
	<-u.ended
	defer u.leave()
	if u.err != nil {
		return u.done, u.err
	}
	for n := max(0, u.done-blocks); n < u.done; n++ {
		lba, want := written(n)
		got, err := u.session.Do(LUN, iscsi.Read16(lba, sectors), nil, blockBytes)
		if err == nil && !bytes.Equal(got, want) {
			err = errors.New("it has other data than were written")
		}
		if err != nil {
			return u.done, fmt.Errorf("block %d in the end: %w", lba, err)
		}
	}
	return u.done, nil
}
