package consensus

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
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

// A standby may lack entries that the silent voter has committed, and may have uncommitted entries
// that no candidate has (R14).
func TestTheReplyOfAStandbyProvesNothing(t *testing.T) {
	a := replies{from: map[string]bool{}}
	a.take("b", &metapb.MembersReply{Id: 2, Term: 3, Last: &metapb.Position{Term: 3, Index: 10}}, "a")
	a.take("d", &metapb.MembersReply{Id: 4, Term: 4, Last: &metapb.Position{Term: 4, Index: 11}, Nonvoter: true}, "a")
	if len(a.from) != 1 || a.reach != (Mark{3, 10}) || a.term != 4 {
		t.Errorf("got %+v", a)
	}
}

func TestTheTermIsRaisedOnceWhateverTheClockSays(t *testing.T) {
	const now, future = 1_800_000_000, 1_900_000_000
	for name, c := range map[string]struct {
		clock       int64
		known, want uint64
	}{
		"never raised":           {now, 7, now},
		"just raised by another": {now, now - 1, now - 1},
		"a clock was ahead":      {now, future, eraLength + now},
		"ahead in a later era":   {now, eraLength + future, 2*eraLength + now},
		"behind in a later era":  {now, eraLength + 7, eraLength + now},
		"this clock was reset":   {-1, now, eraLength},
	} {
		var p Prover
		for _, known := range []uint64{c.known, c.known, c.want, c.want + 1} { // the others follow, and hold an election
			if got := p.termAbove(known, time.Unix(c.clock, 0)); got != max(known, c.want) {
				t.Errorf("%s: term %d after %d, want %d", name, got, known, max(known, c.want))
			}
		}
	}
}

// A server that is restored from a backup and asks a member that was offline knows only the term
// from before its earlier starts (R14term).
func TestATermExceedsForgottenOnesAfterAWrongDate(t *testing.T) {
	const future, elections = 1_900_000_000, 10
	now, forgotten := time.Unix(1_800_000_000, 0), uint64(future)
	for range 3 {
		forgotten = new(Prover).termAbove(forgotten, now) + elections
		now = now.Add(time.Hour)
		if got := new(Prover).termAbove(future, now); got <= forgotten {
			t.Errorf("term %d does not exceed %d", got, forgotten)
		}
	}
}
