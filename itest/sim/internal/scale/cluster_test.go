// Package scale simulates a large cluster: the real leader and state machine, with chunk servers
// that store no data. It asserts the leader's work as counts.
package scale

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

const (
	disksPerHost = 4
	snapshots    = 30
	replicas     = 3
	// pullTime is how long the copy of one replica takes.
	pullTime = time.Second
	// moveStreams is how many replicas a disk receives at a time from rebalancing.
	moveStreams = 16
	// volumesPerBatch are filled in one transaction, which saves most of the time of the setup.
	volumesPerBatch = 20
)

type size struct{ servers, volumes, chunks, inventoryPage int }

type cluster struct {
	*metatest.Cluster
	servers        []*metatest.Server
	size           size
	entries, pulls atomic.Int64
	inventory      gauge
	attempts       int // the most rebuilds and moves that were seen under way
}

// newCluster returns a healthy cluster whose replicas are spread evenly.
func newCluster(t *testing.T, s size) *cluster {
	c := &cluster{Cluster: metatest.New(t), size: s}
	t.Cleanup(c.Close)
	c.PageSize, c.SkipCheck = s.inventoryPage, *full
	c.Intercept = func(s metatest.Stream) metatest.Stream { return &meteredStream{Stream: s, total: &c.inventory} }
	c.Before = func(*fsmpb.Command) { c.entries.Add(1) }
	c.Config("mds.wd.offline_tout", "20s")
	c.Config("mds.wd.verify_chunks", "0")
	c.Config("mds.wd.rebalance", "0")
	c.Config("mds.wd.recovery_streams", fmt.Sprint(4*moveStreams))
	c.Lead()
	for i := range s.servers {
		c.addDisk(i / disksPerHost).Stop()
	}
	d := &dealer{random: rand.New(rand.NewPCG(1, 1)), hosts: s.servers / disksPerHost}
	c.Depose()
	for first := 0; first < s.volumes; first += volumesPerBatch {
		var all []*fsmpb.Command
		for i := range volumesPerBatch {
			all = append(all, c.addVolume(first+i, s.chunks/s.volumes, d)...)
		}
		c.DoMany(len(all), func(i int) *fsmpb.Command { return all[i] })
	}
	c.Lead()
	for _, server := range c.servers {
		server.Start()
	}
	c.await(time.Minute, "the cluster is healthy", c.healthy)
	c.await(2*time.Minute, "the first search has ended", func() bool { time.Sleep(4 * time.Second); return c.searched() >= s.chunks })
	return c
}

func (c *cluster) addDisk(host int) *metatest.Server {
	s := c.Add(fmt.Sprint("host", host))
	s.Hook(func(cmd *metapb.Command) error {
		if cmd.GetPull() != nil {
			c.pulls.Add(1)
			time.Sleep(pullTime)
		}
		return nil
	})
	c.servers = append(c.servers, s)
	return s
}

// dealer places replicas at random, but gives each host one in every round.
type dealer struct {
	random       *rand.Rand
	hosts, round int
	left         []int
}

// next returns the indices of the servers for a chunk.
func (d *dealer) next() (servers [replicas]int) {
	if len(d.left) < replicas {
		d.left, d.round = d.random.Perm(d.hosts), d.round+1
	}
	for i := range servers {
		servers[i] = d.left[i]*disksPerHost + d.round%disksPerHost
	}
	d.left = d.left[replicas:]
	return servers
}

// addVolume creates a volume, and returns the commands that give it chunks and snapshots.
func (c *cluster) addVolume(number, chunks int, d *dealer) []*fsmpb.Command {
	client := bytes.Repeat([]byte{1}, fsm.ClientIDSize)
	file := c.Do(&fsmpb.Command{Command: &fsmpb.Command_Create{Create: &fsmpb.CreateNode{Path: fmt.Sprint("/v", number), Size: 1 << 40,
		Attributes: &fsmpb.Attributes{Norm: replicas, Min: replicas - 1}}}}).(*fsm.File).ID
	allocate := &fsmpb.Allocate{File: file, Epoch: 1, Client: client}
	for _, k := range metatest.Keys(file, chunks) {
		chunk := &fsmpb.NewChunk{Index: k.Index}
		for _, i := range d.next() {
			s := c.servers[i]
			s.Put(k, metatest.Replica{Version: 1, State: sessions.StateInSync, Epoch: 1, Layer: 1})
			chunk.Servers = append(chunk.Servers, s.ID)
		}
		allocate.Chunks = append(allocate.Chunks, chunk)
	}
	all := []*fsmpb.Command{
		{Command: &fsmpb.Command_Grant{Grant: &fsmpb.Grant{File: file, Holder: &fsmpb.Holder{Id: client}}}},
		{Command: &fsmpb.Command_Reconciled{Reconciled: &fsmpb.Reconciled{File: file, Epoch: 1, Client: client}}},
		{Command: &fsmpb.Command_Allocate{Allocate: allocate}},
	}
	for i := range uint32(snapshots) {
		take := &fsmpb.TakeSnapshot{File: file, Epoch: 1, Client: client, Snapshot: &fsmpb.Snapshot{Id: fmt.Appendf(nil, "%08d%08d", number, i), Layer: i + 1}}
		all = append(all, &fsmpb.Command{Command: &fsmpb.Command_TakeSnapshots{TakeSnapshots: &fsmpb.TakeSnapshots{Files: []*fsmpb.TakeSnapshot{take}}}})
	}
	return append(all, &fsmpb.Command{Command: &fsmpb.Command_Close{Close: &fsmpb.CloseFile{File: file, Epoch: 1, Client: client, Clean: true}}})
}

// healthy reports whether all chunks have all replicas. No step makes a chunk unavailable, so the
// status must never say so.
func (c *cluster) healthy() bool {
	s, err := c.Leader().Status(c.T.Context(), &metapb.StatusRequest{})
	if err != nil {
		c.T.Fatal(err)
	}
	if s.Health == metapb.Condition_FAILURE {
		c.T.Fatalf("the status reports a failure: %v", s.Conditions[0])
	}
	c.attempts = max(c.attempts, int(s.Recovery.Rebuilding+s.Recovery.Moving))
	if _, err := c.Leader().Lookup(c.T.Context(), &metapb.LookupRequest{Path: "/v1"}); err != nil {
		c.T.Fatal(err)
	}
	return s.Healthy == s.Chunks && s.Health != metapb.Condition_UNKNOWN
}

// await polls once a second, which keeps the cost of the status low.
func (c *cluster) await(limit time.Duration, what string, reached func() bool) {
	c.T.Helper()
	c.Within(limit, what, func() bool { time.Sleep(time.Second); return reached() })
}
