package admin

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/size"
	"pstorage/internal/nvmeterms"
	"pstorage/internal/reason"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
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

	Unauthenticated Code = "unauthenticated" // the API token is unknown, revoked or expired
	Changed         Code = "changed"         // the condition of If does not hold
	KeyReused       Code = "key_reused"      // the idempotency key belongs to a different request
)

// Error is an error with its code.
type Error struct {
	Code Code
	Err  error
}

func (e *Error) Error() string { return nvmeterms.Message(e.Err.Error()) }
func (e *Error) Unwrap() error { return e.Err }

// QuotaError is the cause of an error with the code Refused if a quota would be exceeded.
type QuotaError struct {
	Directory         string // that has the quota; empty: the root directory
	Limit, Used, More uint64 // in bytes; More is the refused amount

	message string
}

func (e *QuotaError) Error() string { return e.message }

// detailOf returns the detail of a type from a server's error.
func detailOf[T any](err error) (detail T, found bool) {
	for _, d := range status.Convert(err).Details() {
		if detail, found = d.(T); found {
			break
		}
	}
	return detail, found
}

var errNoPlan = Errorf(Invalid, "the plan is missing: call the Plan method first")

// errMissing is the error for a nil argument.
func errMissing(what string) error { return Errorf(Invalid, "the %s must not be nil", what) }

// Errorf formats an error that has a code.
func Errorf(code Code, format string, args ...any) error {
	return &Error{code, fmt.Errorf(format, args...)}
}

// reword is Errorf for an error that replaces another. errors.Is still finds the reasons of that.
func reword(replaced error, code Code, format string, args ...any) error {
	return &Error{code, reason.Keep(fmt.Errorf(format, args...), replaced)}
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
// metadata servers to the message of the error, said.
func (c *Client) unavailableReason(err error, said string) string {
	advice := "check that mdsd is running and that the -b address is correct"
	if c.config.Cluster == "" && len(c.config.Servers) == 0 {
		advice = `check that mdsd or "pstorage up" is running, or select another cluster with -c`
	}
	said, _, _ = strings.Cut(said, "; gave up:") // the time was up then
	if silence := c.silence.Load(); silence != nil {
		if strings.HasPrefix(*silence, noQuorum) {
			advice += `. If the quorum is permanently lost, see "pstorage mds-recover --help"`
		}
		return *silence + "; " + advice
	}
	// The gRPC library has only its words for a failed connection. A server's message can contain
	// them in a name.
	if said == "" || !errors.Is(err, reason.ErrAnswered) && (strings.Contains(said, "connection error") || strings.Contains(said, "transport")) {
		return fmt.Sprintf("no metadata server responded within %v; %s", c.config.Timeout, advice)
	}
	if errors.Is(err, reason.ErrLater) { // the leader has given its own advice
		return said
	}
	return fmt.Sprintf("the cluster is temporarily unavailable: %s; %s", said, advice)
}

// serverMessage returns the message of a server's error with sizes in units. It drops the trailing
// sentinel of an invalid argument, which the error's code already conveys.
func serverMessage(err error) string {
	s := status.Convert(err)
	message := strings.Replace(s.Message(), "rpc error: code = "+s.Code().String()+" desc = ", "", 1) // if err wraps the status
	if s.Code() == codes.InvalidArgument || errors.Is(err, fsm.ErrInvalid) {
		message = strings.TrimSuffix(message, ": "+fsm.ErrInvalid.Error())
	}
	return size.InText(message)
}

// stripSubject removes the subject from a server's message.
func stripSubject(what, message string) string {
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
	message := stripSubject(what, serverMessage(err))
	if isChanged(err) {
		return reword(err, Changed, "%s: %s", what, message)
	}
	if t, is := detailOf[*metapb.TenantRefusal](err); is {
		return &Error{Refused, &TenantError{Reason: t.Reason, Message: t.Message}}
	}
	if q, is := detailOf[*metapb.QuotaExceeded](err); is {
		return reword(err, Refused, "%s: %w", what, &QuotaError{strings.TrimPrefix(q.Path, "/"), q.Limit, q.Used, q.More, message})
	}
	switch status.Code(err) {
	case codes.NotFound:
		return reword(err, NotFound, "%s: no such volume or directory (run %q to list them)", what, "pstorage ls -R")
	case codes.AlreadyExists:
		return reword(err, Exists, "%s already exists", what)
	case codes.FailedPrecondition, codes.PermissionDenied, codes.Unauthenticated:
		return reword(err, Refused, "%s: %s", what, message)
	case codes.InvalidArgument:
		return reword(err, Invalid, "%s: %s", what, message)
	case codes.Canceled:
		return fmt.Errorf("%s: %w", what, context.Canceled)
	case codes.Unavailable:
		return reword(err, Unavailable, "%s: %s", what, c.unavailableReason(err, message))
	}
	if status.Code(err) == codes.DeadlineExceeded || errors.Is(err, context.DeadlineExceeded) {
		return Errorf(Unavailable, "%s: %s", what, c.unavailableReason(err, ""))
	}
	return fmt.Errorf("%s: %w", what, err)
}
