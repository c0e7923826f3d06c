package fsm

import (
	"bytes"
	"errors"
	"os"
	"testing"

	"github.com/hashicorp/raft"
	bolt "go.etcd.io/bbolt"
	"google.golang.org/protobuf/proto"

	"pstorage/internal/boltsum"
	"pstorage/meta/fsm/fsmpb"
)

func viewOrPanic(m *Machine) (err error) {
	defer func() { err, _ = recover().(error) }()
	_ = m.View(func(v *View) error { _, _, err := v.find("/intact"); return err })
	return nil
}

func applyRemoval(m *Machine) error {
	data, _ := proto.Marshal(&fsmpb.Command{Command: &fsmpb.Command_Remove{Remove: &fsmpb.RemoveNode{Path: "/intact"}}})
	err, _ := m.Apply(&raft.Log{Index: 1 << 20, Data: data}).(error)
	return err
}

func takeSnapshot(m *Machine) error {
	s, err := m.Snapshot()
	if err != nil {
		return err
	}
	defer s.Release()
	return s.Persist(&sink{})
}

func TestAMachineStopsAtTheFirstUseOfADamagedRecord(t *testing.T) {
	for damage, spoil := range map[string]func(data []byte, newerMeta int){
		"a key has changed": func(data []byte, _ int) {
			for at := 0; at+7 <= len(data); at++ {
				if bytes.HasPrefix(data[at:], []byte("intact\x00")) {
					data[at]++
				}
			}
		},
		"the newer meta page is zeroed": func(data []byte, newerMeta int) { clear(data[newerMeta:][:512]) },
	} {
		for use, try := range map[string]func(*Machine) error{"read": viewOrPanic, "entry": applyRemoval, "snapshot": takeSnapshot} {
			b, _ := opened(t, 3, 2)
			mustDo(t, b, &fsmpb.CreateNode{Path: "/intact", Directory: true})
			data, readErr := os.ReadFile(b.path)
			file, err := os.OpenFile(b.path, os.O_WRONLY, 0)
			viewErr := b.db.View(func(tx *bolt.Tx) error { spoil(data, tx.ID()%2*b.db.Info().PageSize); return nil })
			_, writeErr := file.Write(data)
			if err := errors.Join(readErr, err, viewErr, writeErr, file.Close()); err != nil {
				t.Fatal(err)
			}
			if err := try(b.Machine); !errors.Is(err, boltsum.ErrDamaged) || b.Broken() == nil {
				t.Errorf("%s: the %s returns %v, and the machine %v", damage, use, err, b.Broken())
			}
		}
	}
}
