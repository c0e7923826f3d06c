package hosts

import (
	"errors"
	"fmt"
	"net"
	"testing"
	"time"

	"pstorage/itest/harness/eventually"
)

// connects opens a connection to a host's address.
func connects(from, to *Host) error {
	var l net.Listener
	if err := to.Do(func() (err error) {
		l, err = net.Listen("tcp", net.JoinHostPort(to.Address(), "0"))
		return err
	}); err != nil {
		return err
	}
	defer l.Close()
	return from.Do(func() error {
		c, err := net.DialTimeout("tcp", l.Addr().String(), 200*time.Millisecond)
		if err != nil {
			return fmt.Errorf("from %s: %w", from.Address(), err)
		}
		return c.Close()
	})
}

func TestEachLayoutConnectsItsHostsUnlessACableIsOut(t *testing.T) {
	for _, layout := range Layouts {
		t.Run(layout.Name, func(t *testing.T) {
			t.Parallel()
			n, err := layout.New(3)
			Require(t, err)
			t.Cleanup(n.Close)
			a, b, c := n.Host(0), n.Host(1), n.Host(2)
			connected := func() error { return errors.Join(connects(a, b), connects(b, c), connects(c, a)) }
			eventually.Succeeds(t, time.Minute, connected)
			cable := a.Cables()[0]
			if layout.Name == Mesh.Name {
				cable = a.Cables()[1]
			}
			Require(t, cable.Pull())
			if connects(a, b) == nil {
				t.Error("a pulled cable still connects")
			}
			eventually.Succeeds(t, time.Minute, func() error { return connects(b, c) })
			Require(t, errors.Join(cable.Plug(), a.AddAddresses(), a.Halt()))
			if connects(a, b) == nil {
				t.Error("a halted host still connects")
			}
			_, err = a.AddClient()
			Require(t, errors.Join(err, a.Boot()))
			eventually.Succeeds(t, time.Minute, connected)
		})
	}
}
