package consensus

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"pstorage/meta/fsm"
)

// A server that has just started has applied nothing, and must still know which chunk servers to
// ask whether its log is complete (R14).
func TestAnEmptyStateKeepsTheListOfChunkServers(t *testing.T) {
	dir := t.TempDir()
	machine, err := fsm.New(filepath.Join(dir, MachineFile))
	if err != nil {
		t.Fatal(err)
	}
	defer machine.Close()
	if err := os.WriteFile(filepath.Join(dir, ChunkServersFile), []byte(`["chunk server 1025"]`), 0o600); err != nil {
		t.Fatal(err)
	}
	p := &Prover{config: ProverConfig{Dir: dir}, node: &Node{Machine: machine}}
	if err := p.writeChunkServers(); err != nil {
		t.Fatal(err)
	}
	if names := ReadChunkServers(dir); !slices.Equal(names, []string{ChunkServerName(1025)}) {
		t.Errorf("the list has %q", names)
	}
}
