package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/cs/chunk"
	"pstorage/cs/store"
	"pstorage/itest/harness/chunkdamage"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// The random sweep of crashes with damage.

const (
	sweptBlocks = chunkSize / block.Size
	// sweepPatience covers the offline timeout, and the two repairs before blocks are declared lost.
	sweepPatience = 3 * time.Minute
	// lostBlock stands for the value of a block whose reads fail with ErrLostData, and garbage for
	// that of a sector which was never written.
	lostBlock, garbage = ^uint64(0), ^uint64(1)
)

// fate is what has happened to a member.
type fate struct {
	*chunkServer
	power, absent bool
	dropped       bool // by the client, before the leader had noticed the crash of the others
	damage        []string
	cause         store.UnverifiedCause // as the server judges it after its restart
}

func (f fate) String() string {
	return fmt.Sprintf("%s{power cut: %v, absent: %v, dropped: %v, damage: %q}", f.name, f.power, f.absent, f.dropped, f.damage)
}

// crashSweep crashes all members of a volume's only chunk.
type crashSweep struct {
	plainVolume
	random  *rand.Rand
	dev     block.Device
	hot     []int64               // the blocks that are written and damaged
	values  [sweptBlocks][]uint64 // the last flushed value of each block, and then the acknowledged ones
	written uint64
	fates   []fate
}

func TestRandomCrashesWithDamageEndInServiceOrAReason(t *testing.T) {
	for _, seed := range seeds(t, 5, 14) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			playWithoutFindings(t, seed, withPlainVolume(func(v plainVolume) {
				s := &crashSweep{plainVolume: v, random: newStream(seed, "crash sweep"), written: 1}
				s.writeSome()
				s.crash()
				s.judge()
			}))
		})
	}
}

func (s *crashSweep) chance(oneIn int) bool { return s.random.IntN(oneIn) == 0 }

func (s *crashSweep) key() fsm.ChunkKey { return fsm.ChunkKey{File: s.v.file} }

// writeSome leaves flushed writes, perhaps above a snapshot, and perhaps unflushed ones.
func (s *crashSweep) writeSome() {
	for b := range s.values {
		s.values[b] = []uint64{1}
	}
	for range 4 {
		s.hot = append(s.hot, s.random.Int64N(sweptBlocks))
	}
	if s.chance(2) {
		s.whileStopped(s.holders(), func() {}) // empties the journals, which would restore the blocks
	}
	s.bypass.Store(new(s.chance(2)))
	s.dev = s.device()
	if s.chance(2) {
		s.writeHot(2, true)
		s.snapshotOfPlain()
	}
	s.writeHot(1+s.random.IntN(3), true)
	s.writeHot(s.random.IntN(4), false)
}

func (s *crashSweep) writeHot(count int, flush bool) {
	for range count {
		b := s.hot[s.random.IntN(len(s.hot))]
		s.written++
		r, value := blocktest.Write(b*block.Size, make([]byte, block.Size)), s.written
		if fillSectors(r.Data, value, b*blockSectors); s.chance(5) {
			r, value = &block.Request{Op: block.WriteZeroes, Offset: b * block.Size, Length: block.Size}, 0
		}
		s.do(r)
		s.values[b] = append(s.values[b], value)
	}
	if flush {
		s.do(&block.Request{Op: block.Flush})
		for b, all := range s.values {
			s.values[b] = all[len(all)-1:]
		}
	}
}

func (s *crashSweep) do(r *block.Request) {
	blocktest.Do(s.dev, r)
	s.need(r.Err)
}

// crash stops all members, damages some, and restarts at least one.
func (s *crashSweep) crash() {
	members := s.holders()
	returns, kinds := s.random.IntN(len(members)), chunkdamage.All()
	for i, c := range members {
		f := fate{chunkServer: c, power: s.chance(2), absent: i != returns && s.chance(4)}
		s.kill(c, f.power)
		s.fates = append(s.fates, f)
	}
	time.Sleep(100 * time.Millisecond)
	for i, f := range s.fates {
		s.fates[i].dropped = !slices.Contains(s.holders(), f.chunkServer)
		for range s.random.IntN(3) {
			kind, b, names := kinds[s.random.IntN(len(kinds))], s.hot[s.random.IntN(len(s.hot))], f.filesOf(s.key())
			if len(names) == 0 {
				continue
			}
			layer := s.random.IntN(len(names))
			_ = kind.Apply(f.disk, names[layer], uint32(b)) // earlier damage may have left nothing to damage
			s.fates[i].damage = append(s.fates[i].damage, fmt.Sprintf("%s at block %d of file %d/%d", kind.Name, b, layer+1, len(names)))
		}
	}
	s.trace.logf("script", "%v", s.fates)
	for _, i := range s.random.Perm(len(s.fates)) {
		if f := s.fates[i]; !f.absent {
			s.need(f.back())
			s.fates[i].cause = f.replica(chunkID(s.key())).Unverified
		}
	}
}

// judge requires that the chunk serves unless an absent member may have the only good copy of a
// block, and in any case once all members are back.
func (s *crashSweep) judge() {
	reading := s.readAll()
	first, served := await(reading)
	if served {
		s.check(first, "after the crash")
	} else if !s.needsAbsentMember() || !s.reports("chunks-offline") {
		s.wrong("%v: the chunk stays offline without a reason, or without the status saying so: %v", s.fates, s.conditions())
	}
	for _, f := range s.fates {
		if f.absent {
			s.need(f.back())
		}
	}
	if !served {
		if first, served = await(reading); !served {
			s.need(fmt.Errorf("%v: the chunk stays offline with all members: %v", s.fates, s.conditions()))
		}
		s.check(first, "after all members have returned")
	}
	s.within(sweepPatience, fmt.Sprint(s.fates, ": the chunk has three healthy replicas"), func() bool {
		m := s.holders()
		return len(m) == 3 && !slices.ContainsFunc(m, func(c *chunkServer) bool { return !c.hasSound(s.key()) })
	})
	if again, _ := await(s.readAll()); !slices.Equal(first, again) {
		s.wrong("%v: the data has changed during the rebuild", s.fates)
	}
	_ = s.dev.Close() // it may report the loss
}

func await(reading <-chan []uint64) (sectors []uint64, served bool) {
	select {
	case sectors = <-reading:
		return sectors, true
	case <-time.After(sweepPatience):
		return nil, false
	}
}

// readAll delivers the value of each sector. It repeats the read of a block that is corrupt, but
// not yet repaired or declared lost.
func (s *crashSweep) readAll() <-chan []uint64 {
	done := make(chan []uint64, 1)
	go func() {
		var sectors []uint64
		for b, end := int64(0), time.Now().Add(2*sweepPatience); b < sweptBlocks && time.Now().Before(end); {
			r := blocktest.Read(b*block.Size, block.Size)
			switch blocktest.Do(s.dev, r); {
			case errors.Is(r.Err, block.ErrLostData):
				sectors = append(sectors, slices.Repeat([]uint64{lostBlock}, blockSectors)...)
			case r.Err != nil:
				time.Sleep(5 * time.Second)
				continue
			}
			for i := int64(0); i < blockSectors && r.Err == nil; i++ {
				value, err := readSectors(r.Data[i*block.SectorSize:][:block.SectorSize], b*blockSectors+i)
				if err != nil {
					value = []uint64{garbage}
				}
				sectors = append(sectors, value[0])
			}
			if b++; b == sweptBlocks {
				done <- sectors
			}
		}
	}()
	return done
}

// check requires a warning for each sector that lacks its last acknowledged value. If a member
// that has returned was only killed, nothing at all may be wrong.
func (s *crashSweep) check(sectors []uint64, when string) {
	time.Sleep(2 * time.Second) // the status is cached for a second
	intact := slices.ContainsFunc(s.fates, func(f fate) bool { return !f.absent && !f.dropped && !f.power && len(f.damage) == 0 })
	warned := map[string]bool{}
	for _, code := range []string{"blocks-lost", "torn-blocks-kept", "writes-lost"} {
		if warned[code] = s.reports(code); warned[code] && intact {
			s.wrong("%v: %s, the status has %s although a member was intact", s.fates, when, code)
		}
	}
	for sector, got := range sectors {
		values := s.values[sector/blockSectors]
		switch {
		case got == values[len(values)-1]:
		case got == lostBlock && warned["blocks-lost"]:
		case got != lostBlock && warned["torn-blocks-kept"]:
		case slices.Contains(values, got) && warned["writes-lost"]:
		default:
			s.wrong("%v: %s, block %d reads as %#x instead of %#x, with the warnings %v", s.fates, when, sector/blockSectors, got, values, warned)
			return
		}
	}
}

func (s *crashSweep) conditions() (all []*metapb.Condition) {
	s.need(s.ask(func(ctx context.Context, admin metapb.MetaClient) error {
		status, err := admin.Status(ctx, &metapb.StatusRequest{})
		all = status.GetConditions()
		return err
	}))
	return all
}

func (s *crashSweep) reports(code string) bool {
	return slices.ContainsFunc(s.conditions(), func(c *metapb.Condition) bool { return c.Code == code && slices.Contains(c.Objects, s.v.path[1:]) })
}

// needsAbsentMember reports whether a member is absent, and the others cannot supply some block.
func (s *crashSweep) needsAbsentMember() bool {
	if !slices.ContainsFunc(s.fates, func(f fate) bool { return f.absent }) {
		return false
	}
	present := slices.DeleteFunc(slices.Clone(s.fates), func(f fate) bool { return f.absent || f.dropped })
	var layers []uint32
	s.view(func(v *fsm.View) { layers = v.Node(s.v.file).Layers })
	for _, layer := range layers {
		for b := range uint32(sweptBlocks) {
			if len(present) == 0 || !supply(present, chunkID(s.key()), layer, b) {
				return true
			}
		}
	}
	return false
}

// supply reports whether one of the freshest members has a block intact, or has the same data as
// another member that does.
func supply(members []fate, id chunk.ID, layer, b uint32) bool {
	freshest := slices.MinFunc(members, func(a, b fate) int { return int(a.cause) - int(b.cause) }).cause
	return slices.ContainsFunc(members, func(f fate) bool {
		own, intact := f.readBlock(id, layer, b)
		return f.cause == freshest && (intact || own != nil && slices.ContainsFunc(members, func(other fate) bool {
			data, intact := other.readBlock(id, layer, b)
			return intact && bytes.Equal(data, own)
		}))
	})
}
