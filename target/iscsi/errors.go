package iscsi

import (
	"errors"

	"pstorage/target/internal/netio"
)

// Reasons to end a connection.
var (
	errSegment  = errors.New("data segment is longer than declared")
	errText     = errors.New("malformed text")
	errSequence = errors.New("command sequence number skipped")
	errStatSN   = errors.New("the initiator acknowledged a response that was not sent")
	errDigest   = errors.New("digest mismatch")
	errOpcode   = errors.New("PDU not allowed in this phase")
	errLogin    = errors.New("login refused")
	errSilent   = errors.New("the initiator is not responding")
	errStalled  = errors.New("the initiator did not send the data it announced")
)

// ErrClosed is returned by Serve after Shutdown.
var ErrClosed = netio.ErrClosed
