package store

import (
	"errors"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
	"pstorage/itest/harness/effort"
)

// givingUp repairs the only replica that is left.
func givingUp() *Mending { return &Mending{Member: nobody, Lose: true, Version: 1} }

func wantLost(t *testing.T, err error, block uint32) {
	t.Helper()
	var lost storeapi.ErrLost
	if !errors.As(err, &lost) || lost.Block != block {
		t.Fatalf("error %v, want block %d to be lost", err, block)
	}
}

func codeOf(t *testing.T, s *Store, block uint32) uint32 {
	t.Helper()
	var code [1]uint32
	must(t, s.Table(idA, access, block*bs, bs, code[:], false))
	return code[0]
}

// withLost is a store with a chunk of which block 3 is lost.
func withLost(t *testing.T) (*Store, *disktest.Mem) {
	s, m, _ := reportingStore(t, idA)
	must(t, write(s, idA, access, 0, pattern(1, 16*bs)))
	must(t, s.Flush(7, 1))
	flip(t, m, s.layerName(idA, 1), dataAt(3))
	v, err := s.Verify(idA, atOnce, givingUp())
	must(t, err)
	if v.Bad != 1 || v.Lost != 1 || v.Mended != 1 {
		t.Fatalf("%+v", v)
	}
	return s, m
}

func TestOnlyTheBadBlockIsLost(t *testing.T) {
	s, m := withLost(t)
	for range 2 {
		for block := range uint32(16) {
			if lost := codeOf(t, s, block) == chunk.Lost; lost != (block == 3) {
				t.Errorf("block %d lost: %t", block, lost)
			}
		}
		wantBytes(t, s, idA, access, 4*bs, pattern(1, 16*bs)[4*bs:])
		if v := verified(t, s, idA); v.Bad != 0 || v.Blocks != 15 || inventory(s)[idA].Damaged {
			t.Errorf("%+v, %+v", v, inventory(s)[idA])
		}
		must(t, s.MarkClean(7, 1, []storeapi.ChunkVersion{{Index: 0, Version: 1}}))
		must(t, s.Close())
		m.Restart(true)
		s = opened(t, m, "cs", Options{})
	}
	must(t, s.Close())
	sum, err := Check(m, "cs", func(Problem) {})
	if err != nil || sum.Lost != 1 || sum.Damaged != 0 {
		t.Errorf("%+v, %v", sum, err)
	}
}

// The sync that makes a lost block durable may be the one that reports an earlier failed write. The
// next flush must still fail.
func TestGivingABlockUpHidesNoFailedSync(t *testing.T) {
	s, m, _ := reportingStore(t, idA)
	must(t, write(s, idA, access, 0, pattern(1, 16*bs)))
	must(t, s.Flush(7, 1))
	flip(t, m, s.layerName(idA, 1), dataAt(3))
	how := givingUp()
	how.Member = func(uint32, uint32) Answer {
		must(t, write(s, idA, access, 8*bs, pattern(2, bs)))
		failing(m, disktest.OpSync, "00000000.", disk.ErrIO)
		return Answer{}
	}
	_, _ = s.Verify(idA, atOnce, how)
	m.Fails(nil)
	wantErr(t, s.Flush(7, 1), storeapi.ErrIO)
}

// A lost block can be written or zeroed only as a whole, since the rest of it is unknown.
func TestLostBlockIsGoodAgainWhenAllOfItIsWritten(t *testing.T) {
	for name, end := range map[string]func(s *Store) error{
		"written": func(s *Store) error { return write(s, idA, access, 3*bs, pattern(4, bs)) },
		"zeroed":  func(s *Store) error { return s.Zero(idA, access, 3*bs, bs, false) },
	} {
		t.Run(name, func(t *testing.T) {
			s, _ := withLost(t)
			wantLost(t, write(s, idA, access, 3*bs+512, pattern(2, 512)), 3)
			wantLost(t, write(s, idA, access, 2*bs, pattern(2, bs+512)), 3)
			wantLost(t, s.Zero(idA, access, 3*bs, 512, false), 3)
			wantLost(t, s.Zero(idA, access, 2*bs+512, bs, false), 3)
			if codeOf(t, s, 3) != chunk.Lost {
				t.Errorf("the code is %d", codeOf(t, s, 3))
			}
			must(t, end(s))
			must(t, write(s, idA, access, 3*bs+512, pattern(5, 512)))
			if data, err := readAll(s, idA, access, 3*bs, bs); err != nil || string(data[512:1024]) != string(pattern(5, 512)) {
				t.Errorf("after that, reading fails: %v", err)
			}
			must(t, s.Close())
		})
	}
}

// A block is not given up if it was written or discarded meanwhile, if a former member has it, or
// if a replica that may have it does not answer.
func TestNoBlockIsLostThatNeedNotBe(t *testing.T) {
	for _, c := range []struct {
		name           string
		how            func(s *Store, good []byte) *Mending
		repaired, lost uint64
	}{
		{"nothing is to be given up", func(*Store, []byte) *Mending { return &Mending{Member: nobody} }, 0, 0},
		{"not all have answered", func(*Store, []byte) *Mending {
			return &Mending{Member: nobody, Lose: true, Version: 1, Former: []Other{always(Answer{Kind: Silent})}}
		}, 0, 0},
		{"a former replica has it", func(_ *Store, good []byte) *Mending {
			return &Mending{Member: nobody, Lose: true, Version: 1, Former: formerMembers(good)}
		}, 1, 0},
		{"a former replica has other data", func(*Store, []byte) *Mending {
			return &Mending{Member: nobody, Version: 1, Former: formerMembers(pattern(9, bs))}
		}, 0, 0},
		{"it is written meanwhile", func(s *Store, good []byte) *Mending {
			return &Mending{Lose: true, Version: 1, Member: func(_, block uint32) Answer { _ = write(s, idA, access, block*bs, good); return Answer{} }}
		}, 1, 0},
		{"it is discarded meanwhile", func(s *Store, _ []byte) *Mending {
			return &Mending{Lose: true, Version: 1, Member: func(_, block uint32) Answer { _ = s.Zero(idA, access, block*bs, bs, false); return Answer{} }}
		}, 1, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			s, m, _ := reportingStore(t, idA)
			data := pattern(1, 16*bs)
			must(t, write(s, idA, access, 0, data))
			flip(t, m, s.layerName(idA, 1), dataAt(3))
			v, err := s.Verify(idA, atOnce, c.how(s, data[3*bs:4*bs]))
			must(t, err)
			if v.Bad != 1 || v.Mended != c.repaired || v.Lost != c.lost || codeOf(t, s, 3) == chunk.Lost {
				t.Errorf("%+v, code %x", v, codeOf(t, s, 3))
			}
			must(t, s.Close())
		})
	}
}

func TestNothingIsLostAtAnotherVersion(t *testing.T) {
	s, m, _ := reportingStore(t, idA)
	must(t, write(s, idA, access, 0, pattern(1, 16*bs)))
	flip(t, m, s.layerName(idA, 1), dataAt(3))
	must(t, s.BumpVersions(7, 1, []storeapi.ChunkVersion{{Index: 0, Version: 2}}))
	_, err := s.Verify(idA, atOnce, givingUp())
	wantErr(t, err, errChanged)
	var code [1]uint32
	must(t, s.Table(idA, storeapi.Access{Epoch: 1, Version: 2, Layer: 1}, 3*bs, bs, code[:], false))
	if code[0] == chunk.Lost {
		t.Error("it is lost")
	}
	must(t, s.Close())
}

// A former member answers in any state, but only such requests.
func TestFormerReplicasAnswerMenders(t *testing.T) {
	s, _, _ := reportingStore(t, idA)
	must(t, write(s, idA, access, 0, pattern(1, bs)))
	must(t, s.Demote([]chunk.ID{idA}))
	code := make([]uint32, 1)
	ask := storeapi.Access{Version: 77, Layer: 1, Peer: true, Former: true}
	data, err := s.ReadLayer(idA, ask, 0, bs, code, nil)
	must(t, err)
	if !chunk.Verify(idA, 0, code[0], data) {
		t.Error("it does not answer with what it has")
	}
	_, err = s.ReadLayer(idA, storeapi.Access{Version: 1, Layer: 1, Peer: true, Unverified: true}, 0, bs, code, nil)
	wantErr(t, err, storeapi.ErrStaleReplica)
	ask.Peer, ask.Epoch = false, 1
	_, err = s.ReadLayer(idA, ask, 0, bs, code, nil)
	wantErr(t, err, storeapi.ErrStaleReplica)
	must(t, s.Close())
}

// A rebuild copies lost blocks as lost. Partial writes to them were refused by the source, and are
// dropped.
func TestLostBlocksArePulledAsLost(t *testing.T) {
	s, _, _ := reportingStore(t, idB)
	must(t, errors.Join(s.Prepare([]Preparation{rebuilt(idA, 2, 1)})...))
	at := storeapi.Access{Epoch: 1, Version: 2, Layer: 1}
	must(t, write(s, idA, at, 512, pattern(3, 512)))       // the rest of the block is not here yet: kept in memory
	must(t, write(s, idA, at, 2*bs, pattern(4, bs)))       // whole
	must(t, write(s, idA, at, 3*bs+512, pattern(5, 1024))) // and one whose base the pull finds equal
	codes := []uint32{chunk.Lost, chunk.Lost, chunk.Lost, chunk.Lost}
	_, err := s.Pull(idA, 2, 1, 0, 0, codes, nil)
	must(t, err)
	must(t, s.SyncReplica(idA, 2))
	must(t, s.Promote(idA, 2))
	got := make([]uint32, 4)
	must(t, s.Table(idA, at, 0, 4*bs, got, false))
	if got[0] != chunk.Lost || got[1] != chunk.Lost || !chunk.HasData(got[2]) || got[3] != chunk.Lost {
		t.Errorf("codes %x", got)
	}
	wantLost(t, write(s, idA, at, 512, pattern(3, 512)), 0)
	must(t, s.WriteAtomic(idA, at, 2*bs, []uint32{chunk.Lost}, nil))
	wantLost(t, write(s, idA, at, 2*bs, pattern(3, 512)), 2)
	must(t, s.Close())
}

func synced(t *testing.T, m *disktest.Mem, name string) {
	t.Helper()
	f, err := m.Open(name)
	must(t, err)
	must(t, errors.Join(f.Sync(), f.Close()))
}

// After a crash in any step, the block is as bad as it was, or lost, and nothing else has changed.
func TestGivingUpCutOffAtAnyStepMakesNothingWorse(t *testing.T) {
	for _, power := range []bool{false, true} {
		for step, done := 1, false; !done; step++ {
			s, m, _ := reportingStore(t, idA)
			must(t, write(s, idA, access, 0, pattern(1, 16*bs)))
			must(t, s.MarkClean(7, 1, []storeapi.ChunkVersion{{Index: 0, Version: 1}}))
			flip(t, m, s.layerName(idA, 1), dataAt(3))
			synced(t, m, s.layerName(idA, 1))
			m.Dies(step)
			_, err := s.Verify(idA, atOnce, givingUp())
			done = err == nil
			_ = s.Close()
			m.Restart(power)
			again := opened(t, m, "cs", Options{})
			v, err := again.Verify(idA, atOnce, givingUp())
			must(t, err)
			if v.Bad > 1 || v.Mended != v.Bad || done && v.Bad > 0 {
				t.Fatalf("power %t, cut off in step %d: %+v", power, step, v)
			}
			if codeOf(t, again, 3) != chunk.Lost {
				t.Fatalf("power %t, cut off in step %d: code %x", power, step, codeOf(t, again, 3))
			}
			wantBytes(t, again, idA, access, 4*bs, pattern(1, 16*bs)[4*bs:])
			must(t, again.Close())
		}
	}
}

// The plain code for lost blocks is damage of the table, and the block is bad.
func TestDamageOfTheTableIsNotTakenForALoss(t *testing.T) {
	s, m, _ := reportingStore(t, idA)
	must(t, write(s, idA, access, 0, pattern(1, 16*bs)))
	must(t, s.MarkClean(7, 1, []storeapi.ChunkVersion{{Index: 0, Version: 1}}))
	must(t, s.Close())
	f, err := m.Open("cs/" + layerName(idA, 1))
	must(t, err)
	_, err = f.WriteAt([]byte{2, 0, 0, 0}, chunk.CodeOffset(3))
	must(t, errors.Join(err, f.Sync(), f.Close()))
	s = opened(t, m, "cs", Options{})
	if code := codeOf(t, s, 3); !chunk.HasData(code) {
		t.Errorf("the code is %d", code)
	}
	_, err = readAll(s, idA, access, 3*bs, bs)
	wantErr(t, err, storeapi.ErrCorrupt{Block: 3}) // these data are not those of the sum
	v, err := s.Verify(idA, atOnce, givingUp())
	must(t, err)
	if v.Lost != 1 || v.Bad != 1 {
		t.Errorf("%+v", v)
	}
	must(t, s.Close())
}

// Records of a block from before it was lost must not restore it.
func TestAReplayKeepsWhatIsLost(t *testing.T) {
	s, m := journaledStore(t, 4<<20, Options{}, idA)
	must(t, write(s, idA, access, 0, pattern(1, 16*bs)))
	must(t, s.Flush(7, 1))
	flip(t, m, s.layerName(idA, 1), dataAt(3))
	v, err := s.Verify(idA, atOnce, givingUp())
	must(t, err)
	if v.Lost != 1 {
		t.Fatalf("%+v", v)
	}
	again := cut(t, m, s, 2)
	var code [1]uint32
	must(t, again.Table(idA, storeapi.Access{Epoch: 1, Version: 2, Layer: 1}, 3*bs, bs, code[:], false))
	if code[0] != chunk.Lost {
		t.Errorf("the code is %x", code[0])
	}
}

// If a full disk takes only a part of a write to lost blocks, each block is lost after a power cut,
// or has the new data.
func TestLostBlocksThatWereWrittenInPartNeverReadAsZeros(t *testing.T) {
	fresh := pattern(1, 2*bs)
	for seed := range effort.Seeds(t, 50) {
		m := disktest.NewMem(seed)
		created(t, m, "cs")
		s := opened(t, m, "cs", Options{})
		p := preparation(idA)
		p.Lost = true
		must(t, errors.Join(s.Prepare([]Preparation{p})...))
		limited(t, m, s, 1)
		wantErr(t, write(s, idA, access, 0, fresh), storeapi.ErrNoSpace)
		m.Limit(0)
		s = cut(t, m, s, 2)
		code, at := make([]uint32, 1), storeapi.Access{Epoch: 1, Version: 2, Layer: 1}
		must(t, s.Table(idA, at, 0, bs, code, false))
		if code[0] != chunk.Lost {
			wantBytes(t, s, idA, at, 0, fresh[:bs])
		}
	}
}

// A chunk without any copy is recreated. All of its layers read as lost, after a power cut too,
// until a block is written.
func TestARecreatedChunkIsLostInEveryLayer(t *testing.T) {
	s, m, _ := reportingStore(t, idB)
	p := Preparation{ID: idA, Blocks: chunk.MinBlocks, Layers: []uint32{1, 2}, Epoch: 1, Version: 4, State: InSync, Lost: true}
	must(t, errors.Join(s.Prepare([]Preparation{p})...))
	must(t, errors.Join(s.Prepare([]Preparation{p})...)) // again does no harm
	_ = s.Close()
	m.Restart(true)
	s = opened(t, m, "cs", Options{})
	top, below := storeapi.Access{Epoch: 1, Version: 4, Layer: 2}, storeapi.Access{Version: 4, Layer: 1, Frozen: true}
	lost := func(at storeapi.Access) (n int) {
		codes := make([]uint32, chunk.MinBlocks)
		must(t, s.Table(idA, at, 0, chunk.MinBlocks*bs, codes, false))
		for _, code := range codes {
			if code == chunk.Lost {
				n++
			}
		}
		return n
	}
	if a, b := lost(top), lost(below); a != chunk.MinBlocks || b != chunk.MinBlocks {
		t.Fatalf("%d blocks of the last layer are lost, %d of the one below", a, b)
	}
	wantLost(t, write(s, idA, top, 4*bs+512, pattern(2, 512)), 4)
	must(t, write(s, idA, top, 5*bs, pattern(3, bs)))
	wantBytes(t, s, idA, top, 5*bs, pattern(3, bs))
	if a, b := lost(top), lost(below); a != chunk.MinBlocks-1 || b != chunk.MinBlocks {
		t.Errorf("after one was written, %d blocks of the last layer are lost, %d of the one below", a, b)
	}
	p.State = Syncing
	if err := s.Prepare([]Preparation{p})[0]; !errors.Is(err, storeapi.ErrInvalid) {
		t.Errorf("a rebuild's target that has lost everything: %v", err)
	}
	must(t, s.Close())
}

func TestAMissingFileOfTheOnlyReplicaBecomesLostBlocks(t *testing.T) {
	s, m := memStore(t, idA)
	must(t, write(s, idA, access, 0, pattern(1, 16*bs)))
	must(t, errors.Join(s.Close(), m.Remove(s.layerName(idA, 1))))
	s = opened(t, m, "cs", Options{})
	defer s.Close()
	found, err := s.Verify(idA, atOnce, givingUp())
	if err != nil || found.Lost != testBlocks || found.Mended != found.Bad {
		t.Fatalf("%+v, %v", found, err)
	}
	must(t, write(s, idA, access, 0, pattern(2, bs)))
	wantBytes(t, s, idA, access, 0, pattern(2, bs))
	if code := codeOf(t, s, 1); code != chunk.Lost {
		t.Errorf("code %#x, want the next block to be lost", code)
	}
}

func TestWhatAFormerMemberHasOfAMissingLastFileIsSavedBeforeItIsLost(t *testing.T) {
	s, m := memStore(t, idA)
	must(t, write(s, idA, access, 3*bs, pattern(1, bs)))
	name := s.layerName(idA, 1)
	must(t, s.Close())
	must(t, m.Remove(name))
	s = opened(t, m, "cs", Options{})
	defer s.Close()
	how := givingUp()
	how.Former = []Other{func(_, block uint32) Answer {
		if block == 3 {
			return copyOf(pattern(2, bs))
		}
		return Answer{}
	}}
	v, err := s.Verify(idA, atOnce, how)
	must(t, err)
	saved, err := m.List("cs/unconfirmed")
	if v.Mended != v.Bad || codeOf(t, s, 3) != chunk.Lost || len(saved) != 1 {
		t.Errorf("%+v; saved %v, %v", v, saved, err)
	}
}
