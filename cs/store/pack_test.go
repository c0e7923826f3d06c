package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"testing"

	"pstorage/cs/disk"
	"pstorage/cs/pack"
	"pstorage/cs/storeapi"
	"pstorage/itest/harness/effort"
)

func TestAReplicaWithABrokenSealAdoptsNoPack(t *testing.T) {
	for name, event := range map[string]func(*packSite){
		"write":           func(p *packSite) { p.write(bs, pattern(4, bs)) },
		"trim":            func(p *packSite) { p.trim(0, bs) },
		"write and clean": func(p *packSite) { p.write(bs, pattern(4, bs)); p.markClean() },
		"restart":         func(p *packSite) { p.restart(false) },
		"another seal":    func(p *packSite) { p.encode(2) },
		"survey": func(p *packSite) {
			_, err := p.s.Packing().Unseal(idA, p.at.Version)
			must(p.t, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPackSite(t, 1)
			id := p.encode(1)
			p.check() // reads keep the seal
			_, err := p.s.Packing().Sealed(id)
			must(t, err)
			event(p)
			_, err = p.s.Packing().Sealed(id)
			wantErr(t, err, ErrUnsealed)
			wantErr(t, p.s.Packing().Adopt(id), ErrUnsealed)
			p.offline = true
			p.check()
		})
	}
}

func TestASealNeedsACleanReplicaWithKnownLayers(t *testing.T) {
	p := newPackSite(t, 1)
	wantErr(t, p.s.Packing().Seal(idA, 1, 1, 1), ErrUnsealed) // layer 2 has blocks
	wantErr(t, p.s.Packing().Seal(idA, 2, 1, 2), storeapi.ErrStaleVersion{Have: 1})
	wantErr(t, p.s.Packing().Seal(idB, 1, 1, 2), storeapi.ErrNoChunk)
	p.write(0, pattern(4, bs))
	wantErr(t, p.s.Packing().Seal(idA, 1, 1, 2), ErrUnsealed)
	p.markClean()
	must(t, p.s.Packing().Seal(idA, 1, 1, 2))
}

// wantEmptied checks that the replica has a pack, and no files.
func (p *packSite) wantEmptied(id pack.Identity) {
	p.t.Helper()
	if state := p.state(); state.Pack != id || !state.Empty || !state.Clean || inventory(p.s)[idA].Pack != id {
		p.t.Fatalf("%+v, want a clean and empty replica with %v", state, id)
	}
	for layer := range p.want {
		_, err := p.m.Open(p.s.layerName(idA, layer))
		wantErr(p.t, err, fs.ErrNotExist)
	}
	p.wantOwn()
}

func TestAPackedReplicaReadsAsBefore(t *testing.T) {
	bothWays(t, func(t *testing.T) {
		p, id := newPackedSite(t, 1)
		p.wantEmptied(id)
		p.check()
		p.restart(true) // journal records of the void layers must not be replayed
		p.wantEmptied(id)
		p.check()
		p.checkOffline()
	})
}

func TestChangesOfPackedData(t *testing.T) {
	effort.Slow(t)
	for _, c := range []struct {
		name   string
		change func(*packSite)
		own    []int
	}{
		{"whole blocks", func(p *packSite) { p.write(bs, pattern(4, 2*bs)) }, []int{1, 2}},
		{"part of a block", func(p *packSite) { p.write(2*bs+sector, pattern(4, sector)) }, []int{2}},
		{"parts at both ends", func(p *packSite) { p.write(bs-sector, pattern(4, bs+2*sector)) }, []int{0, 1, 2}},
		{"part of a trimmed block", func(p *packSite) { p.write(4*bs+sector, pattern(4, sector)) }, []int{4}},
		{"part of an absent block", func(p *packSite) { p.write(10*bs, pattern(4, sector)) }, []int{10}},
		{"trim", func(p *packSite) { p.trim(bs, 2*bs) }, []int{1, 2}},
		{"trim of parts", func(p *packSite) { p.trim(bs+sector, 2*bs) }, []int{1, 2, 3}},
		{"trim of a new block", func(p *packSite) { p.write(0, pattern(4, bs)); p.trim(0, bs) }, []int{0}},
		{"above a new snapshot", func(p *packSite) { p.snapshot(); p.write(3*bs, pattern(4, sector)); p.trim(5*bs, bs) }, []int{3, 5}},
	} {
		t.Run(c.name, func(t *testing.T) {
			bothWays(t, func(t *testing.T) {
				p, _ := newPackedSite(t, 1)
				c.change(p)
				p.check()
				p.wantOwn(c.own...)
				p.markClean()
				p.restart(true)
				p.check()
				second := p.encode(2)
				must(t, p.s.Packing().Adopt(second))
				delete(p.readers, 1)
				p.wantEmptied(second)
				p.check()
			})
		})
	}
}

func TestOnlyRequestsThatNeedAnOfflinePackFail(t *testing.T) {
	p, _ := newPackedSite(t, 1)
	p.offline = true
	p.write(0, pattern(4, bs))
	p.write(sector, pattern(5, sector))
	wantBytes(t, p.s, idA, p.at, 0, p.want[2][:bs])
	_, err := readAll(p.s, idA, p.at, 0, 2*bs)
	wantErr(t, err, storeapi.ErrPackAway)
	wantErr(t, write(p.s, idA, p.at, bs, pattern(6, sector)), storeapi.ErrPackAway)
	p.offline = false
	p.wantOwn(0)
	p.check()
}

// wantUnpacked checks that the replica has all data itself.
func (p *packSite) wantUnpacked() {
	p.t.Helper()
	if state := p.state(); state.Pack != (pack.Identity{}) {
		p.t.Fatalf("the replica still has %v", state.Pack)
	}
	p.offline = true
	p.check()
}

func TestUnpackingKeepsConcurrentWrites(t *testing.T) {
	bothWays(t, func(t *testing.T) {
		p, id := newPackedSite(t, 1)
		p.write(2*bs, pattern(4, bs))
		overtaken := false
		must(t, p.unpack(id, sourceFunc(func(ctx context.Context, span pack.Span, first uint32, codes []uint32, data []byte) error {
			if data != nil && !overtaken { // the store has already chosen the blocks to fill
				overtaken = true
				p.write(3*bs+sector, pattern(5, sector))
				p.trim(8*bs, bs)
			}
			return p.readers[1].Fill(ctx, span, first, codes, data)
		})))
		if !overtaken {
			t.Fatal("no data was read from the pack")
		}
		p.wantUnpacked()
	})
}

func TestUnpackingGivesTheBlocksOfADeletedSnapshotToTheNextLayer(t *testing.T) {
	p, id := newPackedSite(t, 1)
	must(t, p.s.MarkGone(idA.File, 1, 2))
	delete(p.want, 1)
	p.check()
	must(t, p.unpack(id, p.readers[1]))
	p.wantUnpacked()
	p.wantOwn(0, 1, 2, 3, 4, 5, 8)
}

func TestUnpackingStopsAtANewVersion(t *testing.T) {
	p, id := newPackedSite(t, 1)
	wantErr(t, p.unpack(id, sourceFunc(func(ctx context.Context, span pack.Span, first uint32, codes []uint32, data []byte) error {
		if data != nil {
			p.at.Version++
			must(t, p.s.BumpVersions(idA.File, p.at.Epoch, []storeapi.ChunkVersion{{Index: idA.Index, Version: p.at.Version}}))
		}
		return p.readers[1].Fill(ctx, span, first, codes, data)
	})), errChanged)
	p.check()
	must(t, p.unpack(id, p.readers[1]))
	p.wantUnpacked()
}

func TestUnpackingWaitsForAMerge(t *testing.T) {
	p, id := newPackedSite(t, 1)
	p.write(2*bs, pattern(4, bs)) // the pack's older block would hide it from layer 3
	p.snapshot()
	p.write(9*bs, pattern(5, bs))
	must(t, p.s.MarkGone(idA.File, 2, 3))
	delete(p.want, 2)
	wantErr(t, p.unpack(id, p.readers[1]), errMergePending)
	p.check()
}

func TestUnpackingStopsAtANewPack(t *testing.T) {
	p, id := newPackedSite(t, 1)
	wantErr(t, p.unpack(id, sourceFunc(func(ctx context.Context, span pack.Span, first uint32, codes []uint32, data []byte) error {
		if p.readers[2] == nil {
			p.write(2*bs, pattern(4, bs))
			p.markClean()
			must(t, p.s.Packing().Adopt(p.encode(2)))
		}
		return p.readers[1].Fill(ctx, span, first, codes, data)
	})), errChanged)
	p.check()
}

func TestUnpackingNeedsAllLayersOfThePack(t *testing.T) {
	p, id := newPackedSite(t, 1)
	wantErr(t, p.s.Packing().Unpack(t.Context(), Unpacking{Pack: id, Version: p.at.Version, Layers: []uint32{1}, Source: p.readers[1]}), errChanged)
	p.check()
}

// crashInEachStep calls a test for each step, with and without a power cut, until the operation
// that it interrupts succeeds.
func crashInEachStep(t *testing.T, test func(t *testing.T, step int, power bool) error) {
	effort.Sequential(t)
	bothWays(t, func(t *testing.T) {
		for _, power := range []bool{false, true} {
			step := 0
			for interrupted := true; interrupted && !t.Failed(); {
				step++
				interrupted = false
				t.Run(fmt.Sprintf("step=%d,power=%t", step, power), func(t *testing.T) {
					err := test(t, step, power)
					if interrupted = err != nil; interrupted && !errors.Is(err, disk.ErrDead) {
						wantErr(t, err, storeapi.ErrIO)
					}
				})
			}
			if step == 1 && !t.Failed() {
				t.Error("no step was interrupted")
			}
		}
	})
}

func TestACrashDuringAdoptionLosesNothing(t *testing.T) {
	crashInEachStep(t, func(t *testing.T, step int, power bool) error {
		p := newPackSite(t, uint64(step))
		id := p.encode(1)
		p.m.Dies(step)
		err := p.s.Packing().Adopt(id)
		p.restart(power)
		if err == nil || p.state().Pack.ID != 0 {
			p.wantEmptied(id)
		}
		p.check()
		p.write(2*bs+sector, pattern(4, sector)) // the next start must not take the new layer for a void one
		p.markClean()
		p.restart(true)
		p.check()
		p.checkOffline()
		return err
	})
}

func TestACrashDuringUnpackingLosesNothing(t *testing.T) {
	crashInEachStep(t, func(t *testing.T, step int, power bool) error {
		p, id := newPackedSite(t, uint64(step))
		p.m.Forgets(step%2 == 0)
		p.write(3*bs, pattern(4, bs))
		p.markClean()
		p.m.Dies(step)
		err := p.unpack(id, p.readers[1])
		p.restart(power)
		p.check() // the replica has stayed clean, so it needs no verification
		if err != nil && p.state().Pack == id {
			must(t, p.unpack(id, p.readers[1]))
			p.restart(true)
		}
		p.wantUnpacked()
		p.checkOffline()
		return err
	})
}
