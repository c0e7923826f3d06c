package fsm

import (
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	"pstorage/meta/fsm/fsmpb"
)

// BenchmarkClonesOf10000Parents measures one survey. Each parent has a chunk and a clone, and all
// have their own attributes.
func BenchmarkClonesOf10000Parents(b *testing.B) {
	const count = 10_000
	for name, c := range map[string]struct{ replicas, weaker int }{"equal": {3, 0}, "weaker": {2, count}} {
		b.Run(name, func(b *testing.B) {
			m, _, _ := reconciled(b)
			m.level(b, Level)
			var commands []any
			for i := range count {
				commands = append(commands, &fsmpb.CreateNode{Path: fmt.Sprint("/p", i), Size: 1 << 30, Attributes: &fsmpb.Attributes{Norm: uint32(c.replicas), Min: 1}})
			}
			files := m.batch(commands...)
			commands = nil
			for i, result := range files {
				file := result.(*File).ID
				s := take(file, 1, FirstLayer, 1)
				binary.BigEndian.PutUint64(s.Snapshot.Id, file)
				commands = append(commands, &fsmpb.Grant{File: file, Holder: &fsmpb.Holder{Id: alice}}, &fsmpb.Reconciled{File: file, Epoch: 1, Client: alice},
					&fsmpb.Allocate{File: file, Epoch: 1, Client: alice, Chunks: []*fsmpb.NewChunk{{Servers: []uint32{1025, 1026}}}}, takes(s),
					&fsmpb.CloneNode{Snapshot: s.Snapshot.Id, Path: fmt.Sprint("/c", i)},
					&fsmpb.SetAttributes{Path: fmt.Sprint("/c", i), Attributes: &fsmpb.Attributes{Norm: 3, Min: 2}})
			}
			for part := range slices.Chunk(commands, 600) {
				for _, result := range m.batch(part...) {
					if err, failed := result.(error); failed {
						b.Fatal(err)
					}
				}
			}
			for b.Loop() {
				m.view(b, func(v *View) error {
					if got := len(ClonesOfWeakerParents(v)); got != c.weaker {
						return fmt.Errorf("%d clones, want %d", got, c.weaker)
					}
					return nil
				})
			}
		})
	}
}
