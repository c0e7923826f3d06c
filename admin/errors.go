package admin

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Code classifies an error. The values never change.
type Code string

// Codes of errors.
const (
	Failed      Code = "failed"      // anything not listed below
	Invalid     Code = "invalid"     // an argument is wrong
	NotFound    Code = "not_found"   // there is no such volume, snapshot, target, server or account
	Exists      Code = "exists"      // the name is taken
	Refused     Code = "refused"     // the object is in use, protected or changed, or the caller lacks the right
	Unavailable Code = "unavailable" // no metadata server answers, or the cluster cannot do it now: retry
	Damaged     Code = "damaged"     // an export or image is damaged or incomplete
)

// Error is an error with its code.
type Error struct {
	Code Code
	Err  error
}

func (e *Error) Error() string { return e.Err.Error() }
func (e *Error) Unwrap() error { return e.Err }

var errNoPlan = Errorf(Invalid, "the plan is missing: call the Plan method first")

// errMissing is the error for a nil argument.
func errMissing(what string) error { return Errorf(Invalid, "the %s must not be nil", what) }

// Errorf formats an error that has a code.
func Errorf(code Code, format string, args ...any) error {
	return &Error{code, fmt.Errorf(format, args...)}
}

// CodeOf returns the code of an error: Failed if it has none, and "" for nil.
func CodeOf(err error) Code {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	if err == nil {
		return ""
	}
	return Failed
}

// unavailableReason explains why a call got no result in time. It prefers what is known about the
// metadata servers to their own message, said.
func (c *Client) unavailableReason(said string) string {
	look := "(is mdsd running, and is -b right?)"
	if c.config.Cluster == "" && len(c.config.Servers) == 0 {
		look = `(is mdsd running, or "pstorage up"? -c names another cluster)`
	}
	said, _, _ = strings.Cut(said, "; gave up:") // the time was up then
	if silence := c.silence.Load(); silence != nil {
		return *silence + " " + look
	}
	if said == "" || strings.Contains(said, "connection error") || strings.Contains(said, "transport") { // messages of the gRPC library, not of a server
		return fmt.Sprintf("no metadata server answered within %v %s", c.config.Timeout, look)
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

// Explain converts an error of the metadata servers to one that says what to do. what is its
// subject.
func (c *Client) Explain(what string, err error) error {
	if _, explained := errors.AsType[*Error](err); err == nil || explained {
		return err
	}
	message := stripSubject(what, status.Convert(err).Message())
	switch status.Code(err) {
	case codes.NotFound:
		return Errorf(NotFound, "%s: no such volume or folder (%q lists them)", what, "pstorage ls -R")
	case codes.AlreadyExists:
		return Errorf(Exists, "%s: it is there already", what)
	case codes.FailedPrecondition, codes.PermissionDenied, codes.Unauthenticated:
		return Errorf(Refused, "%s: %s", what, message)
	case codes.InvalidArgument:
		return Errorf(Invalid, "%s: %s", what, message)
	case codes.Canceled:
		return fmt.Errorf("%s: %w", what, context.Canceled)
	case codes.Unavailable:
		return Errorf(Unavailable, "%s: %s", what, c.unavailableReason(message))
	}
	if status.Code(err) == codes.DeadlineExceeded || errors.Is(err, context.DeadlineExceeded) {
		return Errorf(Unavailable, "%s: %s", what, c.unavailableReason(""))
	}
	return fmt.Errorf("%s: %w", what, err)
}
