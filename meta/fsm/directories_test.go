package fsm

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"pstorage/meta/fsm/fsmpb"
)

// tenancy is the directory /p/old, which has no entries but a kept snapshot, a task and a token.
type tenancy struct {
	*bench
	parent, old uint64
}

func newTenancy(t *testing.T) tenancy {
	b, _, _ := reconciled(t)
	mkdir := func(path string) uint64 { return must[*File](t, b, &fsmpb.CreateNode{Path: path, Directory: true}).ID }
	parent, old := mkdir("/p"), mkdir("/p/old")
	mkdir("/p/other")
	mustDo(t, b, &fsmpb.SetQuota{Path: "/p/old", Limit: 1 << 30})
	mustDo(t, b, apiToken("t", RoleProvisioner, "/p/old"))
	b.snap(t, must[*File](t, b, &fsmpb.CreateNode{Path: "/p/old/v", Size: 1 << 20}), 1)
	mustDo(t, b, &fsmpb.StartTask{Kind: TaskFlatten, Path: "/p/old/v"})
	b.removeDeferred(t, "/p/old/v", true)
	mustDo(t, b, &fsmpb.RecordEvents{Events: []*fsmpb.Event{{Code: "volume-removed"}}})
	return tenancy{b, parent, old}
}

// paths returns the paths of the kept snapshot's volume and of the task, and the token's directory.
func (b tenancy) paths(t *testing.T) (paths string) {
	b.check(t)
	b.inspect(t, func(v *View) {
		paths = fmt.Sprint(v.Path(v.snapshot(snapID(1)).File), ", ", v.Tasks(false)[0].Path, ", ", v.APIToken(tokenHash("t")).GetDirectory())
	})
	return paths
}

func TestANewDirectoryInheritsNothingFromAnEarlierOne(t *testing.T) {
	mkdir := func(path string) any { return &fsmpb.CreateNode{Path: path, Directory: true} }
	const orphaned = "/p/old:v (deleted), /p/old:v, "
	for _, c := range []struct {
		name     string
		commands func(tenancy) []any
		want     string
	}{
		{"rm", func(tenancy) []any { return []any{&fsmpb.RemoveNode{Path: "/p/old"}, mkdir("/p/old")} }, orphaned},
		{"rmdir in a mount", func(b tenancy) []any {
			return []any{&fsmpb.RemoveName{Folder: b.parent, Name: "old", Directory: true}, mkdir("/p/old")}
		}, orphaned},
		{"rm of the parent", func(tenancy) []any {
			return []any{&fsmpb.RemoveNode{Path: "/p/old"}, &fsmpb.RemoveNode{Path: "/p/other"}, &fsmpb.RemoveNode{Path: "/p"}, mkdir("/p"), mkdir("/p/old")}
		}, "/p:old:v (deleted), /p:old:v, "},
		{"rename over it", func(b tenancy) []any {
			return []any{&fsmpb.Rename{Folder: b.parent, Name: "other", NewFolder: b.parent, NewName: "old", Replaced: &fsmpb.RemoveName{Id: b.old}}}
		}, orphaned},
		{"rename", func(b tenancy) []any {
			return []any{&fsmpb.Rename{Folder: b.parent, Name: "old", NewFolder: Root, NewName: "new"}, mkdir("/p/old")}
		}, "/new/v (deleted), /new/v, /new"},
		{"rename of the parent", func(tenancy) []any {
			return []any{renameIn(Root, "p", "q", renameKeep, false), mkdir("/p"), mkdir("/p/old")}
		}, "/q/old/v (deleted), /q/old/v, /q/old"},
		{"exchange", func(b tenancy) []any { return []any{renameIn(b.parent, "other", "old", renameExchange, false)} },
			"/p/other/v (deleted), /p/other/v, /p/other"},
	} {
		t.Run(c.name, func(t *testing.T) {
			b, batched := newTenancy(t), newBench(t)
			b.copyTo(t, batched)
			var batch []*raft.Log
			for _, command := range c.commands(b) {
				mustDo(t, b.bench, command)
				batch = append(batch, b.log[len(b.log)-1])
			}
			if got := b.paths(t); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
			b.inspect(t, func(v *View) {
				page, err := v.SearchSnapshots(Search{Path: "/p/old", Recursive: true, Limit: 1}, SnapshotPosition{})
				if err != nil || len(page.Snapshots) > 0 || len(v.Deletions("/p/old")) > 0 {
					t.Errorf("the new directory has snapshots: %v, %v", page, err)
				}
				if token := v.APIToken(tokenHash("t")); token != nil && token.EventsAfter != v.LastEvent() {
					t.Errorf("the token sees earlier events: %v", token)
				}
			})
			if quotas := b.at(t, "/p/old").Quotas; len(quotas) > 0 {
				t.Errorf("the new directory has quotas: %v", quotas)
			}
			batched.ApplyBatch(batch)
			if d := Difference(b.dump(), batched.dump()); d != "" {
				t.Errorf("in one batch: %s", d)
			}
		})
	}
}

func TestTheNamesOfOrphansAreBounded(t *testing.T) {
	b, long := newTenancy(t), strings.Repeat("d", MaxName)
	mustDo(t, b.bench, renameIn(b.parent, "old", long, renameKeep, false))
	mustDo(t, b.bench, &fsmpb.RemoveNode{Path: "/p/" + long})
	if got := b.paths(t); got != "/p/v (deleted), /p/v, " {
		t.Error(got)
	}
}
