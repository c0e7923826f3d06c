package consensus

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/raft/raftstore"
)

// hanging is a disk on which, once told to, no write ever ends, or every write fails.
type hanging struct {
	raftstore.Backend
	hangs atomic.Bool
	fails atomic.Bool
	freed chan struct{}
}

func newHanging() *hanging { return &hanging{freed: make(chan struct{})} }

func (h *hanging) wrap(b raftstore.Backend) raftstore.Backend {
	h.Backend = b
	return h
}

func (h *hanging) StoreLogs(logs []*raft.Log) error {
	if h.hangs.Load() {
		<-h.freed
	}
	if h.fails.Load() {
		return &os.PathError{Op: "fsync", Path: "raft.db", Err: syscall.EIO}
	}
	return h.Backend.StoreLogs(logs)
}

// nodes are Raft servers in one bubble of virtual time.
type nodes struct {
	t     *testing.T
	node  []*Node
	disks []*hanging
	ports []*port

	mu    sync.Mutex
	found []error
}

func (c *nodes) diskFailure(i int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.found[i]
}

func startNodes(t *testing.T, count int) *nodes {
	t.Helper()
	c := &nodes{t: t, found: make([]error, count)}
	configuration := raft.Configuration{}
	for i := range count {
		c.ports = append(c.ports, newPort(c, i))
		configuration.Servers = append(configuration.Servers, raft.Server{ID: raft.ServerID(fmt.Sprint(i + 1)), Address: c.ports[i].address()})
	}
	for i := range count {
		dir := filepath.Join(t.TempDir(), "mds")
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		h := newHanging()
		failed := func(n *Node, err error) {
			n.Transport.Shut()
			c.mu.Lock()
			defer c.mu.Unlock()
			c.found[i] = err
		}
		n, err := Start(Config{Dir: dir, ID: configuration.Servers[i].ID, Transport: newNetworkTransport(c.ports[i], hclog.NewNullLogger()),
			Log: hclog.NewNullLogger(), Disk: Disk{Wrap: h.wrap}, Prepare: func(*fsm.Machine) {}, Failed: failed})
		if err != nil {
			t.Fatal(err)
		}
		c.node, c.disks = append(c.node, n), append(c.disks, h)
	}
	if err := c.node[0].raft.BootstrapCluster(configuration).Error(); err != nil {
		t.Fatal(err)
	}
	return c
}

func (c *nodes) close() {
	for i, n := range c.node {
		c.disks[i].hangs.Store(false)
		close(c.disks[i].freed)
		if err := n.Close(); err != nil {
			c.t.Error(err)
		}
	}
	for _, p := range c.ports {
		p.hangUp()
	}
	time.Sleep(stallTimeout) // a node does not wait for its last requests, the bubble does
}

// leader waits until another node than the given one leads, and returns how long that took.
func (c *nodes) leader(except int) (index int, took time.Duration) {
	c.t.Helper()
	for began := time.Now(); time.Since(began) < time.Minute; time.Sleep(10 * time.Millisecond) {
		for i, n := range c.node {
			if i != except && n.raft.State() == raft.Leader {
				return i, time.Since(began)
			}
		}
	}
	c.t.Fatal("nobody leads")
	return 0, 0
}

func anEntry(t *testing.T) []byte {
	t.Helper()
	data, err := proto.Marshal(&fsmpb.Command{Command: &fsmpb.Command_SetConfig{SetConfig: &fsmpb.SetConfig{Set: map[string]string{"a": "b"}}}})
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// A leader whose disk hangs goes on sending heartbeats. Without the watch it would lead for ever
// and commit nothing.
func TestALeaderWhoseDiskHangsLosesLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startNodes(t, 3)
		defer c.close()
		old, _ := c.leader(-1)
		c.disks[old].hangs.Store(true)
		lost := c.node[old].raft.Apply(anEntry(t), time.Second)
		now, took := c.leader(old)
		if took < hangLimit || took > hangLimit+3*ElectionTimeout {
			t.Errorf("another leads after %v", took)
		}
		if !errors.Is(c.diskFailure(old), raftstore.ErrHangs) {
			t.Errorf("failure of the one that hangs: %v", c.diskFailure(old))
		}
		if err := c.node[now].raft.Apply(anEntry(t), time.Second).Error(); err != nil {
			t.Errorf("the new leader: %v", err)
		}
		time.Sleep(time.Minute)
		if again, _ := c.leader(-1); again == old && c.node[now].raft.State() != raft.Leader {
			t.Error("the one that hangs leads again")
		}
		_ = lost // answered when the disk is free, or never
	})
}

func TestALeaderWhoseDiskFailsLosesLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startNodes(t, 3)
		defer c.close()
		old, _ := c.leader(-1)
		c.disks[old].fails.Store(true)
		if err := c.node[old].raft.Apply(anEntry(t), time.Second).Error(); err == nil {
			t.Fatal("an entry was committed without a disk")
		}
		if _, took := c.leader(old); took > 3*ElectionTimeout {
			t.Errorf("another leads after %v", took)
		}
		if !errors.Is(c.diskFailure(old), syscall.EIO) {
			t.Errorf("failure of the one that fails: %v", c.diskFailure(old))
		}
	})
}

// A slow disk is no reason to give up leadership, or the heartbeats.
func TestALeaderWhoseDiskIsSlowGoesOnLeading(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startNodes(t, 3)
		defer c.close()
		old, _ := c.leader(-1)
		term := c.node[old].raft.CurrentTerm()
		c.disks[old].hangs.Store(true)
		f := c.node[old].raft.Apply(anEntry(t), time.Second)
		time.Sleep(hangLimit - time.Second)
		c.disks[old].hangs.Store(false)
		c.disks[old].freed <- struct{}{}
		if err := f.Error(); err != nil || c.node[old].raft.CurrentTerm() != term || c.diskFailure(old) != nil {
			t.Errorf("%v, term %d, before %d, failure %v", err, c.node[old].raft.CurrentTerm(), term, c.diskFailure(old))
		}
	})
}

// A killed leader is replaced within two heartbeat timeouts and an exchange of votes.
func TestAnotherLeadsSoonAfterTheLeaderIsGone(t *testing.T) {
	for range 20 {
		synctest.Test(t, func(t *testing.T) {
			c := startNodes(t, 3)
			defer c.close()
			old, _ := c.leader(-1)
			c.node[old].Transport.Shut()
			if _, took := c.leader(old); took > 2*heartbeatTimeout+2*ElectionTimeout {
				t.Errorf("another leads after %v", took)
			}
		})
	}
}

// The entry that is applied after the resignation gives the old leader the longest log.
func TestALeaderThatResignsIsNotElectedAgain(t *testing.T) {
	for range 5 {
		synctest.Test(t, func(t *testing.T) {
			c := startNodes(t, 3)
			defer c.close()
			old, _ := c.leader(-1)
			c.node[old].Resign()
			c.node[old].raft.Apply(anEntry(t), time.Second)
			if _, took := c.leader(old); took >= resignPause {
				t.Errorf("another leads after %v", took)
			}
		})
	}
}

func TestALeaderThatResignsLeadsAgainIfNoOtherCan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startNodes(t, 2)
		defer c.close()
		old, _ := c.leader(-1)
		c.node[old].Resign()
		c.node[old].raft.Apply(anEntry(t), time.Second)
		time.Sleep(resignPause - time.Second)
		if c.node[old].Leads() {
			t.Fatal("it leads during its pause")
		}
		now, _ := c.leader(-1)
		if err := c.node[now].raft.Apply(anEntry(t), time.Second).Error(); err != nil {
			t.Error(err)
		}
	})
}
