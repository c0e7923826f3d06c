package daemon

import (
	"errors"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/cs"
	"pstorage/meta/fsm"
)

// removedExit is the exit code of a daemon whose server was removed from the cluster. By a code of
// its own, a service manager knows that another start is of no use.
type removedExit struct{ code uint8 }

func (r *removedExit) add(cmd *cobra.Command) {
	cmd.Flags().Uint8Var(&r.code, "removed-exit-code", cmdutil.ExitFailure, "end with this `CODE` if the server was removed from the cluster")
}

// mark gives the code to an error that says so, and returns any other as it is.
func (r *removedExit) mark(err error) error {
	if errors.Is(err, cs.ErrRemoved) || errors.Is(err, fsm.ErrRemoved) {
		return cmdutil.Coded(int(r.code), err)
	}
	return err
}
