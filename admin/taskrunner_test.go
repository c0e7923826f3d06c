package admin

import (
	"fmt"
	"slices"
	"testing"

	"pstorage/admin/views"
	"pstorage/meta/metapb"
)

func TestTokensTakeTurnsAtRunningTasks(t *testing.T) {
	for tokens, want := range map[string]string{"": "[]", "aaaaa": "[1 2 3 4]", "aaaaabbc": "[1 6 8 2]"} {
		var unfinished []*metapb.Task
		for i, token := range slices.Backward([]byte(tokens)) {
			unfinished = append(unfinished, &metapb.Task{Id: uint64(i + 1), TokenId: []byte{token}})
		}
		if got := fmt.Sprint(views.Map(dueTasks(unfinished), (*metapb.Task).GetId)); got != want {
			t.Errorf("%q: got %s, want %s", tokens, got, want)
		}
	}
}
