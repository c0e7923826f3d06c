package ploop

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"time"

	"pstorage/admin/report"
	"pstorage/internal/openfiles"
	"pstorage/ploop"
	"pstorage/ploop/descriptor"
	"pstorage/ploop/image"
)

// controlSocket is where the server of a disk takes orders, in the disk's directory. A connection
// has one order and one answer, both in JSON.
const controlSocket = "control"

// orderTimeout is how long a client may take to say what it wants.
const orderTimeout = 10 * time.Second

// order is what a disk's server is asked for: a snapshot, its deletion, or another size.
type order struct {
	Snapshot descriptor.GUID `json:"snapshot,omitempty"`
	Delete   descriptor.GUID `json:"delete,omitempty"`
	Size     int64           `json:"size,omitempty"`
}

type answer struct {
	Code int    `json:"code"`
	Err  string `json:"error,omitempty"`
}

// listen takes orders until stop is called.
func listen(folder string, obey func(order) error) (stop func(), err error) {
	var listener net.Listener
	err = report.WithShortName(filepath.Join(folder, controlSocket), func(path string) error {
		listener, err = net.Listen("unix", path)
		return err
	})
	if err != nil {
		return nil, err
	}
	listener.(*net.UnixListener).SetUnlinkOnClose(false) // the whole folder goes
	done := make(chan struct{})
	go func() {
		defer close(done)
		for guarded := openfiles.Guard(listener, slog.Default()); ; {
			connection, err := guarded.Accept()
			if err != nil {
				return
			}
			serveOrder(connection, obey) // one after the other
		}
	}()
	return func() { listener.Close(); <-done }, nil
}

func serveOrder(connection net.Conn, obey func(order) error) {
	defer connection.Close()
	_ = connection.SetDeadline(time.Now().Add(orderTimeout))
	var o order
	if json.NewDecoder(connection).Decode(&o) != nil {
		return
	}
	var a answer
	if err := obey(o); err != nil {
		a = answer{exitCode(err), err.Error()}
	}
	_ = connection.SetDeadline(time.Now().Add(orderTimeout))
	_ = json.NewEncoder(connection).Encode(a) // without an answer the client knows that something is wrong
}

// ask gives an order to the server of a disk.
func (r *record) ask(ctx context.Context, o order) error {
	return report.WithShortName(filepath.Join(r.folder, controlSocket), func(path string) error {
		connection, err := (&net.Dialer{}).DialContext(ctx, "unix", path)
		if err != nil {
			return err
		}
		defer connection.Close()
		defer context.AfterFunc(ctx, func() { connection.Close() })()
		var a answer
		err = json.NewEncoder(connection).Encode(o)
		if err == nil {
			err = json.NewDecoder(connection).Decode(&a)
		}
		if err == nil && a.Code != 0 {
			err = coded(a.Code, errors.New(a.Err))
		}
		return err
	})
}

// obey returns what the server of a disk does with orders.
func (c *command) obey(path string, disk *image.Disk) func(order) error {
	return func(o order) error {
		return c.with(path, func(t *ploop.Tree) error {
			switch {
			case o.Snapshot != "":
				return t.SnapshotLive(disk, o.Snapshot)
			case o.Delete != "":
				return t.DeleteLive(context.Background(), disk, o.Delete)
			case o.Size > disk.Size():
				return t.ResizeLive(disk, o.Size)
			}
			return fmt.Errorf("%w: a disk cannot shrink while it is in use", ploop.ErrNotNow)
		})
	}
}

// mounted returns the record of the present state of a disk, if that is mounted here; else nil.
func (c *command) mounted(path string) (*record, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	c.awaitClosing(filepath.Dir(path))
	all, err := c.records()
	for _, r := range all {
		if r.Descriptor == path && r.ID == descriptor.Top && !r.ReadOnly {
			return r, err
		}
	}
	return nil, err
}
