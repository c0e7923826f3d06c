package fsm

import (
	"encoding/hex"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm/fsmpb"
)

var update = flag.Bool("update", false, "write the golden file")

// lunOfLevel returns the file of a LUN in a cluster of a level.
func lunOfLevel(t *testing.T, level uint64) (*bench, uint64) {
	t.Helper()
	b := newBench(t)
	b.level(t, level)
	must[*fsmpb.Server](t, b, &fsmpb.CreateServer{})
	made := must[*fsmpb.Target](t, b, &fsmpb.CreateTarget{Target: aTarget("t", "10.0.0.1")})
	x := must[*fsmpb.Target](t, b, &fsmpb.AddLun{Name: made.Name, Revision: made.Revision, Number: 1, Size: 1 << 30})
	return b, x.Luns[0].File
}

// knownTo returns the initiator ports that have identified a file, and whether the list is
// complete.
func (b *bench) knownTo(t *testing.T, file uint64) (ports []string, all bool) {
	t.Helper()
	err := b.View(func(v *View) error {
		r, err := v.Reservations(file)
		ports, all = r.GetKnown(), v.KnowsAllInitiators(file)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return ports, all
}

// opens makes a client take the file's lease, which records initiators or does not, and names one.
func (b *bench) opens(t *testing.T, file, epoch uint64, keeps bool) {
	t.Helper()
	must[*Granted](t, b, &fsmpb.Grant{File: file, Epoch: epoch, Holder: &fsmpb.Holder{Id: alice}, Initiators: keeps})
	if _, all := b.knownTo(t, file); all {
		must[*fsmpb.Reservations](t, b, &fsmpb.SaveReservations{File: file, Revision: epoch, Client: alice, Epoch: epoch + 1,
			Known: &fsmpb.KnownInitiators{Ports: []string{fmt.Sprint("host ", epoch)}}})
	}
}

func TestInitiatorsAreAllKnownWhileEachHolderKeepsThem(t *testing.T) {
	for name, x := range map[string]struct {
		level  uint64
		keeps  []bool // each holder
		known  []string
		all    bool
		change any
	}{
		"never used":         {level: Level, all: true},
		"used":               {level: Level, keeps: []bool{true, true}, known: []string{"host 1"}, all: true},
		"of an old cluster":  {level: initiatorLevel - 1, keeps: []bool{false}},
		"an earlier version": {level: Level, keeps: []bool{true, false, true}},
		"recovered":          {level: Level, keeps: []bool{true}, known: []string{"host 0"}, change: &fsmpb.Recovered{Id: 1}},
		"too many": {level: Level, keeps: []bool{true}, change: &fsmpb.SaveReservations{File: 0,
			Revision: 1, Client: alice, Epoch: 1, Known: &fsmpb.KnownInitiators{More: true}}},
	} {
		t.Run(name, func(t *testing.T) {
			b, file := lunOfLevel(t, x.level)
			for i, keeps := range x.keeps {
				b.opens(t, file, uint64(i), keeps)
			}
			if save, is := x.change.(*fsmpb.SaveReservations); is {
				save.File = file
			}
			if x.change != nil {
				mustDo(t, b, &fsmpb.SetMember{Id: "1"})
				mustDo(t, b, x.change)
			}
			if known, all := b.knownTo(t, file); !slices.Equal(known, x.known) || all != x.all {
				t.Errorf("known to %q, to no others: %v", known, all)
			}
			b.check(t)
		})
	}
}

// Initiators have identified the volume as it was before the switch.
func TestNobodyKnowsAVolumeThatWasSwitchedToASnapshot(t *testing.T) {
	b, file := lunOfLevel(t, Level)
	b.opens(t, file, 0, true)
	must[*File](t, b, &fsmpb.Reconciled{File: file, Epoch: 1, Client: alice})
	must[*Taken](t, b, takes(take(file, 1, 1, 1)))
	must[*File](t, b, &fsmpb.CloseFile{File: file, Epoch: 1, Client: alice, Clean: true})
	f := must[*File](t, b, &fsmpb.SwitchSnapshot{Id: snapID(1), File: file, Epoch: 1})
	if known, all := b.knownTo(t, f.ID); len(known) > 0 || !all {
		t.Errorf("known to %q, to no others: %v", known, all)
	}
	b.check(t)
}

func TestARollbackBlocksTheInitiatorsThatKnewTheVolume(t *testing.T) {
	const blocked, fixed, random = "a,i,0x00023d000001", "b,i,0x400001370000", "c,i,0x80c1a2b30000"
	for level, want := range map[uint64][]string{SANLevel - 1: {blocked}, SANLevel: {blocked, fixed}} {
		b, file := lunOfLevel(t, level)
		b.opens(t, file, 0, true)
		mustDo(t, b, &fsmpb.SaveReservations{File: file, Revision: 1, Client: alice, Epoch: 1,
			Outsiders: &fsmpb.OutsiderList{Ports: []string{blocked}}, Known: &fsmpb.KnownInitiators{Ports: []string{fixed, random}}})
		must[*File](t, b, &fsmpb.Reconciled{File: file, Epoch: 1, Client: alice})
		must[*Taken](t, b, takes(take(file, 1, 1, 1)))
		must[*File](t, b, &fsmpb.CloseFile{File: file, Epoch: 1, Client: alice, Clean: true})
		f := must[*File](t, b, &fsmpb.SwitchSnapshot{Id: snapID(1), File: file, Epoch: 1})
		err := b.View(func(v *View) error {
			r, err := v.Reservations(f.ID)
			if !slices.Equal(r.GetOutsiders(), want) {
				t.Errorf("level %d: blocked %q, want %q", level, r.GetOutsiders(), want)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		b.check(t)
	}
}

func TestKnownInitiatorsNeedTheLevel(t *testing.T) {
	for _, c := range []*fsmpb.Command{
		{Command: &fsmpb.Command_Grant{Grant: &fsmpb.Grant{Initiators: true}}},
		{Command: &fsmpb.Command_SaveReservations{SaveReservations: &fsmpb.SaveReservations{Known: &fsmpb.KnownInitiators{}}}},
	} {
		if got := LevelOf(c); got != initiatorLevel {
			t.Errorf("%v: level %d", c, got)
		}
	}
	b, file := lunOfLevel(t, Level)
	b.opens(t, file, 0, true)
	b.refused(t, &fsmpb.SaveReservations{File: file, Revision: 1, Client: alice, Epoch: 1,
		Known: &fsmpb.KnownInitiators{Ports: make([]string, MaxKnownInitiators+1)}}, ErrInvalid)
}

// Every later version has to read the initiators in the log and in the state.
func TestTheFormatOfKnownInitiatorsIsPinned(t *testing.T) {
	ports := []string{"iqn.2014-04.com.example:a,i,0x00023d000001", "b"}
	var have strings.Builder
	for _, m := range []proto.Message{
		&fsmpb.Grant{File: 16, Epoch: 1, Initiators: true},
		&fsmpb.SaveReservations{File: 16, Epoch: 2, Known: &fsmpb.KnownInitiators{Ports: ports, More: true}},
		&fsmpb.Node{Epoch: 2, Initiators: 1},
		&fsmpb.Reservations{Revision: 1, Known: ports},
	} {
		b, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(&have, "%s\n%s", m.ProtoReflect().Descriptor().Name(), hex.Dump(b))
	}
	golden := "testdata/initiators.golden"
	if *update {
		if err := os.WriteFile(golden, []byte(have.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	if have.String() != string(want) {
		t.Errorf("the format has changed:\n%s, want\n%s", have.String(), want)
	}
}
