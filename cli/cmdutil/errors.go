package cmdutil

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/cs"
	"pstorage/meta"
	"pstorage/meta/lockfile"
)

// Exit codes; scripts rely on them.
const (
	ExitOK          = 0
	ExitFailure     = 1 // anything not listed below
	ExitUsage       = 2 // the command line, or a value on it, is wrong
	ExitNotFound    = 3 // no such volume, snapshot, target or account
	ExitUnreachable = 4 // no metadata server answers, or the cluster cannot do it now
	ExitRefused     = 5 // not confirmed, in use, or there already
	ExitDamaged     = 6 // cs-check or hwflush-check found damage, or an export is damaged or not whole
	ExitMarked      = 7 // cs-check --repair has left something for the cluster to replace
)

const ExitCodesHelp = `Exit codes:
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

// ErrPrinted is an error whose message was printed already, in another form.
var ErrPrinted = errors.New("see above")

func Coded(code int, err error) error { return &codedError{code, err} }

func Usagef(format string, args ...any) error {
	return Coded(ExitUsage, fmt.Errorf(format, args...))
}

// ExitCode returns the exit code for an error.
func ExitCode(err error) int {
	var c *codedError
	switch {
	case err == nil:
		return ExitOK
	case errors.As(err, &c):
		return c.code
	case errors.Is(err, lockfile.ErrHeld), errors.Is(err, cs.ErrExists), errors.Is(err, cs.ErrInTheWay), errors.Is(err, meta.ErrNotEmpty):
		return ExitRefused
	case errors.Is(err, ErrNotLoopback):
		return ExitUsage
	}
	return ExitFailure
}

// UnavailableReason explains why a call got no result in time. It prefers what is known about the
// metadata servers to their own message, said.
func (env *Env) UnavailableReason(said string) string {
	look := "(is mdsd running, and is -b right?)"
	if env.Cluster == "" && len(env.Servers) == 0 {
		look = `(is mdsd running, or "pstorage up"? -c names another cluster)`
	}
	said, _, _ = strings.Cut(said, "; gave up:") // the time was up then
	if silence, known := env.Silence.Load().(string); known {
		return silence + " " + look
	}
	if said == "" || strings.Contains(said, "connection error") || strings.Contains(said, "transport") { // messages of the gRPC library, not of a server
		return fmt.Sprintf("no metadata server answered within %v %s", env.Timeout, look)
	}
	return fmt.Sprintf("the cluster cannot do it now: %s %s", said, look)
}

// StripSubject removes from a server's message its subject, and the remark that a value is invalid.
func StripSubject(what, message string) string {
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

// Explain converts an error of the metadata servers to one that says what to do.
func (env *Env) Explain(what string, err error) error {
	if err == nil {
		return nil
	}
	message := StripSubject(what, status.Convert(err).Message())
	switch status.Code(err) {
	case codes.NotFound:
		return Coded(ExitNotFound, fmt.Errorf("%s: no such volume or folder (%q lists them)", what, "pstorage ls -R"))
	case codes.AlreadyExists:
		return Coded(ExitRefused, fmt.Errorf("%s: it is there already", what))
	case codes.FailedPrecondition:
		return Coded(ExitRefused, fmt.Errorf("%s: %s", what, message))
	case codes.PermissionDenied, codes.Unauthenticated:
		return Coded(ExitRefused, fmt.Errorf("%s: %s", what, message))
	case codes.InvalidArgument:
		return Coded(ExitUsage, fmt.Errorf("%s: %s", what, message))
	case codes.Unavailable:
		return Coded(ExitUnreachable, fmt.Errorf("%s: %s", what, env.UnavailableReason(message)))
	case codes.DeadlineExceeded:
		return Coded(ExitUnreachable, fmt.Errorf("%s: %s", what, env.UnavailableReason("")))
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return Coded(ExitUnreachable, fmt.Errorf("%s: %s", what, env.UnavailableReason("")))
	}
	return fmt.Errorf("%s: %w", what, err)
}
