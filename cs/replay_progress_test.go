package cs

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/store"
	"pstorage/cs/storeapi"
	"pstorage/meta/metapb"
)

func (m *fakeMDS) Starting(_ context.Context, in *metapb.StartingRequest) (*metapb.StartingReply, error) {
	if m.starting != nil {
		m.starting(in)
	}
	return &metapb.StartingReply{}, nil
}

// killedStore is the folder of a chunk server that was killed with a write in its journal.
func killedStore(t *testing.T) (dir string, m *disktest.Mem) {
	t.Helper()
	dir, m = testDir(t, 1027), disktest.NewMem(1)
	at := filepath.Join(dir, storeName)
	data := make([]byte, chunk.BlockSize)
	err := errors.Join(store.Create(m, at), store.AddJournal(m, at, "ssd", 1<<20))
	s, openErr := store.Open(m, at, store.Options{})
	if err = errors.Join(err, openErr); err == nil {
		err = errors.Join(s.Prepare([]store.Preparation{{ID: testChunk, Blocks: testBlocks, Layers: []uint32{2},
			Epoch: testEpoch, Version: 1, State: store.InSync}})...)
	}
	if err == nil {
		err = s.Write(testChunk, storeapi.Access{Epoch: testEpoch, Version: 1, Layer: 2}, 0, data, []uint32{chunk.BlockSum(testChunk, 0, data)}, true)
	}
	if err != nil {
		t.Fatal(err)
	}
	m.Restart(false)
	_ = s.Close()
	return dir, m
}

func TestAServerThatReplaysItsJournalSaysSo(t *testing.T) {
	dir, m := killedStore(t)
	mds := newFakeMDS(t)
	var all sync.WaitGroup
	all.Add(2)
	reported := sync.OnceFunc(all.Done)
	mds.starting = func(in *metapb.StartingRequest) {
		if in.Id != 1027 || in.Replay == nil {
			t.Errorf("told %v", in)
		}
		reported()
	}
	m.Fails(func(s disktest.Step) error {
		if s.Op == disktest.OpSync && strings.Contains(s.Name, "chunks") {
			all.Wait() // a slow disk
		}
		return nil
	})
	s, err := Start(context.Background(), Config{Dir: dir, Disk: m, Meta: mds.client, Replaying: func(done, total int64) { all.Done() }})
	if err != nil {
		t.Fatal(err)
	}
	m.Fails(nil)
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}

func TestAReplayEndsWhenTheServerIsStopped(t *testing.T) {
	dir, m := killedStore(t)
	ctx, stop := context.WithCancel(context.Background())
	stop()
	if _, err := Start(ctx, Config{Dir: dir, Disk: m, Meta: newFakeMDS(t).client}); !errors.Is(err, context.Canceled) {
		t.Errorf("started in spite of it: %v", err)
	}
}
