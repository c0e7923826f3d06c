package meta

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/metadata"

	"pstorage/itest/harness/effort"
	"pstorage/meta/internal/consensus"
	"pstorage/meta/metapb"
	"pstorage/meta/raft/position"
	"pstorage/meta/raft/raftstore"
)

// witness stands for a chunk server that looks for a leader: it tells each metadata server what it
// has seen committed.
type witness struct {
	t     *testing.T
	claim position.Claim
}

// newWitness registers a chunk server, and waits until all running metadata servers know its name.
func newWitness(t *testing.T, c *servers) *witness {
	t.Helper()
	r, err := c.client().CreateServer(within(t), &metapb.CreateServerRequest{Host: "host"})
	if err != nil {
		t.Fatal(err)
	}
	w := &witness{t, position.Claim{Cluster: c.up()[0].prover.Claim().Cluster, Who: consensus.ChunkServerName(r.Id)}}
	await(t, "all know the chunk server", func() bool {
		for _, s := range c.up() {
			if len(consensus.ReadChunkServers(s.config.Dir)) != 1 {
				return false
			}
		}
		return true
	})
	return w
}

// record makes the witness know what a stopped server has seen committed.
func (w *witness) record(dir string) {
	w.t.Helper()
	r, err := position.Open(filepath.Join(dir, consensus.SeenFile))
	if err != nil {
		w.t.Fatal(err)
	}
	w.claim.Position = r.Get()
	if err := r.Close(); err != nil {
		w.t.Error(err)
	}
}

// says sends that to all running servers. Like a chunk server, it repeats the call until it has
// arrived.
func (w *witness) says(c *servers) {
	w.t.Helper()
	m := c.client()
	ctx := metadata.AppendToOutgoingContext(within(w.t), position.Header, w.claim.Encode())
	for _, s := range c.up() {
		await(w.t, "the server has the chunk server's claim", func() bool {
			if stream, err := metapb.NewChunkServersClient(m.At(s.ClientAddr())).Attach(ctx); err == nil {
				_ = stream.CloseSend()
				_, _ = stream.Recv()
			}
			known, err := s.members()
			return err == nil && slices.Contains(known.Seen, w.claim.Encode())
		})
	}
}

// copyFolder copies a metadata server's folder, as a backup does.
func copyFolder(t *testing.T, from string) (to string) {
	t.Helper()
	to = filepath.Join(t.TempDir(), "copy")
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
	return to
}

// forgetful makes a cluster of three servers. The third was restored from a copy that is older than
// a change; the second was down when the change was made; and the first, which has it, is down now.
func forgetful(t *testing.T) (*servers, *witness) {
	c := found(t, 3)
	w := newWitness(t, c)
	c.forget()
	return c, w
}

func (c *servers) forget() {
	t := c.t
	t.Helper()
	c.stop(2)
	backup := copyFolder(t, c.dirs[2])
	c.start(2)
	c.has(2, "/")
	c.stop(1)
	c.create("/precious")
	c.has(0, "/precious")
	c.has(2, "/precious")
	c.awaitCommitted(0)
	c.awaitCommitted(2)
	c.stop(2)
	c.stop(0)
	c.dirs[2] = backup
}

// awaitCommitted waits until a server has recorded every committed entry.
func (c *servers) awaitCommitted(i int) {
	c.t.Helper()
	await(c.t, "what is committed is noted", func() bool {
		p, err := c.running[i].node.History.Committed()
		return err == nil && c.running[i].prover.Claim().Position == p
	})
}

// awaitRefusal waits until a server refuses requests because it has forgotten changes. It asks each
// server itself, since a client reports only the answer that came last before its timeout.
func (c *servers) awaitRefusal() {
	c.t.Helper()
	m, ctx := c.client(), within(c.t)
	await(c.t, "they say why", func() bool {
		return slices.ContainsFunc(c.addresses(), func(address string) bool {
			_, err := metapb.NewMetaClient(m.At(address)).List(ctx, &metapb.ListRequest{Path: "/"})
			return err != nil && strings.Contains(err.Error(), "as if its directory had been restored from a backup")
		})
	})
}

func TestAMajorityThatHasForgottenWaitsForWhoeverKnowsMore(t *testing.T) {
	effort.Slow(t)
	c, w := forgetful(t)
	w.record(c.dirs[0])
	c.start(1)
	c.start(2)
	w.says(c)
	c.awaitRefusal()
	time.Sleep(3 * consensus.ElectionTimeout) // an election would have been over by then
	for _, s := range c.up() {
		if s.node.Leads() {
			t.Fatal("one of them leads")
		}
	}
	c.start(0)
	for i := range 3 {
		c.has(i, "/precious")
	}
	c.create("/next")
}

// No chunk server has reported the change, so the two servers that miss it have elected a leader.
// When the third one starts, it ends their leadership, and keeps what it has.
func TestWhoKnowsMoreKeepsIt(t *testing.T) {
	effort.Slow(t)
	c := found(t, 3)
	c.forget()
	c.start(1)
	c.start(2)
	c.create("/other")
	c.start(0)
	await(t, "nobody leads", func() bool { return !c.running[1].Leading() && !c.running[2].Leading() && !c.running[0].Leading() })
	c.awaitRefusal()
	c.keptPrecious(0)
}

// keptPrecious stops a server, and checks that its folder still has the change that the others
// miss.
func (c *servers) keptPrecious(i int) {
	c.t.Helper()
	s := c.running[i]
	c.running[i] = nil
	if err := s.Close(); err != nil && !errors.Is(err, raftstore.ErrCommitted) {
		c.t.Error(err)
	}
	d, err := Dump(c.dirs[i], true)
	if err != nil {
		c.t.Fatal(err)
	}
	if !slices.ContainsFunc(d.Files, func(f StateFile) bool { return f.Path == "/precious" }) {
		c.t.Errorf("it lacks the change, and has %d files", len(d.Files))
	}
}

// compact makes a server keep only a snapshot and its last entry.
func (c *servers) compact(i int) {
	c.t.Helper()
	if err := c.running[i].node.Compact(); err != nil {
		c.t.Fatal(err)
	}
}

// The two servers that miss a change have gone further than the third, and can only send it a
// snapshot. That must not replace what the third has.
func TestNoSnapshotReplacesWhatAMemberKnowsBetter(t *testing.T) {
	effort.Slow(t)
	c := found(t, 3)
	c.forget()
	c.start(1)
	c.start(2)
	for i := range 20 {
		c.create(fmt.Sprint("/other", i))
	}
	c.has(1, "/other19")
	c.has(2, "/other19")
	for i := 1; i < 3; i++ {
		c.compact(i)
	}
	c.start(0)
	c.awaitRefusal()
	c.keptPrecious(0)
}
