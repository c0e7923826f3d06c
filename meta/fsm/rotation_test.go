package fsm

import (
	"fmt"
	"testing"

	"pstorage/meta/fsm/fsmpb"
)

func TestTheAuthorityChangesStepByStep(t *testing.T) {
	b := withAuthority(t)
	next := func(name string) *fsmpb.Authority {
		return &fsmpb.Authority{Certificate: []byte(name), Sealed: []byte("s")}
	}
	is := func(want string) {
		t.Helper()
		p := b.protects()
		if got := fmt.Sprintf("%d: %s next %s former %s %v", p.Generation, p.Authority.Certificate,
			p.Next.GetCertificate(), p.Former.GetCertificate(), p.Leaving); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
	b.refused(t, &fsmpb.RotateAuthority{Next: next("d")}, ErrLevel)
	mustDo(t, b, member("1", Level))
	mustDo(t, b, &fsmpb.RaiseLevel{Level: rotationLevel})
	b.refused(t, &fsmpb.RotateAuthority{}, ErrInvalid)
	b.refused(t, &fsmpb.RotateAuthority{Next: &fsmpb.Authority{}}, ErrInvalid)
	mustDo(t, b, &fsmpb.RotateAuthority{Next: next("d")})
	is("1: c next d former  false")
	b.refused(t, &fsmpb.RotateAuthority{Next: next("e"), Generation: 1}, ErrExists)
	mustDo(t, b, &fsmpb.RotateAuthority{Generation: 1})
	b.refused(t, &fsmpb.RotateAuthority{Generation: 1}, ErrConflict) // of a leader that has not seen that yet
	is("2: d next  former c true")
	b.refused(t, &fsmpb.RotateAuthority{Next: next("e"), Generation: 2}, ErrExists)
	mustDo(t, b, &fsmpb.RotateAuthority{Generation: 2})
	is("3: d next  former c false")
	mustDo(t, b, &fsmpb.RotateAuthority{Next: next("e"), Generation: 3})
	mustDo(t, b, &fsmpb.RotateAuthority{Generation: 4})
	is("5: e next  former d true")
}
