package fsm

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"

	"pstorage/meta/fsm/fsmpb"
)

// withQuotaTree returns a machine with the directories /p/d/q/in and /other, and no quota.
func withQuotaTree(t *testing.T) *bench {
	b := newBench(t)
	mustDo(t, b, member("1", Level))
	mustDo(t, b, &fsmpb.RaiseLevel{Level: accessLevel})
	for _, path := range []string{"/p", "/p/d", "/p/d/q", "/p/d/q/in", "/other"} {
		must[*File](t, b, &fsmpb.CreateNode{Path: path, Directory: true})
	}
	return b
}

func renameIn(directory uint64, from, to string, how uint32, restricted bool) *fsmpb.Rename {
	return &fsmpb.Rename{Folder: directory, Name: from, NewFolder: directory, NewName: to, How: how, Restricted: restricted}
}

func TestAClientCannotMoveAQuotaWithItsAncestor(t *testing.T) {
	b := withQuotaTree(t)
	q := must[*File](t, b, &fsmpb.SetQuota{Path: "/p/d/q", Limit: gib})
	b.refused(t, renameIn(Root, "p", "new", renameKeep, true), ErrRestricted)
	b.refused(t, renameIn(b.at(t, "/p").ID, "d", "new", renameKeep, true), ErrRestricted)
	b.refused(t, renameIn(Root, "p", "other", renameExchange, true), ErrRestricted)
	b.refused(t, renameIn(Root, "other", "p", renameExchange, true), ErrRestricted)
	must[*File](t, b, renameIn(Root, "other", "beside", renameKeep, true))
	must[*File](t, b, renameIn(q.ID, "in", "inside", renameKeep, true))
	must[*File](t, b, renameIn(Root, "p", "by-admin", renameKeep, false))
}

// Members batch entries differently, and must still agree on each result.
func TestARenameSeesTheQuotasOfItsOwnBatch(t *testing.T) {
	b := withQuotaTree(t)
	for _, limit := range []uint64{gib, 0} {
		results := b.ApplyBatch([]*raft.Log{
			entry(b.index+1, &fsmpb.SetQuota{Path: "/p/d/q", Limit: limit}),
			entry(b.index+2, renameIn(Root, "p", "new", renameKeep, true)),
		})
		b.index += 2
		if err, _ := results[1].(error); limit != 0 && !errors.Is(err, ErrRestricted) || limit == 0 && err != nil {
			t.Errorf("rename after a quota of %d: %v", limit, err)
		}
	}
}
