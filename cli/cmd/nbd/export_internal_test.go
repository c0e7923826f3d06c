package nbd

import (
	"errors"
	"fmt"
	"testing"

	"pstorage/cli/cmdutil"
	"pstorage/cli/daemon"
	"pstorage/target/nbd"
	"pstorage/target/nbd/attach"
)

func TestMappingThatFailsHasTheExitCodeOfItsReason(t *testing.T) {
	none := fmt.Errorf("server a: %w", nbd.ErrNoExport)
	for _, c := range []struct {
		err  error
		code int
	}{
		{nil, cmdutil.ExitOK}, {none, cmdutil.ExitNotFound}, {attach.ErrInUse, cmdutil.ExitRefused}, {errors.New("no memory"), cmdutil.ExitFailure},
		{fmt.Errorf("server b: %w", nbd.ErrRefused), cmdutil.ExitUnreachable}, {errors.Join(none, nbd.ErrRefused), cmdutil.ExitUnreachable},
		{errors.Join(none, errors.New("server b: connection refused")), cmdutil.ExitFailure}, {errors.Join(errors.Join(none, nbd.ErrNeedsTLS)), cmdutil.ExitNotFound},
	} {
		if got := cmdutil.ExitCode(daemon.MapError(c.err)); got != c.code {
			t.Errorf("%v: exit code %d, want %d", c.err, got, c.code)
		}
	}
}
