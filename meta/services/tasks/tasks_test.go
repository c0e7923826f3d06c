package tasks

import (
	"slices"
	"testing"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
)

func TestTokensTakeTurnsAtRunningTasks(t *testing.T) {
	for _, c := range []struct{ kind, tokens, want string }{
		{fsm.TaskFlatten, "", ""}, {fsm.TaskFlatten, "aaaaa", "1234"}, {fsm.TaskFlatten, "aaaaabbc", "1682"},
		{fsm.TaskBackup, "aaaaabbc", "16827345"},
	} {
		unfinished := []*fsmpb.Task{{Id: 9, Kind: fsm.TaskRestore}}
		for i, token := range slices.Backward([]byte(c.tokens)) {
			unfinished = append(unfinished, &fsmpb.Task{Id: uint64(i + 1), Kind: c.kind, TokenId: []byte{token}})
		}
		got := ""
		for _, j := range dueJobs(c.kind, unfinished) {
			got += j.Key
		}
		if got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
