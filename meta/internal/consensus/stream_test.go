package consensus

import (
	"bytes"
	"errors"
	"io"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm/fsmpb"
)

// largeEntry returns an entry of about the given size that changes nothing.
func largeEntry(t *testing.T, size int) []byte {
	t.Helper()
	data, err := proto.Marshal(&fsmpb.Command{Command: &fsmpb.Command_DeleteResource{
		DeleteResource: &fsmpb.DeleteResource{Name: string(bytes.Repeat([]byte("x"), size))}}})
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// apply commits such an entry.
func (c *nodes) apply(leader, size int) {
	c.t.Helper()
	if err := c.node[leader].raft.Apply(largeEntry(c.t, size), time.Second).Error(); err != nil {
		c.t.Fatal(err)
	}
}

func TestAFollowerCatchesUpOverASlowLink(t *testing.T) {
	for name, load := range map[string]struct{ entries, size int }{"many entries": {30, 60 << 10}, "one large entry": {1, 1800 << 10}} {
		synctest.Test(t, func(t *testing.T) {
			c := startNodes(t, 3)
			defer c.close()
			leader, _ := c.leader(-1)
			slow := (leader + 1) % 3
			c.ports[slow].rate.Store(100 << 10)
			for range load.entries {
				c.apply(leader, load.size)
			}
			want := c.node[leader].raft.LastIndex()
			time.Sleep(10 * time.Second)
			if got := c.node[slow].raft.LastIndex(); load.entries > 1 && got+uint64(load.entries) < want+5 {
				t.Errorf("%s: it has entry %d of %d after half the time", name, got, want)
			}
			time.Sleep(10 * time.Second)
			if got := c.node[slow].raft.LastIndex(); got != want {
				t.Errorf("%s: it has entry %d of %d", name, got, want)
			}
		})
	}
}

// sendSnapshot sends a snapshot between two transports, and returns the errors of both sides.
func sendSnapshot(rate, size int64, data io.Reader, receive func(io.Reader) error) (sent, received error) {
	c := &nodes{}
	c.ports = []*port{newPort(c, 0), newPort(c, 1)}
	c.ports[1].rate.Store(rate)
	from, to := newNetworkTransport(c.ports[0], hclog.NewNullLogger()), newNetworkTransport(c.ports[1], hclog.NewNullLogger())
	done := make(chan error)
	go func() {
		rpc := <-to.Consumer()
		err := receive(rpc.Reader)
		rpc.Respond(&raft.InstallSnapshotResponse{}, err)
		done <- err
	}()
	sent = from.InstallSnapshot("2", c.ports[1].address(), &raft.InstallSnapshotRequest{Size: size}, &raft.InstallSnapshotResponse{}, data)
	return sent, errors.Join(<-done, from.Close(), to.Close())
}

func discard(r io.Reader) error {
	_, err := io.Copy(io.Discard, r)
	return err
}

// pause is a reader that takes some time to end.
type pause time.Duration

func (p pause) Read([]byte) (int, error) {
	time.Sleep(time.Duration(p))
	return 0, io.EOF
}

func TestTheTimeoutsOfASnapshotFollowItsProgress(t *testing.T) {
	const size = 4 << 20
	state := func() io.Reader { return bytes.NewReader(make([]byte, size)) }
	synctest.Test(t, func(t *testing.T) {
		if sent, received := sendSnapshot(16<<10, size, state(), discard); sent != nil || received != nil {
			t.Errorf("over a slow link: %v, %v", sent, received)
		}
		if _, received := sendSnapshot(0, 2*size, io.MultiReader(state(), pause(2*stallTimeout), state()), discard); !errors.Is(received, os.ErrDeadlineExceeded) {
			t.Errorf("from a leader that stalls: %v", received)
		}
		late := func(r io.Reader) error { return discard(io.MultiReader(pause(2*stallTimeout), r)) }
		if sent, _ := sendSnapshot(0, size, state(), late); !errors.Is(sent, os.ErrDeadlineExceeded) {
			t.Errorf("to a follower that stalls: %v", sent)
		}
	})
}
