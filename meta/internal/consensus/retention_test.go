package consensus

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// slowFollower takes an hour for a snapshot.
type slowFollower struct {
	raft.Transport
	installs bool
}

func (f slowFollower) InstallSnapshot(_ raft.ServerID, _ raft.ServerAddress, _ *raft.InstallSnapshotRequest,
	out *raft.InstallSnapshotResponse, _ io.Reader) error {
	time.Sleep(time.Hour)
	out.Success = f.installs
	return nil
}

func TestTheLogIsKeptWhileAFollowerCatchesUpFromASnapshot(t *testing.T) {
	for name, c := range map[string]struct {
		installs bool
		after    time.Duration
		to, last uint64
		kept     bool
	}{
		"during the transfer":     {true, time.Minute, 5, 9, true},
		"after the transfer":      {true, 2 * time.Hour, 5, 9, true},
		"much later":              {true, 3 * time.Hour, 5, 9, false},
		"after a failed transfer": {false, time.Hour + time.Second, 5, 9, false},
		"conflicting entries":     {true, time.Minute, 9, 9, false},
		"too many entries":        {true, time.Minute, maxRetained + 1, maxRetained + 9, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := newRaftTransport(slowFollower{installs: c.installs}, nil)
			log := retainedLog{raft.NewInmemStore(), &g.retention}
			if err := log.StoreLogs([]*raft.Log{{Index: 1}, {Index: c.last}}); err != nil {
				t.Fatal(err)
			}
			sent := make(chan error)
			go func() { sent <- g.InstallSnapshot("2", "", nil, new(raft.InstallSnapshotResponse), nil) }()
			time.Sleep(c.after)
			err := log.DeleteRange(1, c.to)
			if kept := log.GetLog(1, new(raft.Log)) == nil; err != nil || kept != c.kept {
				t.Errorf("%s: kept = %t, error %v", name, kept, err)
			}
			if err := <-sent; err != nil {
				t.Error(err)
			}
		})
	}
}
