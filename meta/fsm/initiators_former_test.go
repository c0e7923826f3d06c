package fsm

import (
	"encoding/hex"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"pstorage/meta/fsm/fsmpb"
)

// lunWithLostPorts deletes a target whose LUN these ports have used, and creates both again. It
// returns the LUN's new file.
func lunWithLostPorts(t *testing.T, level uint64, ports ...string) (*bench, uint64) {
	t.Helper()
	b, file := lunOfLevel(t, level)
	b.opens(t, file, 0, true)
	mustDo(t, b, &fsmpb.SaveReservations{File: file, Revision: 1, Client: alice, Epoch: 1,
		Outsiders: &fsmpb.OutsiderList{Ports: ports[:1]}, Known: &fsmpb.KnownInitiators{Ports: ports[1:]}})
	x := b.targetNamed(t, "t")
	mustDo(t, b, &fsmpb.DeleteTarget{Name: x.Name, Revision: x.Revision, Volumes: []*fsmpb.VolumeEpoch{{File: file, Epoch: 1}}})
	x = must[*fsmpb.Target](t, b, &fsmpb.CreateTarget{Target: aTarget("t", "10.0.0.1")})
	x = must[*fsmpb.Target](t, b, &fsmpb.AddLun{Name: x.Name, Revision: x.Revision, Number: 1, Size: 1 << 30})
	return b, x.Luns[0].File
}

func (b *bench) wantFormer(t *testing.T, file uint64, want ...string) {
	t.Helper()
	_ = b.View(func(v *View) error {
		if got := FormerInitiators(v, file); !slices.Equal(got, want) {
			t.Errorf("former ports %q, want %q", got, want)
		}
		return nil
	})
}

func TestTheNextDiskOfALUNKnowsThePortsOfTheLast(t *testing.T) {
	b, file := lunWithLostPorts(t, SANLevel-1, "blocked", "a", "b")
	b.wantFormer(t, file)

	b, file = lunWithLostPorts(t, SANLevel, "blocked", "a", "b")
	b.wantFormer(t, file, "blocked", "a", "b")
	x := b.targetNamed(t, "t")
	x = must[*fsmpb.Target](t, b, &fsmpb.AddLun{Name: x.Name, Revision: x.Revision, Number: 2, Size: 1 << 30})
	b.wantFormer(t, x.Luns[1].File)

	must[*Granted](t, b, &fsmpb.Grant{File: file, Holder: &fsmpb.Holder{Id: alice}, Initiators: true})
	mustDo(t, b, &fsmpb.SaveReservations{File: file, Client: alice, Epoch: 1, Known: &fsmpb.KnownInitiators{Ports: []string{"a"}}})
	b.wantFormer(t, file, "blocked", "b")

	must[*File](t, b, &fsmpb.Reconciled{File: file, Epoch: 1, Client: alice})
	must[*Taken](t, b, takes(take(file, 1, 1, 1)))
	must[*File](t, b, &fsmpb.CloseFile{File: file, Epoch: 1, Client: alice, Clean: true})
	b.wantFormer(t, must[*File](t, b, &fsmpb.SwitchSnapshot{Id: snapID(1), File: file, Epoch: 1}).ID, "blocked", "b", "a")
	b.check(t)
}

func TestTheFormatOfClientRecordsIsPinned(t *testing.T) {
	b, _ := lunWithLostPorts(t, SANLevel, "port")
	mustDo(t, b, binds("volume", 1))
	var have strings.Builder
	records := b.dump()["cluster"]
	for _, key := range slices.Sorted(maps.Keys(records)) {
		if strings.HasPrefix(key, clientClaimPrefix) || strings.HasPrefix(key, formerLunPrefix) {
			fmt.Fprintf(&have, "%q\n%s", key, hex.Dump([]byte(records[key])))
		}
	}
	const golden = "testdata/clients.golden"
	if *update {
		if err := os.WriteFile(golden, []byte(have.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(golden); err != nil || have.String() != string(want) {
		t.Errorf("the format has changed (%v):\n%s, want\n%s", err, have.String(), want)
	}
}

func TestTheNextVolumeOfANameKnowsThePortsOfTheLast(t *testing.T) {
	for name, vacate := range map[string]func(f *File) any{
		"delete": func(f *File) any { return &fsmpb.RemoveNode{Path: f.Path, Epoch: 1} },
		"rename": func(f *File) any {
			return &fsmpb.Command{Command: &fsmpb.Command_Rename{Rename: &fsmpb.Rename{Folder: Root, Name: "f", NewFolder: Root, NewName: "old"}}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			b, f, _ := reconciled(t)
			mustDo(t, b, &fsmpb.SaveReservations{File: f.ID, Client: alice, Epoch: 1, Known: &fsmpb.KnownInitiators{Ports: []string{"a"}}})
			must[*File](t, b, &fsmpb.CloseFile{File: f.ID, Epoch: 1, Client: alice, Clean: true})
			mustDo(t, b, vacate(f))
			b.wantFormer(t, must[*File](t, b, &fsmpb.CreateNode{Path: "/f", Size: 1 << 20}).ID, "a")
			b.check(t)
		})
	}
}
