package target

import (
	"errors"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"

	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/hosts"
)

// The port is opened in a namespace, so this process finds that its host lacks the address.
func TestThePortForForwardingIsGivenUpWithItsAddress(t *testing.T) {
	h := hosts.ForTest(t, 1).Host(0)
	var asked atomic.Bool
	own := func() (netip.Addr, error) {
		if asked.Swap(true) {
			return netip.ParseAddr("127.0.0.1")
		}
		return netip.ParseAddr(h.Address())
	}
	var l net.Listener
	hosts.Require(t, h.Do(func() (err error) {
		l, err = listenAtOwn(own, 0)
		return err
	}))
	defer l.Close()
	deadline, _ := eventually.Context(t).Deadline()
	hosts.Require(t, l.(ownListener).Listener.(*net.TCPListener).SetDeadline(deadline))
	if _, err := l.Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("the listener has stayed at the old address: %v", err)
	}
}
