package meta

import (
	"path/filepath"
	"slices"
	"testing"

	"pstorage/meta/fsm"
	"pstorage/meta/internal/consensus"
)

// A server that has just started has applied nothing, and must still know which chunk servers to
// ask whether its log is complete (R14).
func TestAnEmptyStateKeepsTheListOfChunkServers(t *testing.T) {
	dir := t.TempDir()
	machine, err := fsm.New(filepath.Join(dir, machineFile))
	if err != nil {
		t.Fatal(err)
	}
	defer machine.Close()
	if err := writeWhole(dir, chunkServersFile, []byte(`["chunk server 1025"]`)); err != nil {
		t.Fatal(err)
	}
	s := &Server{config: Config{Dir: dir}, node: &consensus.Node{Machine: machine}}
	if err := s.writeChunkServers(); err != nil {
		t.Fatal(err)
	}
	if names := readChunkServers(dir); !slices.Equal(names, []string{chunkServerName(1025)}) {
		t.Errorf("the list has %q", names)
	}
}
