package trust

import (
	"errors"

	"google.golang.org/grpc/codes"

	"pstorage/internal/reason"
)

// Errors that a caller may treat differently. Of a peer:
var (
	ErrAnonymous = errors.New("no certificate was presented")
	ErrForeign   = errors.New("not a node of this cluster")
	ErrExpired   = errors.New("the certificate expired")
	ErrClock     = errors.New("the certificate is not valid yet; one of the clocks is wrong")
	ErrRevoked   = reason.New(codes.Unauthenticated, "CERTIFICATE_REVOKED", "the node was revoked")
	ErrRole      = errors.New("the node does not have the required role")
	ErrProtocol  = errors.New("unsupported protocol")
)

// Of this machine's own credentials:
var (
	ErrNoCredentials = errors.New("this host has no credentials")
	ErrCredentials   = errors.New("invalid credentials")
	ErrPermissions   = errors.New("this host's credentials are accessible to other users")
	ErrNoRight       = errors.New("this user is not allowed to use the host's credentials")
)

// Of an authority:
var (
	ErrAuthority = errors.New("invalid certificate authority")
	ErrRequest   = errors.New("invalid certificate request")
)
