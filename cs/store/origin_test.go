package store

import (
	"strings"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
)

func TestTheOriginOfAFileSurvivesAPowerFailure(t *testing.T) {
	m := disktest.NewMem(1)
	m.Forgets(true)
	created(t, m, "cs")
	s := opened(t, m, "cs", Options{})
	prepare := func(index uint32, origin string) error {
		p := preparation(chunk.ID{File: idA.File, Index: index})
		p.Origin = origin
		return s.Prepare([]Preparation{p})[0]
	}
	for index, origin := range []string{"first", "second", ""} {
		must(t, prepare(uint32(index), origin))
	}
	wantErr(t, prepare(3, strings.Repeat("x", maxOrigin+1)), storeapi.ErrInvalid)
	m.Kill()
	_ = s.Close() // it fails, as the disk is dead
	m.Restart(true)
	s = opened(t, m, "cs", Options{})
	if got := inventory(s)[chunk.ID{File: idA.File}].Origin; got != "second" {
		t.Errorf("the origin is %q", got)
	}
}
