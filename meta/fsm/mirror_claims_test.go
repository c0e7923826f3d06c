package fsm

import (
	"strings"
	"testing"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/mirrorpb"
)

func committingWriters(point byte, client string, names ...string) *fsmpb.Command {
	c, writers := committing(point), &mirrorpb.Writers{}
	for _, name := range names {
		writers.List = append(writers.List, &mirrorpb.Writers_Writer{Name: name, Client: client})
	}
	c.GetChangeMirror().Writers = writers
	return c
}

func TestAPeersWritersReachNoVolumeOutsideItsMirror(t *testing.T) {
	b := treeBench(t)
	mustDo(t, b, &fsmpb.CreateNode{Path: "/own", Size: 1000})
	b.receiveTree(t, treeOffer(1, 2, "two", memberEntry("/d/a", 0x10, 1)))
	commit := committingWriters(2, "10.0.0.7", "west/d/a", "own", "omitted-export")
	if level := LevelOf(commit); level != ClaimLevel {
		t.Errorf("it needs level %d", level)
	}
	b.refused(t, committingWriters(2, "line\nbreak", "west/d/a"), ErrInvalid)
	b.refused(t, committingWriters(2, "10.0.0.7", strings.Repeat("x", maxWritersSize)), ErrInvalid)
	mustDo(t, b, commit)
	mustDo(t, b, mirrorCommand(&mirrorpb.Change{Step: &mirrorpb.Change_Promote_{Promote: &mirrorpb.Change_Promote{Force: true}}}))
	b.check(t)
	err := b.View(func(v *View) error {
		for name, blocked := range map[string]bool{"west/d/a": true, "own": false, "omitted-export": true} {
			if all := ClaimsOf(v).Named(name); (len(all) == 1 && all[0].Stale) != blocked {
				t.Errorf("%s has the claims %v", name, all)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
