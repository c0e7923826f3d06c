package fsm

import (
	"bytes"
	"errors"
	"os"
	"testing"

	"pstorage/internal/boltsum"
	"pstorage/meta/fsm/fsmpb"
)

func TestADamagedDatabaseNeverBecomesASnapshot(t *testing.T) {
	for _, overwritten := range []bool{false, true} {
		b, _ := opened(t, 3, 2)
		mustDo(t, b, &fsmpb.CreateNode{Path: "/intact", Directory: true})
		data, readErr := os.ReadFile(b.path)
		file, err := os.OpenFile(b.path, os.O_WRONLY, 0)
		if err := errors.Join(readErr, err); err != nil {
			t.Fatal(err)
		}
		_, err = file.Write(bytes.ReplaceAll(data, []byte("intact"), []byte("intacu")))
		if err := errors.Join(err, file.Close()); err != nil {
			t.Fatal(err)
		}
		if overwritten {
			mustDo(t, b, &fsmpb.RemoveNode{Path: "/intacu"})
		}
		s, err := b.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Persist(&sink{}); !errors.Is(err, boltsum.ErrDamaged) || b.Broken() == nil {
			t.Errorf("overwritten: %v: the snapshot returns %v, and the machine %v", overwritten, err, b.Broken())
		}
		s.Release()
	}
}
