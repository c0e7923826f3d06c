package cs

import "errors"

// Errors that callers handle differently.
var (
	// ErrExists: the folder belongs to a chunk server already.
	ErrExists = errors.New("the directory already contains a chunk server")
	// ErrInTheWay: the folder belongs to no chunk server, but has files where a new one would keep its
	// data.
	ErrInTheWay = errors.New("this file prevents the creation of a chunk server")
	// ErrNoIdentity: the folder was not made by Create.
	ErrNoIdentity = errors.New("the directory does not contain a chunk server")
	// ErrIdentity: the identity file is damaged or of another format.
	ErrIdentity = errors.New("cannot read the chunk server identity")
	// ErrInsecure: others can reach the address, the cluster is not closed as far as the folder knows,
	// and insecure networks are not allowed.
	ErrInsecure = errors.New("only loopback addresses are allowed, because the cluster does not require host authentication")
	// ErrRefused: the metadata servers refuse to admit the server.
	ErrRefused = errors.New("not admitted to the cluster")
	// ErrCopy: the server's folder is a copy, and another process that uses the same data was admitted
	// later.
	ErrCopy = errors.New("the data directory is a copy")
	// ErrRemoved: the server was removed from the cluster, and will never be admitted again.
	ErrRemoved = errors.New("the chunk server was removed from the cluster")
	// ErrCluster: the metadata servers are of another cluster.
	ErrCluster = errors.New("the metadata servers belong to a different cluster")

	// ErrForgetful: the metadata servers lack changes that they had committed.
	ErrForgetful = errors.New("the metadata servers are missing committed changes, possibly because one was restored from an old backup")

	errCancelled = errors.New("cancelled")
	errTooMany   = errors.New("too many concurrent rebuild requests")
)
