package cmdutil

import (
	"cmp"
	"errors"
	"fmt"

	"pstorage/admin"
	"pstorage/cs"
	"pstorage/internal/lockfile"
	"pstorage/meta"
)

// Exit codes; scripts rely on them.
const (
	ExitOK          = 0
	ExitFailure     = 1 // anything not listed below
	ExitUsage       = 2 // the command line, or a value on it, is wrong
	ExitNotFound    = 3 // no such volume, snapshot, target or account
	ExitUnreachable = 4 // no metadata server answers, or the cluster cannot do it now
	ExitRefused     = 5 // not confirmed, in use, or there already
	ExitDamaged     = 6 // scrub, cs-check or hwflush-check found damage, or an export is damaged or not whole
	ExitMarked      = 7 // cs-check --repair has left something for the cluster to replace
)

// ExitCodesHelp describes the exit codes to users.
const ExitCodesHelp = `Exit codes:
  0  The command succeeded.
  1  The command failed for a reason not listed below. See the message on standard error.
  2  A flag or argument is invalid.
  3  The volume, snapshot, iSCSI target or account does not exist.
  4  The cluster is unreachable or temporarily unable to perform the operation. Try again later.
  5  The operation was not confirmed, or the object is in use or already exists.
  6  scrub or cs-check found corruption, hwflush-check found a cache error, or an export or a backup
     is corrupt or incomplete.
  7  cs-check --repair finished. Start the chunk server to complete the repair.

The ploop command and "stat --check" have their own exit codes.`

// codedError is an error with its exit code.
type codedError struct {
	code int
	err  error
}

func (e *codedError) Error() string { return e.err.Error() }
func (e *codedError) Unwrap() error { return e.err }

// ErrPrinted marks an error that the command's output has already explained. Its text appears only
// with --json.
var ErrPrinted = errors.New("see the command's output for details")

// printedError is ErrPrinted with a message for --json.
type printedError struct{ error }

func (e printedError) Unwrap() []error { return []error{e.error, ErrPrinted} }

// Printed gives an exit code to an error that the command's text output has already explained.
func Printed(code int, err error) error { return Coded(code, printedError{err}) }

// Coded gives an error an exit code. Nil stays nil.
func Coded(code int, err error) error {
	if err == nil {
		return nil
	}
	return &codedError{code, err}
}

// Usagef formats an error about the command line.
func Usagef(format string, args ...any) error {
	return Coded(ExitUsage, fmt.Errorf(format, args...))
}

var exitCodes = map[admin.Code]int{
	admin.Invalid: ExitUsage, admin.NotFound: ExitNotFound, admin.Unavailable: ExitUnreachable,
	admin.Exists: ExitRefused, admin.Refused: ExitRefused, admin.Damaged: ExitDamaged,
	admin.Unauthenticated: ExitRefused, admin.Changed: ExitRefused, admin.KeyReused: ExitRefused,
}

var errorCodes = map[int]admin.Code{
	ExitUsage: admin.Invalid, ExitNotFound: admin.NotFound, ExitUnreachable: admin.Unavailable,
	ExitRefused: admin.Refused, ExitDamaged: admin.Damaged, ExitMarked: admin.Damaged,
}

// errorCode returns the code that --json reports for an error: its own, or else the one that its
// exit code implies. Commands with exit codes of their own give their errors a code.
func errorCode(err error) admin.Code {
	exit := ExitCode(err)
	if e, ok := errors.AsType[*admin.Error](err); ok && (exit != ExitUsage || e.Code == admin.Failed) {
		return e.Code
	}
	if exit == ExitRefused && errors.Is(err, cs.ErrExists) {
		return admin.Exists
	}
	return cmp.Or(errorCodes[exit], admin.Failed)
}

// ExitCode returns the exit code for an error.
func ExitCode(err error) int {
	var c *codedError
	switch {
	case err == nil:
		return ExitOK
	case errors.As(err, &c):
		return c.code
	case exitCodes[admin.CodeOf(err)] != 0:
		return exitCodes[admin.CodeOf(err)]
	case errors.Is(err, lockfile.ErrHeld), errors.Is(err, cs.ErrExists), errors.Is(err, cs.ErrInTheWay), errors.Is(err, meta.ErrNotEmpty):
		return ExitRefused
	case errors.Is(err, ErrNotLoopback):
		return ExitUsage
	}
	return ExitFailure
}
