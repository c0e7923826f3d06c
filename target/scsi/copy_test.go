package scsi

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
)

// couple has the logical units of a target.
type couple []*LU

func (c *couple) EachPeer(f func(*LU) bool) {
	for _, u := range *c {
		if !f(u) {
			return
		}
	}
}

// coupled makes two logical units that know each other, the second with blocks of 4096 bytes; one
// initiator uses both.
func coupled(t *testing.T, second Port) (a, b *rig) {
	t.Helper()
	all := &couple{}
	a = newRig(t, Options{Peers: all})
	mem := block.NewMemory(testSize)
	lu := NewLU(mem, block.VolumeInfo{Name: "w", ID: [16]byte{9}}, Options{Peers: all, BlockSize: 4096})
	t.Cleanup(lu.Close)
	n := lu.Attach(second, nil)
	n.takeAttention()
	*all = append(*all, a.lu, lu)
	return a, &rig{t: t, mem: mem, lu: lu, Nexus: n}
}

var sameHost = Port{Initiator: "iqn.test:a,i,0x000000000002", Target: "iqn.test:w"}

func cscd(naa []byte, blockSize int) []byte {
	b := make([]byte, cscdSize)
	b[0], b[4], b[5], b[7] = cscdByName, binaryCode, typeNAA, byte(len(naa))
	copy(b[8:], naa)
	binary.BigEndian.PutUint32(b[28:], uint32(blockSize))
	return b
}

func blocks(dc byte, from, to uint16, n uint16, source, target uint64) []byte {
	b := make([]byte, 28)
	b[0], b[1], b[3] = segmentBlock, dc, 24
	binary.BigEndian.PutUint16(b[4:], from)
	binary.BigEndian.PutUint16(b[6:], to)
	binary.BigEndian.PutUint16(b[10:], n)
	binary.BigEndian.PutUint64(b[12:], source)
	binary.BigEndian.PutUint64(b[20:], target)
	return b
}

func copyList(id byte, targets, segments [][]byte) []byte {
	b := make([]byte, copyHeader)
	b[0] = id
	for _, d := range targets {
		b = append(b, d...)
	}
	binary.BigEndian.PutUint16(b[2:], uint16(len(b)-copyHeader))
	before := len(b)
	for _, d := range segments {
		b = append(b, d...)
	}
	binary.BigEndian.PutUint32(b[8:], uint32(len(b)-before))
	return b
}

func copyCDB(list []byte) []byte {
	b := make([]byte, 16)
	b[0] = opExtendedCopy
	binary.BigEndian.PutUint32(b[10:], uint32(len(list)))
	return b
}

func TestCopyBetweenUnitsOfDifferentBlockSize(t *testing.T) {
	a, b := coupled(t, sameHost)
	data := pattern(2*copyStep/512+8, 3)
	copy(data[copyStep:], make([]byte, 64<<10))
	a.good(cdb16(opWrite16, 0, 8, uint32(len(data)/512)), data)
	both := [][]byte{cscd(a.lu.naa(), 512), cscd(b.lu.naa(), 4096)}
	list := copyList(5, both, [][]byte{
		blocks(0, 0, 1, uint16(len(data)/512), 8, 3),
		blocks(2, 1, 0, 2, 3, 7000), // counted in the destination's blocks
	})
	a.good(copyCDB(list), list)
	got := b.in(cdb16(opRead16, 0, 3, uint32(len(data)/4096)), len(data))
	if !bytes.Equal(got, data[:len(got)]) {
		t.Error("other data at the destination")
	}
	if got := a.read(7000, 2); !bytes.Equal(got, data[:1024]) {
		t.Error("other data copied back")
	}
	status := a.in([]byte{opCopyResults, saCopyStatus, 5, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 12, 0, 0}, 12)
	if status[4] != 1 || status[6] != 2 || binary.BigEndian.Uint32(status[8:]) != uint32(len(data)+1024+1023)>>10 {
		t.Errorf("status % x", status)
	}
	a.bad(keyIllegal, ascInvalidFieldCDB, []byte{opCopyResults, saCopyStatus, 6, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 12, 0, 0}, nil)
}

func TestCopyIsRefusedBeforeAnythingIsCopied(t *testing.T) {
	a, b := coupled(t, sameHost)
	both := [][]byte{cscd(a.lu.naa(), 512), cscd(b.lu.naa(), 4096)}
	good := blocks(0, 0, 0, 8, 0, 100)
	a.good(cdb16(opWrite16, 0, 0, 8), pattern(8, 1))
	many := func(d []byte, n int) (all [][]byte) {
		for range n {
			all = append(all, d)
		}
		return all
	}
	strange := append([]byte{0xe0}, make([]byte, cscdSize-1)...)
	for what, x := range map[string]struct {
		list []byte
		key  byte
		code code
	}{
		"too many units":     {copyList(0, many(both[0], maxCopyTargets+1), [][]byte{good}), keyIllegal, ascManyTargets},
		"too many segments":  {copyList(0, both, many(good, maxCopySegments+1)), keyIllegal, ascManySegments},
		"list too long":      {copyList(0, both, many(good, maxCopyList/28+1))[:copyHeader+maxCopyList], keyIllegal, ascParameterListLength},
		"unit by other name": {copyList(0, [][]byte{strange}, [][]byte{good}), keyIllegal, ascTargetType},
		"other segment":      {copyList(0, both, [][]byte{good, append([]byte{1}, good[1:]...)}), keyIllegal, ascSegmentType},
		"no such index":      {copyList(0, both, [][]byte{good, blocks(0, 0, 2, 8, 0, 0)}), keyCopyAborted, ascUnreachable},
		"unknown unit":       {copyList(0, [][]byte{cscd(make([]byte, 8), 512)}, [][]byte{good}), keyCopyAborted, ascUnreachable},
		"beyond the end":     {copyList(0, both, [][]byte{good, blocks(0, 0, 0, 8, 0, testSize/512-7)}), keyCopyAborted, noSense},
		"cut off":            {copyList(0, both, [][]byte{good})[:90], keyIllegal, ascParameterListLength},
	} {
		t.Run(what, func(t *testing.T) { a.bad(x.key, x.code, copyCDB(x.list), x.list) })
	}
	if !block.IsZero(a.read(100, 8)) {
		t.Error("something was copied")
	}
	a.good(copyCDB(nil), nil)
}

func TestCopyReachesOnlyWhatTheInitiatorMayUse(t *testing.T) {
	a, b := coupled(t, Port{Initiator: "iqn.test:other,i,0x1", Target: "iqn.test:w"})
	list := copyList(0, [][]byte{cscd(a.lu.naa(), 512), cscd(b.lu.naa(), 4096)}, [][]byte{blocks(0, 1, 0, 8, 0, 0)})
	a.bad(keyCopyAborted, ascUnreachable, copyCDB(list), list)

	readOnly := sameHost
	readOnly.ReadOnly = true
	a, b = coupled(t, readOnly)
	list = copyList(0, [][]byte{cscd(a.lu.naa(), 512), cscd(b.lu.naa(), 4096)}, [][]byte{blocks(0, 0, 1, 8, 0, 0)})
	a.bad(keyDataProtect, ascWriteProtected, copyCDB(list), list)

	a, b = coupled(t, sameHost)
	other := b.on(b.attach("iqn.test:other,i,0x1"))
	other.register(1)
	other.mustOut(prReserve, exclusiveAccess, 1, 0)
	list = copyList(0, [][]byte{cscd(a.lu.naa(), 512), cscd(b.lu.naa(), 4096)}, [][]byte{blocks(0, 1, 0, 8, 0, 0)})
	if r := a.run(copyCDB(list), list, 0); r.Status != ReservationConflict {
		t.Errorf("from a unit that another has reserved: status %02x", r.Status)
	}
}

// A copy may be forbidden after it has begun.
func TestCopyStopsWhereItMayNotGoOn(t *testing.T) {
	const megabytes = 3
	for what, c := range map[string]struct {
		forbid func(a, b *rig)
		status byte
	}{
		"reserved": {func(a, b *rig) {
			other := b.on(b.attach("iqn.test:other,i,0x1"))
			other.register(1)
			other.mustOut(prReserve, writeExclusive, 1, 0)
		}, ReservationConflict},
		"sanitized source": {func(a, b *rig) { a.lu.set(sanitizing, true) }, CheckCondition},
		"lost target":      {func(a, b *rig) { b.Detach() }, CheckCondition},
		"sanitized target": {func(a, b *rig) { b.lu.set(sanitizing, true) }, CheckCondition},
	} {
		t.Run(what, func(t *testing.T) {
			a, b := coupled(t, sameHost)
			a.good(cdb16(opWrite16, 0, 0, megabytes<<11), pattern(megabytes<<11, 1))
			reads := 0
			a.lu.dev = &noticed{a.mem, func(r *block.Request) {
				if reads++; reads == 2 {
					c.forbid(a, b)
				}
			}}
			list := copyList(0, [][]byte{cscd(a.lu.naa(), 512), cscd(b.lu.naa(), 4096)}, [][]byte{blocks(0, 0, 1, megabytes<<11, 0, 0)})
			if task := a.run(copyCDB(list), list, 0); task.Status != c.status {
				t.Errorf("status %02x %s", task.Status, describeSense(task))
			}
			if reads != 2 {
				t.Errorf("%d pieces", reads)
			}
		})
	}
}

// The copy uses its own path to the other unit, and another one if that cannot be used.
func TestCopyTakesTheNearestWayThatMayBeUsed(t *testing.T) {
	own := Port{Initiator: "iqn.test:a,i,0x000000000001", Target: "iqn.test:v", Tag: 1}
	a, b := coupled(t, own)
	far, farther := own, own
	far.Tag, farther.Tag, farther.Initiator = 2, 3, "iqn.test:a,i,0x2"
	ways := []*Nexus{b.Nexus, b.lu.Attach(far, nil), b.lu.Attach(farther, nil)}
	for range 20 { // the map has three entries, in random order
		b.lu.Attach(Port{Initiator: "iqn.test:another,i,0x1", Target: "iqn.test:v"}, nil)
		if all := b.lu.initiatorNexuses(a.Nexus); !slices.Equal(all, ways) {
			t.Fatal("the ways are in another order")
		}
	}
	list := copyList(0, [][]byte{cscd(a.lu.naa(), 512), cscd(b.lu.naa(), 4096)}, [][]byte{blocks(0, 0, 1, 8, 0, 0)})
	for i, n := range ways {
		if b.lu.copyNexus(a.Nexus, copyDestination) != n {
			t.Errorf("not by way %d", i)
		}
		a.good(copyCDB(list), list)
		n.access.Store(uint32(Standby))
	}
	a.bad(keyNotReady, ascStandby, copyCDB(list), list)
}

func TestCopyParametersSayWhatTheLimitsAre(t *testing.T) {
	r := newRig(t, Options{})
	b := r.in([]byte{opCopyResults, saCopyParameters, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0}, 256)
	if len(b) != 47 || binary.BigEndian.Uint32(b) != 43 || binary.BigEndian.Uint16(b[8:]) != maxCopyTargets || binary.BigEndian.Uint32(b[16:]) != maxCopySegment {
		t.Errorf("% x", b)
	}
}

func FuzzCopyList(f *testing.F) {
	r := newRig(f, Options{})
	f.Add(copyList(1, [][]byte{cscd(r.lu.naa(), 512)}, [][]byte{blocks(0, 0, 0, 8, 0, 100)}))
	f.Fuzz(func(t *testing.T, list []byte) {
		if len(list) > copyHeader+maxCopyList {
			return
		}
		here := *r
		here.t = t
		here.run(copyCDB(list), list, 0)
	})
}

func TestAnOverlappingCopyWritesTheOriginalData(t *testing.T) {
	const count, source = 2*copyStep/512 + 8, 16
	data := blocktest.Bytes(1, count*512)
	for _, target := range []uint64{source - 3, source, source + 3, source + copyStep/512 + 1} {
		r := newRig(t, Options{})
		r.good(cdb16(opWrite16, 0, source, count), data)
		list := copyList(1, [][]byte{cscd(r.lu.naa(), 512)}, [][]byte{blocks(0, 0, 0, count, source, target)})
		r.good(copyCDB(list), list)
		if !bytes.Equal(r.read(target, count), data) {
			t.Errorf("the copy from block %d to %d has other data", source, target)
		}
	}
}
