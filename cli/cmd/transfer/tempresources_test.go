package transfer_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pstorage/cli/clitest"
	"pstorage/cli/cmd/transfer"
	"pstorage/cli/cmdutil"
	"pstorage/meta/metapb"
)

// nobody is a process id that no process has.
const nobody = 1 << 30

func TestSnapshotsOfCommandsThatWereKilledGoWithTheNextRun(t *testing.T) {
	s := clitest.NewSession(t)
	s.Run("", "create", "demo", "-s", "1M")
	env := &cmdutil.Env{Getenv: func(string) string { return s.Root }}
	here, err := env.Admin().ThisHost()
	if err != nil {
		t.Fatal(err)
	}
	host := here.ID
	describe := func(process int, host string) string {
		return fmt.Sprintf("taken by convert, process %d of %s", process, host)
	}
	for i, left := range []*metapb.Snapshot{
		{Description: describe(nobody, host)},
		{Description: describe(nobody, host), Name: "mine"},
		{Description: describe(os.Getpid(), host)},
		{Description: describe(nobody, host+"2")},
		{Description: transfer.TakenByExport},
		{},
	} {
		left.Id, left.Path = bytes.Repeat([]byte{byte(i)}, 16), "/demo"
		s.Meta.Snaps.All = append(s.Meta.Snaps.All, left)
	}
	if transfer.TakenNow(env, "convert") != s.Meta.Snaps.All[2].Description {
		t.Errorf("%q", transfer.TakenNow(env, "convert"))
	}
	transfer.DropAbandoned(t.Context(), env, s.Meta, "/demo")
	if len(s.Meta.Snaps.All) != 5 || s.Meta.Snaps.All[0].Name != "mine" {
		t.Errorf("there are %v", s.Meta.Snaps.All)
	}
}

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
		left := []transfer.TempResource{{Snapshot: s.Meta.Snaps.All[0].Id}, {Volume: "/half", Import: []byte("this one")}, {Volume: "/whole", Import: []byte("another")}, {File: partial}}
		if done {
			left = append(left, transfer.TempResource{Done: true})
		}
		for _, l := range left {
			if err := json.NewEncoder(&told).Encode(l); err != nil {
				t.Fatal(err)
			}
		}
		if r := s.Run(told.String(), transfer.CleanUpName); r.Code != cmdutil.ExitOK {
			t.Error(r)
		}
		_, err := os.Stat(partial)
		if gone := len(s.Meta.Snaps.All) == 0 && s.Meta.Files["/half"] == nil && os.IsNotExist(err); gone == done || s.Meta.Files["/whole"] == nil {
			t.Errorf("done %v: snapshots %v, volumes %v, file: %v", done, s.Meta.Snaps.All, s.Meta.Files, err)
		}
	}
}

func TestAConversionTakesThePlaceOfOneThatWasKilled(t *testing.T) {
	s := clitest.NewSession(t)
	i := &transfer.ImportRun{Env: &cmdutil.Env{}, Path: "/half", Meta: s.Meta}
	for _, c := range []struct {
		id      string
		holder  string
		removed bool
		code    int
	}{{transfer.ConversionPrefix + "12345678", "", true, cmdutil.ExitOK}, {transfer.ConversionPrefix + "12345678", "another convert", false, cmdutil.ExitRefused}, {"0123456789abcdef", "", false, cmdutil.ExitOK}} {
		f := &metapb.FileInfo{Path: i.Path, Holder: c.holder, Incoming: &metapb.Incoming{Snapshot: []byte(c.id)}}
		s.Meta.Files[i.Path] = f
		if removed, err := i.Abandoned(t.Context(), f); removed != c.removed || cmdutil.ExitCode(err) != c.code || (s.Meta.Files[i.Path] == nil) != c.removed {
			t.Errorf("%q, held by %q: removed %v, %v", c.id, c.holder, removed, err)
		}
	}
}

func TestADashIsStandardOutput(t *testing.T) {
	s := clitest.NewSession(t)
	t.Chdir(t.TempDir())
	r := s.Run("", "export", "nowhere@x", "-o", "-")
	if _, err := os.Lstat("-"); r.Code != cmdutil.ExitNotFound || err == nil {
		t.Errorf("exit %d, %s; a file is there: %v", r.Code, r.Err, err == nil)
	}
	if r := s.Run("", "export", "demo", "-o", "-", "--from", "-5"); !strings.Contains(r.Err, "it is for pipes") {
		t.Error(r)
	}
	if r := s.Run("", "export", "nowhere@x", "-o", "-", "--from", "512"); r.Code != cmdutil.ExitNotFound {
		t.Errorf("to a pipe from a byte on: exit %d, %s", r.Code, r.Err)
	}
}
