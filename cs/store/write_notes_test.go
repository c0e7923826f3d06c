package store

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
)

// killedBeforeChecksums runs a write whose process is killed when it has stored its data.
func killedBeforeChecksums(t *testing.T, s *Store, m *disktest.Mem, write func()) *Store {
	dead := false
	m.Fails(func(step disktest.Step) error {
		dead = dead || step.Op == disktest.OpWrite && step.Name == s.layerName(idA, 1) && step.Off < dataAt(0)
		if dead {
			return disk.ErrDead
		}
		return nil
	})
	write()
	return afterKill(t, s, m)
}

func afterKill(t *testing.T, s *Store, m *disktest.Mem) *Store {
	m.Restart(false)
	_ = s.Close()
	s = opened(t, m, "cs", Options{})
	t.Cleanup(func() { _ = s.Close() })
	return s
}

var withoutGuesses = Clearing{Version: 1, Last: true, LastResort: true, ProvenOnly: true, Member: nobody}

func TestAnOverwriteThatAKillInterruptsNeedsNoWarning(t *testing.T) {
	const half = chunk.MinBlocks / 2 * bs
	before, after := pattern(1, 2*half), pattern(2, 2*half)
	part := func(off uint32) storeapi.Part {
		p := storeapi.Part{Off: off, Data: after[off:][:half]}
		for i := range uint32(half / bs) {
			p.Sums = append(p.Sums, chunk.BlockSum(idA, off/bs+i, p.Data[i*bs:][:bs]))
		}
		return p
	}
	for name, c := range map[string]struct {
		length int
		write  func(*Store)
	}{
		"a sector":  {512, func(s *Store) { _ = write(s, idA, access, 0, after[:512]) }},
		"a block":   {bs, func(s *Store) { _ = write(s, idA, access, 0, after[:bs]) }},
		"the chunk": {2 * half, func(s *Store) { _ = write(s, idA, access, 0, after) }},
		"a batch":   {2 * half, func(s *Store) { s.WriteBatch(idA, access, []storeapi.Part{part(0), part(half)}) }},
	} {
		for _, again := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/killed again: ", again), func(t *testing.T) {
				s, m := memStore(t, idA, idB)
				must(t, write(s, idA, access, 0, before))
				s = killedBeforeChecksums(t, s, m, func() { c.write(s) })
				if again { // the notes of other writes must not replace those that are still needed
					must(t, write(s, idB, access, 0, before))
					must(t, write(s, idB, access, 0, after))
					s = afterKill(t, s, m)
				}
				must(t, s.Clear(idA, withoutGuesses))
				wantBytes(t, s, idA, access, 0, append(after[:c.length:c.length], before[c.length:]...))
			})
		}
	}
}

func TestWriteNotesHideNoCorruption(t *testing.T) {
	t.Run("in the interrupted write", func(t *testing.T) {
		s, m := memStore(t, idA)
		must(t, write(s, idA, access, 0, pattern(1, bs)))
		s = killedBeforeChecksums(t, s, m, func() { _ = write(s, idA, access, 0, pattern(2, bs)) })
		flip(t, m, s.layerName(idA, 1), dataAt(0))
		wantErr(t, s.Clear(idA, withoutGuesses), ErrUnproven)
	})
	t.Run("the disk has lost a later write", func(t *testing.T) {
		s, m := memStore(t, idA)
		must(t, write(s, idA, access, 0, pattern(1, 2*bs)))
		must(t, write(s, idA, access, 0, pattern(2, 2*bs)))
		must(t, write(s, idA, access, bs, pattern(3, bs))) // its note replaces only that of block 0
		f, err := m.Open(s.layerName(idA, 1))
		must(t, err)
		_, err = f.WriteAt(pattern(2, 2*bs)[bs:], dataAt(1))
		must(t, err)
		wantErr(t, afterKill(t, s, m).Clear(idA, withoutGuesses), ErrUnproven)
	})
}

func TestANoteThatSurvivesAPowerCutPassesTheTrialButNeedsTheWarning(t *testing.T) {
	for name, c := range map[string]struct {
		data     []byte
		checksum []byte // the data that has the stored checksum
		want     error
	}{
		"new data":      {pattern(2, bs), pattern(1, bs), nil},
		"new checksum":  {pattern(1, bs), pattern(2, bs), nil},
		"other data":    {pattern(3, bs), pattern(2, bs), ErrUnproven},
		"blank instead": {make([]byte, bs), pattern(2, bs), ErrUnproven},
	} {
		t.Run(name, func(t *testing.T) {
			s, m := memStore(t, idA)
			must(t, write(s, idA, access, 0, pattern(1, bs)))
			if slices.Equal(c.checksum, pattern(1, bs)) {
				s = killedBeforeChecksums(t, s, m, func() { _ = write(s, idA, access, 0, pattern(2, bs)) })
			} else {
				must(t, write(s, idA, access, 0, pattern(2, bs)))
			}
			layer, err := m.Open(s.layerName(idA, 1))
			must(t, err)
			_, err = layer.WriteAt(c.data, dataAt(0))
			must(t, err)
			notes, err := m.Open("cs/" + notesName)
			must(t, errors.Join(err, layer.Sync(), notes.Sync(), m.SyncDir("cs"), m.SyncDir(path.Dir(s.layerName(idA, 1)))))
			m.Restart(true)
			s = afterKill(t, s, m)

			trial := withoutGuesses
			trial.Trial = true
			if err := s.Clear(idA, trial); !errors.Is(err, c.want) {
				t.Errorf("the trial returns %v, want %v", err, c.want)
			}
			wantErr(t, s.Clear(idA, withoutGuesses), ErrUnproven)
		})
	}
}
