package sessions

import (
	"errors"
	"fmt"
)

// Errors that callers distinguish.
var (
	ErrClosed   = errors.New("this metadata server is no longer the leader")
	ErrReplaced = errors.New("the chunk server has reconnected")
	ErrNewer    = errors.New("a newer process of this chunk server is attached")
	ErrGone     = errors.New("the chunk server is not attached")
	ErrTimeout  = errors.New("the chunk server is not responding")
	ErrProtocol = errors.New("the chunk server violated the protocol")
	ErrRefused  = errors.New("the chunk server was refused")
	ErrMember   = errors.New("cannot prepare a replica that is already a member")
	ErrBusy     = errors.New("too many commands are queued for the chunk server")

	errSilentMachine = errors.New("its host is unreachable")
)

// CommandError is a chunk server's error for one chunk of a command.
type CommandError struct {
	Server uint32
	Text   string
}

func (e *CommandError) Error() string { return fmt.Sprintf("chunk server %d: %s", e.Server, e.Text) }
