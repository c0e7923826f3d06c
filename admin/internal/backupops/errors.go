package backupops

import (
	"errors"
	"fmt"
)

// Kinds of errors, for errors.Is.
var (
	ErrInvalid  = errors.New("invalid or ambiguous argument")
	ErrNotFound = errors.New("no matching backup")
	ErrExists   = errors.New("the name is taken")
	ErrRefused  = errors.New("operation refused")
	ErrDamaged  = errors.New("unreadable backup")
)

// kindError gives an error a kind without changing its message.
type kindError struct{ kind, err error }

func (e *kindError) Error() string        { return e.err.Error() }
func (e *kindError) Unwrap() error        { return e.err }
func (e *kindError) Is(target error) bool { return target == e.kind }

func errorf(kind error, format string, args ...any) error {
	return &kindError{kind, fmt.Errorf(format, args...)}
}

// options are what messages call the options of a restore.
type options struct{ to, cluster string }

func (c Catalog) options() options {
	if c.Remote {
		return options{to: `the field "name"`, cluster: `the field "cluster"`}
	}
	return options{to: "--to", cluster: "--from-cluster"}
}
