package blockstore

import (
	"errors"
	"fmt"

	"pstorage/blockstore/block"
)

// Errors of the package's own calls. Requests fail with the errors of package block.
var (
	// ErrIdentityInUse: another process has the identity.
	ErrIdentityInUse = errors.New("the client identity is in use by another process")
	// ErrIdentity: the identity's file does not contain one.
	ErrIdentity = errors.New("invalid client identity")
	// ErrUnclean: the volume was closed with writes that some replicas may have and others not. The
	// next holder compares the replicas.
	ErrUnclean = errors.New("volume was not closed cleanly")
	// ErrClientClosed: the client was closed.
	ErrClientClosed = errors.New("client is closed")
	// ErrNotHere: a Dialer does not know the chunk server.
	ErrNotHere = errors.New("the chunk server does not run in this process")
)

// Reasons why a call was never sent. They take the place of the connection's error.
var (
	errLinkDown     = errors.New("no connection to the chunk server")
	errNoAddress    = errors.New("the chunk server's address is unknown")
	errPaused       = errors.New("the lease was not renewed in time")
	errOutdated     = errors.New("reconnecting because the cluster's security settings have changed")
	errReportedDown = errors.New("the metadata servers report that the chunk server is down")
)

// on wraps an error with the names of the volume and the chunk.
func (v *Volume) on(ch *chunkState, err error) error {
	return fmt.Errorf("volume %s, chunk %d: %w", v.path, ch.index, err)
}

func (v *Volume) named(err error) error { return fmt.Errorf("volume %s: %w", v.path, err) }

// outcome returns the error of a request when all replicas have failed in this way.
func (k failure) outcome() error {
	switch k {
	case failedSum:
		return block.ErrCorrupt
	case failedSpace:
		return block.ErrNoSpace
	}
	return block.ErrIO
}
