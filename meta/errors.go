package meta

import "errors"

// Errors that callers distinguish.
var (
	ErrNotEmpty = errors.New("the directory is not empty")
	ErrNoServer = errors.New("the directory does not contain a metadata server")
	ErrIdentity = errors.New("cannot read the identity of the metadata server")
	ErrNetwork  = errors.New("only loopback addresses are allowed while authentication is disabled (--insecure-network overrides this)")
	// ErrProtection: the file that says who may connect cannot be read.
	ErrProtection = errors.New("cannot read the authentication mode")
	ErrKey        = errors.New("cannot read the cluster key")
	ErrSlow       = errors.New("the metadata server did not stop in time")
)
