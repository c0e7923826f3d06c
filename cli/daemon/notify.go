package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/cs"
	"pstorage/meta/fsm"
)

// States for Notify.
const (
	Ready    = "READY=1"
	Stopping = "STOPPING=1"
	// Flushing extends TimeoutStopSec to 10 s from now.
	Flushing = "EXTEND_TIMEOUT_USEC=10000000\nSTATUS=waiting for data to be written to disk"
)

// startTimeout is how long the service manager waits for the next message of a long start.
const startTimeout = 5 * time.Minute

// startingState returns the state of a start that continues, however long it takes. what
// describes the current step.
func startingState(what string) string {
	return fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d\nSTATUS=%s", startTimeout.Microseconds(), what)
}

// startedState ends the status that startingState has set.
const startedState = "STATUS="

// Notify tells the service manager the state of the process. socket is the value of NOTIFY_SOCKET;
// if it is empty, no service manager wants to know.
func Notify(socket, state string) error {
	if socket == "" {
		return nil
	}
	if !strings.HasPrefix(socket, "/") && !strings.HasPrefix(socket, "@") {
		return fmt.Errorf("NOTIFY_SOCKET %q is neither a path nor an abstract socket name", socket)
	}
	conn, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err != nil {
		return fmt.Errorf("cannot connect to NOTIFY_SOCKET: %w", err)
	}
	defer conn.Close()
	_, err = conn.Write([]byte(state))
	return err
}

// removedExit is the exit code of a daemon whose server was removed from the cluster. By a code of
// its own, a service manager knows that another start is of no use.
type removedExit struct{ code uint8 }

func (r *removedExit) add(cmd *cobra.Command) {
	cmd.Flags().Uint8Var(&r.code, "removed-exit-code", cmdutil.ExitFailure, "exit with `CODE` if the server has been removed from the cluster")
}

// mark gives the code to an error that says so, and returns any other as it is.
func (r *removedExit) mark(err error) error {
	if errors.Is(err, cs.ErrRemoved) || errors.Is(err, fsm.ErrRemoved) {
		return cmdutil.Coded(int(r.code), err)
	}
	return err
}

// servingTimeout limits how long a cluster that is down delays the boot.
const servingTimeout = 20 * time.Second

// awaitServing delays the units that follow the daemon, because iSCSI and NVMe clients do not retry
// a connection that fails at boot.
func awaitServing(ctx context.Context, serving <-chan struct{}, log *slog.Logger) {
	select {
	case <-serving:
	case <-ctx.Done():
	case <-time.After(servingTimeout):
		log.Warn("continuing the boot although this host's targets may not be served yet", "waited", servingTimeout)
	}
}
