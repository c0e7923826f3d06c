package sim

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"pstorage/admin"
	"pstorage/backup/objects/objectstest"
	"pstorage/blockstore"
	"pstorage/blockstore/files"
	"pstorage/internal/retry"
)

// counter is a file in which one mount keeps a number.
type counter struct {
	m    *files.Client
	name string
	id   files.ID
}

// set opens and closes the file each time, so that its lease comes and goes.
func (c counter) set(ctx context.Context, n uint64, length int) error {
	f, err := c.m.Open(ctx, c.id)
	if err != nil {
		return err
	}
	data := binary.BigEndian.AppendUint64(nil, n)
	return errors.Join(f.WriteAt(ctx, append(data, make([]byte, length-len(data))...), 0), f.Sync(ctx), f.Close())
}

// countUp gives each counter the next number in turn. It repeats a write until it is acknowledged.
func countUp(ctx context.Context, counters []counter) {
	for n := uint64(1); ctx.Err() == nil; n++ {
		for _, c := range counters {
			for c.set(ctx, n, 8) != nil && retry.Sleep(ctx, time.Second) == nil {
			}
		}
		_ = retry.Sleep(ctx, 40*time.Millisecond)
	}
}

func (s *stage) restoredCount(m *files.Client, directory, name string) uint64 {
	ctx, data := context.Background(), make([]byte, 8)
	d, err := m.Lookup(ctx, files.Root, directory)
	s.need(err)
	info, err := m.Lookup(ctx, d.ID, name)
	s.need(err)
	f, err := m.OpenForReading(ctx, info.ID)
	s.need(err)
	_, err = f.ReadAt(ctx, data, 0)
	s.need(errors.Join(err, f.Close()))
	return binary.BigEndian.Uint64(data)
}

// unmodelledHost returns clients on a new host, whose files the models of the simulation ignore.
func (s *stage) unmodelledHost(number int) (_ *admin.Client, _ *files.Client, stop func()) {
	host := s.newClientHost(number)
	api, identity := (&backupSite{lineage: &lineage{stage: s}}).clientOn(host.name), blockstore.Identity{ID: [16]byte{byte(number)}, Incarnation: 1}
	conn, err := api.Conn()
	s.need(err)
	store, err := api.BlockClientAs(identity)
	s.need(err)
	names := files.NewClient(files.Config{Meta: conn.Client, Store: store, Identity: identity, Idle: 35 * time.Millisecond})
	return api, names, func() { s.need(errors.Join(names.Close(), store.Close(), api.Close())) }
}

// capturedOnTwoHosts backs up a directory that two hosts write, while the leader changes.
func capturedOnTwoHosts(s *stage, _, _ *mount, _ files.ID) {
	ctx := context.Background()
	time.Sleep(voting)
	api, a, stopA := s.unmodelledHost(60)
	defer stopA()
	_, b, stopB := s.unmodelledHost(61)
	defer stopB()
	r, err := admin.InitRepository(ctx, admin.RepositoryOptions{Store: objectstest.NewMemory(), Password: []byte("secret")})
	s.need(err)
	d, err := a.Create(ctx, files.Root, "vm", files.New{Kind: files.Folder, Mode: 0o755})
	s.need(err)
	counters := []counter{{m: a, name: "first"}, {m: b, name: "second"}, {m: a, name: "small"}}
	for i, length := range []int{volumeLength, volumeLength, smallLength} {
		info, err := a.Create(ctx, d.ID, counters[i].name, files.New{Mode: 0o600})
		counters[i].id = info.ID
		s.need(errors.Join(err, counters[i].set(ctx, 0, length)))
	}
	var work sync.WaitGroup
	writing, stop := context.WithCancel(ctx)
	defer work.Wait()
	defer stop()
	work.Go(func() { countUp(writing, counters) })
	var made []string
	for round := range 4 {
		if time.Sleep(130 * time.Millisecond); round == 2 {
			work.Go(func() { time.Sleep(time.Duration(s.options.Seed%8) * time.Millisecond); s.newLeader() })
		}
		results, err := api.CreateBackups(ctx, r, []string{"vm"}, admin.CreateBackupOptions{})
		s.need(err)
		made = append(made, results[len(results)-1].Backup.At())
	}
	stop()
	for i, name := range made {
		to := fmt.Sprint("copy", i)
		_, err := api.RestoreBackup(ctx, r, name, admin.RestoreOptions{To: to})
		s.need(err)
		first, second, small := s.restoredCount(b, to, "first"), s.restoredCount(b, to, "second"), s.restoredCount(b, to, "small")
		if first < second || second < small || first > small+1 || first == 0 {
			s.wrong("backup %d has a state that never existed: %d, %d, %d", i, first, second, small)
		}
	}
}

func TestADirectoryThatTwoHostsWriteIsCapturedThroughALeaderChange(t *testing.T) {
	for _, seed := range seeds(t, 1) {
		playWithoutFindings(t, seed, onMounts(smallLength, capturedOnTwoHosts))
	}
}
