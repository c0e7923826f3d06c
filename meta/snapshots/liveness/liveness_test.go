package liveness

import "testing"

func TestAWorkerGetsTheSameDeadBlocks(t *testing.T) {
	const partSize, blocks = 1 << 20, 21
	m := &Map{Above: 3}
	for part := range 4 {
		dead := make([]bool, blocks)
		for i := range dead {
			dead[i] = part > 0 && i%part == 0
		}
		m.Add(int64(part)*partSize, Usage{Dead: uint64(part)}, dead)
	}
	list := m.Encode()
	got := Decode(m.Above, list)
	if len(list) != 3 || got.Above != 3 {
		t.Errorf("%d entries above layer %d, want 3 above 3", len(list), got.Above)
	}
	for offset := int64(0); offset < 5*partSize; offset += partSize {
		for i := range 2 * blocks {
			if got.IsDead(offset, i) != m.IsDead(offset, i) {
				t.Errorf("block %d at offset %d differs", i, offset)
			}
		}
	}
}
