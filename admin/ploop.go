package admin

import (
	"errors"
	"io/fs"
	"time"

	"github.com/google/uuid"

	"pstorage/blockstore"
	"pstorage/blockstore/files"
	"pstorage/ploop"
	"pstorage/ploop/descriptor"
	ploopimage "pstorage/ploop/image"
	"pstorage/ploop/namespace"
)

// ploopSpaceTimeout lets writes to a ploop disk wait for free space without limit.
const ploopSpaceTimeout = 100 * 365 * 24 * time.Hour

// PloopDisks are the ploop disks in a cluster's namespace.
type PloopDisks struct {
	*namespace.Disks
	names *files.Client
	store *blockstore.Client
}

// OpenPloopDisks gives access to the cluster's ploop disks. The caller closes the result.
func (c *Client) OpenPloopDisks() (*PloopDisks, error) {
	conn, err := c.Conn()
	if err != nil {
		return nil, err
	}
	meta, ok := conn.Meta.(files.Meta)
	if !ok {
		return nil, errors.New("the metadata servers run a version without file support; upgrade them")
	}
	identity := blockstore.Identity{ID: uuid.New(), Incarnation: 1}
	store, err := c.BlockClientAs(identity)
	if err != nil {
		return nil, err
	}
	names := files.NewClient(files.Config{Meta: meta, Store: store, Identity: identity, RoomWait: ploopSpaceTimeout, Logger: c.config.Logger})
	return &PloopDisks{namespace.New(names), names, store}, nil
}

// Close closes all disks. It does nothing if d is nil.
func (d *PloopDisks) Close() error {
	if d == nil {
		return nil
	}
	return errors.Join(d.names.Close(), d.store.Close())
}

// ploopError gives an error of a ploop disk its code.
func ploopError(err error) error {
	switch {
	case errors.Is(err, fs.ErrExist):
		return &Error{Exists, err}
	case errors.Is(err, ploopimage.ErrBusy):
		return &Error{Refused, err}
	case errors.Is(err, ploop.ErrNoSnapshot), errors.Is(err, fs.ErrNotExist):
		return &Error{NotFound, err}
	case errors.Is(err, descriptor.ErrInvalid), errors.Is(err, ploopimage.ErrDamaged):
		return &Error{Damaged, err}
	}
	return err
}
