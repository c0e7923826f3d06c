// Package reason gives errors a stable code that survives gRPC, so that errors.Is works on both
// sides of a call, and no caller has to search a message.
//
// A server declares an error with New, wraps it as usual, and returns Status of it. A client passes
// what it receives to Restore. Code that rewords an error passes the reasons on with Keep.
package reason

import (
	"slices"
	"strings"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// domain marks this project's details of the type ErrorInfo.
const domain = "pstorage"

// Reasons that are shared by packages which do not import each other.
var (
	// ErrLater marks a request that can succeed when the user repeats it.
	ErrLater = New(codes.Unavailable, "LATER", "try again later")
	// ErrAnswered marks a call that has timed out although a server was answering it.
	ErrAnswered = New(codes.Unavailable, "ANSWERED", "the server is not ready")
)

type sentinel struct {
	status     codes.Code
	code, text string
	general    error // nil unless it was made by Refine
}

func (s *sentinel) Error() string { return s.text }
func (s *sentinel) Unwrap() error { return s.general }

// declared has the codes in use. It changes only while packages are initialized.
var declared = map[string]bool{}

// New declares an error in a package-level variable. A server returns it with the gRPC status. The
// code is part of the protocol, and must never change. The text can.
func New(status codes.Code, code, text string) error {
	return declare(&sentinel{status: status, code: code, text: text})
}

// Refine declares a special case of an error from New. It has the same status and text, and
// errors.Is finds both.
func Refine(general error, code string) error {
	g := general.(*sentinel)
	return declare(&sentinel{status: g.status, code: code, text: g.text, general: g})
}

func declare(s *sentinel) error {
	if declared[s.code] {
		panic("two errors have the reason " + s.code)
	}
	declared[s.code] = true
	return s
}

// Status returns the gRPC status of the first declared error that err wraps, with a detail for each
// of them. It returns nil if there is none.
func Status(err error) (out *status.Status) {
	walk(err, func(e error) {
		s, is := e.(*sentinel)
		if !is {
			return
		}
		if out == nil {
			out = status.New(s.status, strings.ToValidUTF8(err.Error(), "\uFFFD")) // or gRPC would drop the details
		}
		if detailed, err := out.WithDetails(&errdetails.ErrorInfo{Domain: domain, Reason: s.code}); err == nil {
			out = detailed
		}
	})
	return out
}

// Restore makes errors.Is find the reasons of a gRPC error.
func Restore(err error) error { return with(err, codesOf(err)) }

// Keep returns err with the reasons of the error that it replaces. The text and the gRPC status
// remain those of err.
func Keep(err, replaced error) error { return with(err, codesOf(replaced)) }

type hasStatus interface{ GRPCStatus() *status.Status }

// carrier adds reasons to an error that does not wrap them.
type carrier struct {
	error
	codes []string
}

func (c *carrier) Unwrap() error { return c.error }

func (c *carrier) Is(target error) bool {
	s, is := target.(*sentinel)
	return is && slices.Contains(c.codes, s.code)
}

// statusCarrier is the carrier of a gRPC error. Without the method, gRPC would take the whole text
// of a wrapper for its message.
type statusCarrier struct {
	*carrier
	hasStatus
}

func with(err error, codes []string) error {
	if err == nil || len(codes) == 0 {
		return err
	}
	if s, is := err.(hasStatus); is {
		return statusCarrier{&carrier{err, codes}, s}
	}
	return &carrier{err, codes}
}

func codesOf(err error) (all []string) {
	walk(err, func(e error) {
		switch e := e.(type) {
		case *sentinel:
			all = append(all, e.code)
		case *carrier:
			all = append(all, e.codes...)
		case statusCarrier:
			all = append(all, e.codes...)
		case hasStatus:
			all = append(all, received(e.GRPCStatus())...)
		}
	})
	return all
}

func received(s *status.Status) (all []string) {
	for _, d := range s.Details() {
		if info, is := d.(*errdetails.ErrorInfo); is && info.Domain == domain {
			all = append(all, info.Reason)
		}
	}
	return all
}

// walk visits an error and all that it wraps, in the order of errors.Is.
func walk(err error, visit func(error)) {
	if err == nil {
		return
	}
	visit(err)
	switch e := err.(type) {
	case interface{ Unwrap() error }:
		walk(e.Unwrap(), visit)
	case interface{ Unwrap() []error }:
		for _, wrapped := range e.Unwrap() {
			walk(wrapped, visit)
		}
	}
}
