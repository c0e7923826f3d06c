package nvme

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	host "pstorage/itest/harness/nvme"
)

func (l *lab) connectWanting(name string, queues int) *host.Controller {
	l.t.Helper()
	c, err := l.try(host.Options{Host: name, Queues: queues})
	must(l.t, err)
	return c
}

func expectQueues(t *testing.T, c *host.Controller, want int) {
	t.Helper()
	if c.Queues != want {
		t.Fatalf("%d queues are granted, want %d", c.Queues, want)
	}
}

func TestLateHostsGetFewerQueuesInsteadOfNone(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		var all []*host.Controller
		connections := 0
		for i := range 300 {
			c := l.connectWanting(fmt.Sprint(hostA, i), 128)
			all, connections = append(all, c), connections+1+c.Queues
		}
		if connections > defaultConnections*2/3 {
			t.Fatalf("%d controllers may use %d connections", len(all), connections)
		}
		first, last := all[0], all[len(all)-1]
		expectQueues(t, first, maxQueues)
		_, err := last.AddQueue(uint16(last.Queues + 1))
		expect(t, err, host.InvalidParameter)
		must(t, last.IO.Do(host.Write(1, 0, filled(1, 512))))

		for _, c := range all {
			c.Close()
		}
		synctest.Wait()
		expectQueues(t, l.connectWanting(hostB, 128), maxQueues)
	})
}

func TestSmallHostsLeaveTheirShareToOthers(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		for i := range 20 {
			expectQueues(t, l.connectWanting(fmt.Sprint(hostA, i), 2), 2)
		}
		expectQueues(t, l.connectWanting(hostB, 128), maxQueues)
	})
}

func TestAHostThatCouldNotUseItsQueuesGetsFewer(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		c := l.connectWanting(hostA, 8)
		_, err := c.AddQueue(2)
		must(t, err)
		c.Close()
		time.Sleep(10 * time.Second)
		expectQueues(t, l.connectWanting(hostA, 8), 2)
		expectQueues(t, l.connectWanting(hostB, 8), 8)
		time.Sleep(shortfallLifetime)
		expectQueues(t, l.connectWanting(hostA, 8), 8)
	})
}

func TestGrantedQueuesDoNotDisplaceEachOthersLogins(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.config.Logins = 2
		l.start()
		c := l.connectWanting(hostA, 8)
		var opened []*host.Queue
		for range c.Queues - 1 {
			conn, err := l.dial()
			must(t, err)
			defer conn.Close()
			q, err := host.NewQueue(conn, false)
			must(t, err)
			opened = append(opened, q)
		}
		expect(t, opened[0].Do(host.KeepAlive()), host.Status(sequenceError&^doNotRetry)) // it is still open
	})
}
