package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/cli/daemon"
	"pstorage/cs"
	"pstorage/meta"
	"pstorage/meta/lockfile"
)

// Exit codes; scripts rely on them.
const (
	exitOK          = 0
	exitFailure     = 1 // anything not listed below
	exitUsage       = 2 // the command line, or a value on it, is wrong
	exitNotFound    = 3 // no such volume, snapshot, target or account
	exitUnreachable = 4 // no metadata server answers, or the cluster cannot do it now
	exitRefused     = 5 // not confirmed, in use, or there already
	exitDamaged     = 6 // cs-check or hwflush-check found damage, or an export is damaged or not whole
	exitMarked      = 7 // cs-check --repair has left something for the cluster to replace
)

const exitCodesHelp = `Exit codes:
  0  done
  1  failed; the message on standard error says why
  2  the command line, or a value on it, is wrong
  3  there is no such volume, snapshot, iSCSI target or account
  4  no metadata server answers, or the cluster cannot do it now: try again
  5  refused: not confirmed, in use, or there already
  6  cs-check found damage, hwflush-check a cache error, or an export is damaged or not whole
  7  cs-check --repair has done its part: start the chunk server, and the cluster does the rest`

// codedError is an error with its exit code.
type codedError struct {
	code int
	err  error
}

func (e *codedError) Error() string { return e.err.Error() }
func (e *codedError) Unwrap() error { return e.err }

// errPrinted is an error whose message was printed already, in another form.
var errPrinted = errors.New("see above")

func coded(code int, err error) error { return &codedError{code, err} }

func usagef(format string, args ...any) error {
	return coded(exitUsage, fmt.Errorf(format, args...))
}

// exitCode returns the exit code for an error.
func exitCode(err error) int {
	var c *codedError
	switch {
	case err == nil:
		return exitOK
	case errors.As(err, &c):
		return c.code
	case errors.Is(err, lockfile.ErrHeld), errors.Is(err, cs.ErrExists), errors.Is(err, cs.ErrInTheWay), errors.Is(err, meta.ErrNotEmpty):
		return exitRefused
	case errors.Is(err, daemon.ErrNotLoopback):
		return exitUsage
	}
	return exitFailure
}

// unavailableReason explains why a call got no result in time. It prefers what is known about the
// metadata servers to their own message, said.
func (a *app) unavailableReason(said string) string {
	look := "(is mdsd running, and is -b right?)"
	if a.cluster == "" && len(a.servers) == 0 {
		look = `(is mdsd running, or "pstorage up"? -c names another cluster)`
	}
	said, _, _ = strings.Cut(said, "; gave up:") // the time was up then
	if silence, known := a.silence.Load().(string); known {
		return silence + " " + look
	}
	if said == "" || strings.Contains(said, "connection error") || strings.Contains(said, "transport") { // messages of the gRPC library, not of a server
		return fmt.Sprintf("no metadata server answered within %v %s", a.timeout, look)
	}
	return fmt.Sprintf("the cluster cannot do it now: %s %s", said, look)
}

// stripSubject removes from a server's message its subject, and the remark that a value is invalid.
func stripSubject(what, message string) string {
	message = strings.TrimSuffix(message, ": invalid")
	if rest, found := strings.CutPrefix(message, what+": "); found {
		return rest
	}
	rest, found := strings.CutPrefix(message, "/"+strings.Trim(what, "/"))
	switch {
	case found && strings.HasPrefix(rest, ": "):
		return rest[2:]
	case found && strings.HasPrefix(rest, " "):
		return "it" + rest
	}
	return message
}

// explain converts an error of the metadata servers to one that says what to do.
func (a *app) explain(what string, err error) error {
	if err == nil {
		return nil
	}
	message := stripSubject(what, status.Convert(err).Message())
	switch status.Code(err) {
	case codes.NotFound:
		return coded(exitNotFound, fmt.Errorf("%s: no such volume or folder (%q lists them)", what, "pstorage ls -R"))
	case codes.AlreadyExists:
		return coded(exitRefused, fmt.Errorf("%s: it is there already", what))
	case codes.FailedPrecondition:
		return coded(exitRefused, fmt.Errorf("%s: %s", what, message))
	case codes.PermissionDenied, codes.Unauthenticated:
		return coded(exitRefused, fmt.Errorf("%s: %s", what, message))
	case codes.InvalidArgument:
		return coded(exitUsage, fmt.Errorf("%s: %s", what, message))
	case codes.Unavailable:
		return coded(exitUnreachable, fmt.Errorf("%s: %s", what, a.unavailableReason(message)))
	case codes.DeadlineExceeded:
		return coded(exitUnreachable, fmt.Errorf("%s: %s", what, a.unavailableReason("")))
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return coded(exitUnreachable, fmt.Errorf("%s: %s", what, a.unavailableReason("")))
	}
	return fmt.Errorf("%s: %w", what, err)
}
