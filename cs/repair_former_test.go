package cs

import (
	"fmt"
	"path/filepath"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/itest/harness/chunkdamage"
	"pstorage/meta/metapb"
)

// drop takes the second member out of the chunk, which gets version 2.
func (r reboot) drop() {
	r.to.restart()
	r.from.leader.must(bumpCommand(at(testChunk, 2)))
	r.to.check(r.to.Server.engine.Demote([]chunk.ID{testChunk}))
}

// repairsFromFormer destroys a block of the remaining member, and reports whether it is repaired.
func (r reboot) repairsFromFormer(version uint64) bool {
	name := fmt.Sprintf("chunks/%02x/%016x-000000/%08x.%08x", byte(testChunk.File), testChunk.File, testChunk.Index, 2)
	r.from.check(chunkdamage.Named("data page zeroed").Apply(r.from.disk, filepath.Join(r.from.dir, storeName, name), 0))
	mend := &metapb.Mend{Chunk: at(testChunk, version), Former: []string{r.to.Addr()}}
	return r.from.leader.do(&metapb.Command{Command: &metapb.Command_Mend{Mend: mend}}).Error == ""
}

func TestAFormerMemberRepairsOnlyIfItHasMissedNoWrite(t *testing.T) {
	for name, c := range map[string]struct {
		repairs bool
		outage  func(reboot)
	}{
		"nothing was written":     {true, func(r reboot) { r.drop() }},
		"a resync was aborted":    {true, func(r reboot) { r.drop(); r.prepare(r.to, 3, true) }},
		"it has missed a write":   {false, func(r reboot) { r.drop(); r.from.write(2, 0, 1, 2); r.from.markClean(2) }},
		"the member was open":     {false, func(r reboot) { r.from.write(1, 0, 1, 2); r.drop(); r.from.markClean(2) }},
		"it was open":             {false, func(r reboot) { r.to.write(1, 0, 1, 2); r.drop() }},
		"the member has rebooted": {false, func(r reboot) { r.drop(); r.from.restart() }},
		"its chunk was forgotten": {false, func(r reboot) {
			r.drop()
			r.to.check(r.to.admit(&metapb.Admission{Unknown: []*metapb.ChunkAt{at(testChunk, 1)}}))
		}},
		"the metadata may have been recovered": {false, func(r reboot) {
			r.drop()
			r.to.inventory(func(*metapb.InventoryPage) bool { return true })
		}},
		"it is left from a failed allocation": {false, func(r reboot) {
			r.to.check(r.to.Server.engine.Remove([]chunk.ID{testChunk}))
			r.prepare(r.to, 1, false)
			r.drop()
		}},
		"it is left from a failed recreation": {false, func(r reboot) {
			r.to.check(r.to.Server.engine.Remove([]chunk.ID{testChunk}))
			lost := prepareCommand(testChunk, 1, false, 1, 2).GetPrepare()
			r.to.leader.must(&metapb.Command{Command: &metapb.Command_PrepareLost{PrepareLost: lost}})
			r.drop()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newReboot(t, 1)
			c.outage(r)
			r.from.leader.must(bumpCommand(at(testChunk, 3)))
			if r.repairsFromFormer(3) != c.repairs {
				t.Errorf("repaired: %v, want %v", !c.repairs, c.repairs)
			}
		})
	}
}
