package image

import (
	"testing"

	"pstorage/blockstore/block"
)

// notifiedFile is a leased file that records whose writes it gets.
type notifiedFile struct{ initiators bool }

func (*notifiedFile) Lost() bool                  { return false }
func (f *notifiedFile) ServesInitiators(yes bool) { f.initiators = yes }

func TestLeasedFilesLearnWhetherAnInitiatorWrites(t *testing.T) {
	d, file := &Disk{}, &notifiedFile{}
	d.leased.Store(&[]leased{file})
	for i, step := range []struct {
		op    block.Op
		flags block.Flags
		want  bool
	}{
		{block.Write, block.FUA, true},
		{block.Write, 0, false},
		{block.Write, block.FUA, false},
		{block.Write, block.FUA | block.ImpliedFUA, true},
		{block.Write, block.FUA, true},
		{block.Read, 0, true},
		{block.Flush, 0, true},
		{block.Write, 0, false},
	} {
		if d.noteUser(&block.Request{Op: step.op, Flags: step.flags}); file.initiators != step.want {
			t.Errorf("step %d: initiators is %v", i, file.initiators)
		}
	}
}
