package fsm

import (
	"errors"
	"fmt"
	"testing"

	"pstorage/meta/fsm/fsmpb"
)

func TestAVolumeMovesWithOneResource(t *testing.T) {
	b := withServing(t)
	export := func(name, address string) *fsmpb.SetExport {
		return &fsmpb.SetExport{Export: &fsmpb.Export{Name: name, Path: "/v", Address: address}}
	}
	mustDo(t, b, &fsmpb.CreateNode{Path: "/v", Size: 1 << 20})
	mustDo(t, b, export("first", "10.0.0.2"))
	mustDo(t, b, export("older", "10.0.0.3")) // as members of a lower level decide
	if err := b.change(func(tx *txn) { tx.setLevel(exclusiveLevel) }); err != nil {
		t.Fatal(err)
	}
	mustDo(t, b, export("older", "10.0.0.4"))
	mustDo(t, b, export("follower", ""))
	mustDo(t, b, withParts("reader", &fsmpb.Part{Kind: VolumePart, Name: "v@nightly"}))
	for _, c := range []any{
		export("second", "10.0.0.5"),
		export("follower", "10.0.0.5"),
		withParts("r", &fsmpb.Part{Kind: VolumePart, Name: "v"}),
		withParts("r", &fsmpb.Part{Kind: MountPart, Name: "/v", At: "/srv"}),
		&fsmpb.AddLun{Name: TargetPrefix + "t", Revision: 1, Number: 1, Size: 1 << 20, Disk: "/v"},
	} {
		if _, err := b.do(c); !errors.Is(err, ErrInUse) {
			t.Errorf("%v: %v", c, err)
		}
	}
	var shared string
	err := b.View(func(v *View) error { shared = fmt.Sprint(v.SharedVolumes()); return nil })
	if err != nil || shared != "map[/v:[nbd:first nbd:older]]" {
		t.Errorf("shared: %s, %v", shared, err)
	}
}

func TestATargetDoesNotTakeTheISCSINameOfAVolume(t *testing.T) {
	b := newBench(t)
	b.level(t, exclusiveLevel)
	mustDo(t, b, &fsmpb.CreateNode{Path: "/My_Disk", Size: 1 << 20})
	if _, err := b.do(&fsmpb.CreateTarget{Target: aTarget("my-disk", "10.0.0.1")}); !errors.Is(err, ErrInUse) {
		t.Error(err)
	}
	mustDo(t, b, &fsmpb.CreateTarget{Target: aTarget("my-disk2", "10.0.0.1")})
}
