package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"strings"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
	"pstorage/itest/harness/chunkdamage"
	"pstorage/itest/harness/effort"
)

// discardedBlock is a block of a damageSite whose table sector has no checksum in layer 2.
const discardedBlock = 200

// damageSite is a packSite whose whole chunk is checked. Layer 2 also discards discardedBlock.
type damageSite struct{ *packSite }

func newDamageSite(t *testing.T) damageSite {
	p := &packSite{t: t, m: disktest.NewMem(1), at: access, want: map[uint32][]byte{1: make([]byte, testBlocks*bs)}}
	created(t, p.m, "cs")
	p.s = opened(t, p.m, "cs", Options{})
	t.Cleanup(func() { _ = p.s.Close() })
	prepared(t, p.s, idA)
	p.write(0, pattern(1, 6*bs))
	p.write(discardedBlock*bs, pattern(4, bs))
	p.snapshot()
	p.write(2*bs, pattern(2, 2*bs))
	p.trim(4*bs, bs)
	p.trim(discardedBlock*bs, bs)
	p.markClean()
	return damageSite{p}
}

func (p damageSite) damage(kind string, layer, block uint32) {
	p.t.Helper()
	must(p.t, chunkdamage.Named(kind).Apply(p.m, "cs/"+layerName(idA, layer), block))
}

// neverWrong checks that each block of each layer is right, or fails.
func (p damageSite) neverWrong() {
	p.t.Helper()
	for layer, want := range p.want {
		for _, block := range []uint32{0, 1, 2, 3, 4, 5, 6, discardedBlock, discardedBlock + 1} {
			got, err := readAll(p.s, idA, storeapi.Access{Epoch: 1, Version: 1, Layer: layer}, block*bs, bs)
			if err == nil && !bytes.HasPrefix(want[block*bs:], got) {
				p.t.Fatalf("block %d of layer %d is wrong, without an error", block, layer)
			}
		}
	}
}

// repairFrom checks that a scrub finds damage, and repairs it for good.
func (p damageSite) repairFrom(other Other) {
	p.t.Helper()
	if v := verified(p.t, p.s, idA); v.Bad == 0 {
		p.t.Fatal("the scrub finds nothing")
	}
	if v, err := p.s.Verify(idA, atOnce, &Mending{Member: other}); err != nil || v.Mended != v.Bad {
		p.t.Fatalf("repair: %+v, %v", v, err)
	}
	p.restart(true)
	p.intact()
}

func (p damageSite) intact() {
	p.t.Helper()
	if v := verified(p.t, p.s, idA); v.Bad != 0 {
		p.t.Fatalf("scrub: %+v", v)
	}
	p.check()
}

// toLegacy kills the store, and starts it with its files as version 0.4 would have written them.
func (p damageSite) toLegacy() {
	p.m.Restart(false)
	_ = p.s.Close()
	must(p.t, change(p.m, "cs", func(was *saved) ([]disk.Change, error) {
		rec := was.replicas[idA]
		for _, layer := range rec.layers {
			f, err := p.m.Open("cs/" + layerName(idA, rec.file(layer)))
			must(p.t, err)
			h, codes, err := readLayer(f)
			must(p.t, err)
			h.Legacy, h.Guarded = true, 0
			_, err = f.WriteAt(chunk.EncodeCodes(make([]byte, bs), codes), chunk.HeaderSize)
			must(p.t, errors.Join(err, writeHeader(f, h), f.Sync(), f.Close()))
		}
		return []disk.Change{{Key: metaKey(metaFormat), Value: []byte{plainFormat, 0, 0, 0}}}, nil
	}))
	p.s = opened(p.t, p.m, "cs", Options{Packs: p})
}

func (p damageSite) toConverted() {
	p.toLegacy()
	p.intact()
	p.restart(false)
}

func TestDamageSweep(t *testing.T) {
	effort.Slow(t)
	good := from(newDamageSite(t).s)
	for state, prepare := range map[string]func(damageSite){
		"open":      func(damageSite) {},
		"closed":    func(p damageSite) { p.restart(false) },
		"legacy":    damageSite.toLegacy,
		"converted": damageSite.toConverted,
	} {
		for _, kind := range chunkdamage.All() {
			places := []place{{1, 2}, {2, 2}}
			if strings.HasPrefix(kind.Name, "table") && state != "legacy" { // where only other replicas show this
				places = append(places, place{2, discardedBlock}, place{2, 0})
			}
			for _, at := range places {
				t.Run(fmt.Sprint(state, "/", kind.Name, at), func(t *testing.T) {
					p := newDamageSite(t)
					prepare(p)
					p.damage(kind.Name, at.layer, at.block)
					p.neverWrong()
					p.repairFrom(good)
				})
			}
		}
	}
}

func TestAMergeDoesNotHideDamage(t *testing.T) {
	effort.Slow(t)
	for _, kind := range chunkdamage.All() {
		for variant := range uint32(8) {
			t.Run(fmt.Sprint(kind.Name, variant), func(t *testing.T) {
				p := newDamageSite(t)
				if up := variant&2 != 0; up {
					p.write(20*bs, pattern(5, 8*bs))
				} else {
					p.write(5*bs, pattern(5, bs))
				}
				p.markClean()
				if p.restart(false); variant&4 != 0 {
					p.toLegacy()
				}
				p.damage(kind.Name, 1+variant&1, 1+variant&1)
				must(t, p.s.MarkGone(idA.File, 1, 2))
				delete(p.want, 1)
				_ = p.s.Merge(idA, freely) // it may refuse
				p.restart(false)
				p.neverWrong()
			})
		}
	}
}

func TestAPowerCutLeavesTheTableOfACleanReplicaGuarded(t *testing.T) {
	for layer := uint32(1); layer <= 2; layer++ {
		p := newDamageSite(t)
		p.m.Forgets(true)
		p.restart(true)
		p.damage("table sector zeroed", layer, 0)
		p.neverWrong()
	}
}

func TestCrashRecoveryDoesNotHideAZeroedTable(t *testing.T) {
	good := from(newDamageSite(t).s)
	for _, variant := range []string{"alone", "with a member", "legacy"} {
		for layer := uint32(1); layer <= 2; layer++ {
			t.Run(fmt.Sprint(variant, layer), func(t *testing.T) {
				p := newDamageSite(t)
				p.write(2*bs, pattern(2, bs))
				if p.restart(false); variant == "legacy" {
					p.toLegacy()
				}
				p.damage("table sector zeroed", layer, 0)
				if variant == "alone" {
					must(t, p.s.ClearUnverified(idA, 1, 0, true, nobody))
					p.neverWrong()
					return
				}
				must(t, p.s.ClearUnverified(idA, 1, 0, false, good))
				p.intact()
			})
		}
	}
}

func TestCrashRecoveryTakesADamagedMarkerFromAMember(t *testing.T) {
	for name, c := range map[string]struct {
		block   uint32
		noHoles bool
		prepare func(damageSite)
	}{
		"absent":                {0, false, func(damageSite) {}},
		"absent, without holes": {0, true, func(damageSite) {}},
		"discarded":             {discardedBlock, false, func(damageSite) {}},
		"discarded, with data":  {2, false, func(p damageSite) { p.trim(2*bs, bs) }},
		"lost": {1, false, func(p damageSite) {
			p.write(bs, pattern(7, bs))
			p.markClean()
			p.restart(false)
			p.damage("data bit flipped", 2, 1)
			_, err := p.s.Verify(idA, atOnce, givingUp())
			must(p.t, err)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			p := newDamageSite(t)
			c.prepare(p)
			p.write(20*bs, pattern(2, bs))
			must(t, p.s.Flush(idA.File, 1))
			code := func() uint32 {
				codes := make([]uint32, 1)
				must(t, p.s.Table(idA, p.at, c.block*bs, bs, codes, true))
				return codes[0]
			}
			want := code()
			p.restart(false)
			p.s.noHoles = c.noHoles
			p.damage("table bit flipped", 2, c.block)
			must(t, p.s.Clear(idA, Clearing{Version: 1, ProvenOnly: true, Member: always(AnswerOf(want, nil))}))
			if got := code(); got != want {
				t.Errorf("the block has code %x, want %x", got, want)
			}
		})
	}
}

func TestARewrittenHeaderKeepsAZeroedTablePageCorrupt(t *testing.T) {
	h := chunk.Header{ID: idA, Layer: 2, Blocks: 2 * tablePage, Guarded: chunk.AllPages(2 * tablePage)}
	codes, data := make([]uint32, h.Blocks), pattern(3, bs)
	codes[0], codes[tablePage] = chunk.Zeros, chunk.BlockSum(idA, tablePage, data)
	for zeroed, want := range map[int]uint32{chunk.HeaderSize: chunk.Zeros, chunk.HeaderSize + bs: h.Erased(0)} {
		f, err := disktest.NewMem(1).Create("layer")
		must(t, err)
		must(t, errors.Join(f.Truncate(h.FileSize()), storeCodes(f, &h, 0, chunk.EncodeCodes(make([]byte, h.Blocks*chunk.CodeSize), codes))))
		_, err = f.WriteAt(data, h.DataOffset(tablePage))
		must(t, err)
		_, err = f.WriteAt(make([]byte, zeroed), 0)
		must(t, err)
		if did, err := repairFile(f, chunk.Header{ID: idA, Layer: h.Layer, Blocks: h.Blocks}); err != nil || did == "" {
			t.Fatalf("with %d zeroed bytes, the repair returns %q, %v", zeroed, did, err)
		}
		if _, got, err := readLayer(f); err != nil || got[0] != want || got[tablePage] != codes[tablePage] {
			t.Errorf("with %d zeroed bytes, the table is wrong: %v", zeroed, err)
		}
	}
}

func TestAHeaderIsNotRewrittenOverAnotherLayersTable(t *testing.T) {
	h := chunk.Header{ID: idA, Layer: 1, Blocks: testBlocks}
	f, err := disktest.NewMem(1).Create("layer")
	must(t, err)
	codes, data := make([]uint32, h.Blocks), pattern(3, bs)
	for block := range h.Blocks * 3 / 4 {
		codes[block] = chunk.BlockSum(idA, block, data)
		_, err = f.WriteAt(data, h.DataOffset(block))
		must(t, err)
	}
	must(t, errors.Join(f.Truncate(h.FileSize()), storePages(f, h, chunk.AllPages(h.Blocks), codes)))
	for _, layer := range []uint32{2, 1} {
		if did, err := repairFile(f, chunk.Header{ID: idA, Layer: layer, Blocks: h.Blocks}); err != nil || (did != "") != (layer == h.Layer) {
			t.Errorf("as layer %d, the repair returns %q, %v", layer, did, err)
		}
	}
}

func TestAWriteToALegacyPageKeepsItsDamage(t *testing.T) {
	p := newDamageSite(t)
	p.toLegacy()
	p.damage("table sector zeroed", 2, 0)
	p.write(2*bs, pattern(2, 2*bs)) // all blocks that showed the damage
	p.markClean()
	p.restart(false)
	p.neverWrong()
	p.repairFrom(from(newDamageSite(t).s))
}

func TestAnOfflineCheckFindsAZeroedLegacyTable(t *testing.T) {
	p := newDamageSite(t)
	p.toLegacy()
	must(t, p.s.Close())
	p.damage("table sector zeroed", 2, 0)
	if sum, err := Check(p.m, "cs", func(Problem) {}); err != nil || sum.Damaged != sectorCodes {
		t.Errorf("%+v, %v", sum, err)
	}
	if was, err := readState(p.m, "cs"); err != nil || was.format != storeFormat {
		t.Errorf("an older version would still open the store: %v", err)
	}
}

func TestAConversionSurvivesACrashInAnyStep(t *testing.T) {
	effort.Slow(t)
	for _, power := range []bool{false, true} {
		for step, done := 1, false; !done; step++ {
			p := newDamageSite(t)
			p.toLegacy()
			p.m.Dies(step)
			_, err := p.s.Verify(idA, atOnce, nil)
			done = err == nil
			p.restart(power)
			p.intact()
		}
	}
}

func TestAnInterruptedLegacyMergeIsNoDamage(t *testing.T) {
	for _, up := range []bool{false, true} {
		for step, done := 1, false; !done; step++ {
			p := damageSite{newPackSite(t, uint64(step))}
			if !up {
				p.snapshot()
				p.write(0, pattern(5, bs))
				p.markClean()
				must(t, p.s.MarkGone(idA.File, 2, 3))
				delete(p.want, 2)
			}
			must(t, p.s.MarkGone(idA.File, 1, 2))
			delete(p.want, 1)
			p.m.Dies(step)
			done = p.s.Merge(idA, freely) == nil
			p.toLegacy()
			p.intact()
		}
	}
}

func TestAnInterruptedLegacyUnpackingIsRepairedFromThePack(t *testing.T) {
	site, _ := newPackedSite(t, 1)
	p := damageSite{site}
	p.write(0, pattern(5, bs))
	p.markClean()
	_, err := p.s.lookup(idA).top().f.WriteAt(p.want[2][8*bs:][:bs], dataAt(8))
	must(t, err)
	p.toLegacy()
	p.repairFrom(nobody)
}

func TestDataWithAZeroedEntryIsSavedBeforeItIsLost(t *testing.T) {
	p := newDamageSite(t)
	p.restart(false)
	p.damage("table sector zeroed", 2, 0)
	v, err := p.s.Verify(idA, atOnce, givingUp())
	must(t, err)
	if names, err := p.m.List("cs/unconfirmed"); err != nil || len(names) != 2 || v.Lost != sectorCodes {
		t.Errorf("saved %v, %v: %+v", names, err, v)
	}
}

// withSum returns a block with a given checksum, by running the CRC backward over its last word.
func withSum(block, sum uint32) []byte {
	data, state := pattern(6, bs), ^sum
	for range 32 {
		state = state<<1 ^ state>>31*(crc32.Castagnoli<<1&math.MaxUint32|1)
	}
	binary.LittleEndian.PutUint32(data[bs-4:], state^^chunk.BlockSum(idA, block, data[:bs-4]))
	return data
}

func TestAChecksumMayEqualAMarker(t *testing.T) {
	p := newDamageSite(t)
	p.snapshot()
	for code := range chunk.LeastSum {
		marker := chunk.Header{ID: idA, Layer: 3}.Entry(code, code)
		data := withSum(code, marker)
		if !chunk.Verify(idA, code, marker, data) {
			t.Fatal("the block has another checksum")
		}
		p.write(code*bs, data)
	}
	p.restart(false) // before the page is guarded
	must(t, p.s.ClearUnverified(idA, 1, 0, false, nobody))
	p.markClean()
	p.restart(false)
	p.intact()
	p.toConverted()
	p.intact()
}
