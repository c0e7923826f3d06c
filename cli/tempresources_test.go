package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pstorage/meta/metapb"
)

// nobody is a process id that no process has.
const nobody = 1 << 30

func TestSnapshotsOfCommandsThatWereKilledGoWithTheNextRun(t *testing.T) {
	s := newSession(t)
	s.run("", "create", "demo", "-s", "1M")
	a := &app{env: func(string) string { return s.root }}
	here, err := a.thisHost()
	if err != nil {
		t.Fatal(err)
	}
	host := here.id
	describe := func(process int, host string) string {
		return fmt.Sprintf("taken by convert, process %d of %s", process, host)
	}
	for i, left := range []*metapb.Snapshot{
		{Description: describe(nobody, host)},
		{Description: describe(nobody, host), Name: "mine"},
		{Description: describe(os.Getpid(), host)},
		{Description: describe(nobody, host+"2")},
		{Description: takenByExport},
		{},
	} {
		left.Id, left.Path = bytes.Repeat([]byte{byte(i)}, 16), "/demo"
		s.meta.snaps.all = append(s.meta.snaps.all, left)
	}
	if a.takenNow("convert") != s.meta.snaps.all[2].Description {
		t.Errorf("%q", a.takenNow("convert"))
	}
	a.dropAbandoned(t.Context(), s.meta, "/demo")
	if len(s.meta.snaps.all) != 5 || s.meta.snaps.all[0].Name != "mine" {
		t.Errorf("there are %v", s.meta.snaps.all)
	}
}

func TestWhatOutlivesACommandTakesAwayWhatThatHasLeft(t *testing.T) {
	for _, done := range []bool{false, true} {
		s := newSession(t)
		s.run("", "create", "demo", "-s", "1M")
		s.run("", "snapshot", "create", "demo")
		s.run("", "create", "half", "-s", "1M")
		s.run("", "create", "whole", "-s", "1M")
		s.meta.files["/half"].Incoming = &metapb.Incoming{Snapshot: []byte("this one")}
		s.meta.files["/half"].Holder = "who was killed"
		partial := filepath.Join(s.root, "x.partial")
		if err := os.WriteFile(partial, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		var told bytes.Buffer
		left := []tempResource{{Snapshot: s.meta.snaps.all[0].Id}, {Volume: "/half", Import: []byte("this one")}, {Volume: "/whole", Import: []byte("another")}, {File: partial}}
		if done {
			left = append(left, tempResource{Done: true})
		}
		for _, l := range left {
			if err := json.NewEncoder(&told).Encode(l); err != nil {
				t.Fatal(err)
			}
		}
		if r := s.run(told.String(), cleanUpName); r.code != exitOK {
			t.Error(r)
		}
		_, err := os.Stat(partial)
		if gone := len(s.meta.snaps.all) == 0 && s.meta.files["/half"] == nil && os.IsNotExist(err); gone == done || s.meta.files["/whole"] == nil {
			t.Errorf("done %v: snapshots %v, volumes %v, file: %v", done, s.meta.snaps.all, s.meta.files, err)
		}
	}
}

func TestAnIncompleteFileIsOneCommands(t *testing.T) {
	name := filepath.Join(t.TempDir(), "x.partial")
	f, err := claimPartial(name)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := claimPartial(name); exitCode(err) != exitRefused {
		t.Error("twice:", err)
	}
	if err := removeAbandoned(name); !errors.Is(err, errClaimed) || !isStill(name, f) {
		t.Error("it was removed from under its command:", err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	if f, err = claimPartial(name); err != nil {
		t.Error("what nobody is at any more:", err)
	}
	f.Close()
	if err := removeAbandoned(name); err != nil || isStill(name, f) {
		t.Error("it is left:", err)
	}
}

func TestAConversionTakesThePlaceOfOneThatWasKilled(t *testing.T) {
	s := newSession(t)
	i := &importRun{app: &app{}, path: "/half", meta: s.meta}
	for _, c := range []struct {
		id      string
		holder  string
		removed bool
		code    int
	}{{conversionPrefix + "12345678", "", true, exitOK}, {conversionPrefix + "12345678", "another convert", false, exitRefused}, {"0123456789abcdef", "", false, exitOK}} {
		f := &metapb.FileInfo{Path: i.path, Holder: c.holder, Incoming: &metapb.Incoming{Snapshot: []byte(c.id)}}
		s.meta.files[i.path] = f
		if removed, err := i.abandoned(t.Context(), f); removed != c.removed || exitCode(err) != c.code || (s.meta.files[i.path] == nil) != c.removed {
			t.Errorf("%q, held by %q: removed %v, %v", c.id, c.holder, removed, err)
		}
	}
}

func TestADashIsStandardOutput(t *testing.T) {
	s := newSession(t)
	t.Chdir(t.TempDir())
	r := s.run("", "export", "nowhere@x", "-o", "-")
	if _, err := os.Lstat("-"); r.code != exitNotFound || err == nil {
		t.Errorf("exit %d, %s; a file is there: %v", r.code, r.err, err == nil)
	}
	if r := s.run("", "export", "demo", "-o", "-", "--from", "-5"); !strings.Contains(r.err, "it is for pipes") {
		t.Error(r)
	}
	if r := s.run("", "export", "nowhere@x", "-o", "-", "--from", "512"); r.code != exitNotFound {
		t.Errorf("to a pipe from a byte on: exit %d, %s", r.code, r.err)
	}
}
