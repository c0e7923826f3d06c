package gate_test

import (
	"context"
	"errors"
	"io/fs"
	"testing"
	"testing/synctest"

	"pstorage/internal/gate"
)

func returning(v gate.Verdict) gate.Check {
	return gate.Check{Question: "sdb is in use", Run: func(context.Context) gate.Verdict { return v }}
}

func TestAPermitCoversOnlyItsSubject(t *testing.T) {
	permit, err := gate.Open(t.Context(), "sdb", returning(gate.Clear()), returning(gate.Clear()))
	if err = errors.Join(err, permit.Covers("sdb")); err != nil {
		t.Fatal(err)
	}
	if permit.Covers("sdc") == nil || (gate.Permit{}).Covers("") == nil {
		t.Error("a subject that was not checked is covered")
	}
}

func TestEveryVerdictButClearRefuses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stuck := make(chan struct{})
		defer close(stuck)
		hung := gate.Check{Question: "sdb is in use", Run: func(context.Context) gate.Verdict { <-stuck; return gate.Clear() }}
		late := gate.Check{Question: "sdb is in use", Run: func(ctx context.Context) gate.Verdict { <-ctx.Done(); return gate.Clear() }}
		for _, c := range []struct {
			check gate.Check
			kind  error
			text  string
		}{
			{returning(gate.Needed(fs.ErrExist)), gate.ErrNeeded, "file already exists"},
			{returning(gate.Unknown(fs.ErrClosed)), fs.ErrClosed, "cannot tell whether sdb is in use: file already closed"},
			{returning(gate.Unknown(nil)), gate.ErrCannotTell, "cannot tell whether sdb is in use"},
			{returning(gate.Verdict{}), gate.ErrCannotTell, "cannot tell whether sdb is in use"},
			{hung, gate.ErrCannotTell, "cannot tell whether sdb is in use: no answer within 2m0s"},
			{late, gate.ErrCannotTell, "cannot tell whether sdb is in use: no answer within 2m0s"},
		} {
			permit, err := gate.Open(t.Context(), "sdb", returning(gate.Clear()), c.check)
			if !errors.Is(err, c.kind) || err.Error() != c.text || permit.Covers("sdb") == nil {
				t.Errorf("got %v and permit %v, want %q", err, permit, c.text)
			}
		}
	})
}
