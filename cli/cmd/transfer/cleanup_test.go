package transfer_test

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"pstorage/admin"
	"pstorage/cli/clitest"
	"pstorage/cli/cmdutil"
	"pstorage/meta/metapb"
)

func TestWhatOutlivesACommandTakesAwayWhatThatHasLeft(t *testing.T) {
	for _, done := range []bool{false, true} {
		s := clitest.NewSession(t)
		s.Run("", "create", "demo", "-s", "1M")
		s.Run("", "snapshot", "create", "demo")
		s.Run("", "create", "half", "-s", "1M")
		s.Run("", "create", "whole", "-s", "1M")
		s.Meta.Files["/half"].Incoming = &metapb.Incoming{Snapshot: []byte("this one")}
		s.Meta.Files["/half"].Holder = "who was killed"
		partial := filepath.Join(s.Root, "x.partial")
		if err := os.WriteFile(partial, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		var told bytes.Buffer
		left := []admin.TempResource{
			{Snapshot: s.Meta.Snaps.All[0].Id}, {Volume: "/half", Import: []byte("this one")}, {Volume: "/whole", Import: []byte("another")},
			{File: partial},
		}
		for _, l := range left {
			if err := json.NewEncoder(&told).Encode(l); err != nil {
				t.Fatal(err)
			}
		}
		if done {
			told.WriteString(`{"done":true}`)
		}
		if r := s.Run(told.String(), "clean-up"); r.Code != cmdutil.ExitOK {
			t.Error(r)
		}
		_, err := os.Stat(partial)
		if gone := len(s.Meta.Snaps.All) == 0 && s.Meta.Files["/half"] == nil && os.IsNotExist(err); gone == done || s.Meta.Files["/whole"] == nil {
			t.Errorf("done %v: snapshots %v, volumes %v, file: %v", done, s.Meta.Snaps.All, s.Meta.Files, err)
		}
	}
}
