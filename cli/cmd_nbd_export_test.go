package cli

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"pstorage/target/nbd"
	"pstorage/target/nbd/attach"
)

func TestNBDExportsInTheTerminal(t *testing.T) {
	s := newSession(t)
	s.run("", "create", "demo", "-s", "10G")
	s.run("", "create", "db/data", "-s", "1T")
	s.run("", "snapshot", "create", "db/data", "--name", "nightly", "-u", guideFirst)
	s.run("", "snapshot", "create", "db/data", "-u", guideSecond)
	var transcript strings.Builder
	for _, line := range []string{
		"nbd exports",
		"nbd export demo --to cert:guest1",
		"nbd export db/data@nightly --as backup --to 10.0.0.7,unix --on host2",
		"nbd export db/data@" + guideSecond,
		"nbd export db/data --as backup",
		"nbd export demo --read-only",
		"nbd export demo@none",
		"nbd export nowhere",
		"nbd export demo --to everybody",
		"nbd export",
		"nbd exports",
		"nbd exports --json",
		"nbd unexport backup",
		"nbd unexport backup",
		"nbd unexport",
		"nbd export demo --as again",
		"nbd unexport again",
		"nbd unexport demo",
		"nbd exports",
	} {
		r := s.run("", strings.Fields(line)...)
		r.record(&transcript, "pstorage "+line)
	}
	golden(t, "nbd-exports.txt", transcript.String())
}

func TestMappingThatFailsHasTheExitCodeOfItsReason(t *testing.T) {
	none := fmt.Errorf("server a: %w", nbd.ErrNoExport)
	for _, c := range []struct {
		err  error
		code int
	}{
		{nil, exitOK}, {none, exitNotFound}, {attach.ErrInUse, exitRefused}, {errors.New("no memory"), exitFailure},
		{fmt.Errorf("server b: %w", nbd.ErrRefused), exitUnreachable}, {errors.Join(none, nbd.ErrRefused), exitUnreachable},
		{errors.Join(none, errors.New("server b: connection refused")), exitFailure}, {errors.Join(errors.Join(none, nbd.ErrNeedsTLS)), exitNotFound},
	} {
		if got := exitCode(mapError(c.err)); got != c.code {
			t.Errorf("%v: exit code %d, want %d", c.err, got, c.code)
		}
	}
}
