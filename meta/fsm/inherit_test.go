package fsm

import (
	"testing"

	"pstorage/meta/fsm/fsmpb"
)

// An older server would keep the attribute that the others remove.
func TestInheritingAgainNeedsItsLevel(t *testing.T) {
	c := &fsmpb.SetAttributes{Path: "/", Inherit: []string{"tier"}}
	if got := LevelOf(&fsmpb.Command{Command: &fsmpb.Command_SetAttributes{SetAttributes: c}}); got != 13 {
		t.Errorf("level %d", got)
	}
}
