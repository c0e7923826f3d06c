package datapath

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/google/uuid"

	"pstorage/admin"
	"pstorage/internal/retry"
)

const (
	// ProbeTimeout is how long a liveness probe waits for an answer.
	ProbeTimeout = queryTimeout
	// queryTimeout limits the calls that change nothing.
	queryTimeout = 10 * time.Second
	// superviseInterval is how often Supervise checks the server.
	superviseInterval = 5 * time.Second
)

// call and reply are the messages of the control socket. The two ends are upgraded separately, so
// fields can only be added.
type call struct {
	Request
	Size int64 `json:"size,omitempty"`
}

type reply struct {
	Device Device     `json:"device"`
	Code   admin.Code `json:"code,omitempty"`
	Error  string     `json:"error,omitempty"`
}

func (s *Server) handler() http.Handler {
	mux := http.NewServeMux()
	handle := func(method string, serve func(call) (Device, error)) {
		mux.HandleFunc("POST /"+method, func(w http.ResponseWriter, r *http.Request) {
			var in call
			var out reply
			err := json.NewDecoder(r.Body).Decode(&in)
			if err == nil {
				out.Device, err = serve(in)
			}
			if err != nil {
				out.Code, out.Error = admin.CodeOf(err), err.Error()
			}
			_ = json.NewEncoder(w).Encode(out) // a caller that has died repeats its call
		})
	}
	device := func(c call) (Device, error) {
		d, _, err := s.find(c.UUID)
		return d, err
	}
	handle("device", device)
	handle("map", func(c call) (Device, error) {
		if err := s.mapVolume(s.ctx, c.Request); err != nil {
			return Device{}, err
		}
		return device(c)
	})
	handle("grow", func(c call) (Device, error) { return Device{}, s.grow(s.ctx, c.UUID, c.Size) })
	handle("lend", func(c call) (Device, error) { return Device{}, s.lendReserve(c.UUID, c.Size) })
	handle("unmap", func(c call) (Device, error) { return Device{}, s.unmap(s.ctx, c.UUID) })
	handle("check", func(call) (Device, error) { return Device{}, s.check() })
	return mux
}

// Client controls the Server of a directory. It is safe for concurrent use.
type Client struct {
	directory string
	start     func(context.Context) error
	starting  sync.Mutex
	http      http.Client
}

// NewClient returns a client. If start is not nil, the client calls it when no server is running.
func NewClient(directory string, start func(context.Context) error) *Client {
	c := &Client{directory: directory, start: start}
	c.http.Transport = &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return c.dial(ctx) }}
	return c
}

func (c *Client) dial(ctx context.Context) (net.Conn, error) {
	var dialer net.Dialer
	if c.start != nil {
		c.starting.Lock()
		defer c.starting.Unlock()
	}
	conn, err := dialer.DialContext(ctx, "unix", socketPath(c.directory))
	if err != nil && c.start != nil {
		if err := c.start(ctx); err != nil {
			return nil, admin.Errorf(admin.Unavailable, "cannot start the data path: %w", err)
		}
		conn, err = dialer.DialContext(ctx, "unix", socketPath(c.directory))
	}
	if err != nil {
		return nil, admin.Errorf(admin.Unavailable, `the data path is not running on this node; check "pstorage csi-datapath" and its log (%w)`, err)
	}
	return conn, nil
}

func (c *Client) call(ctx context.Context, method string, in call) (Device, error) {
	body, err := json.Marshal(in)
	if err != nil {
		return Device{}, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://datapath/"+method, bytes.NewReader(body))
	if err != nil {
		return Device{}, err
	}
	var out reply
	response, err := c.http.Do(request)
	if explained, ok := errors.AsType[*admin.Error](err); ok {
		return Device{}, explained
	}
	if err == nil {
		defer response.Body.Close()
		err = json.NewDecoder(response.Body).Decode(&out)
	}
	switch {
	case err != nil:
		return Device{}, admin.Errorf(admin.Unavailable, "the data path did not answer: %w", err)
	case out.Code != "":
		return Device{}, admin.Errorf(out.Code, "%s", out.Error)
	}
	return out.Device, nil
}

// Map returns the device of a volume, which it creates if necessary.
func (c *Client) Map(ctx context.Context, r Request) (Device, error) {
	return c.call(ctx, "map", call{Request: r})
}

// Device returns the device of a volume, or an error with the code NotFound. A volume that is not
// mapped needs no server.
func (c *Client) Device(ctx context.Context, id string) (Device, error) {
	if uuid.Validate(id) != nil {
		return Device{}, errNotMapped(fmt.Sprintf("%q", id))
	}
	if _, err := os.Stat(recordPath(c.directory, id)); errors.Is(err, fs.ErrNotExist) {
		return Device{}, errNotMapped(id)
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	return c.call(ctx, "device", call{UUID: id})
}

// Grow waits until the device of a volume has at least a size.
func (c *Client) Grow(ctx context.Context, id string, size int64) error {
	_, err := c.call(ctx, "grow", call{Request{UUID: id}, size})
	return err
}

// LendReserve lets the next bytes that are written to a volume use the reserve of full disks. It
// replaces an earlier loan, so 0 ends one. An older server fails the call.
func (c *Client) LendReserve(ctx context.Context, id string, bytes int64) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	_, err := c.call(ctx, "lend", call{Request{UUID: id}, bytes})
	return err
}

// Unmap flushes and removes the device of a volume, if it has one. It fails if that is in use.
func (c *Client) Unmap(ctx context.Context, id string) error {
	_, err := c.call(ctx, "unmap", call{UUID: id})
	return err
}

// Check returns the reason why no volume can be mapped.
func (c *Client) Check(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	_, err := c.call(ctx, "check", call{})
	return err
}

// Probe fails if a server listens but does not answer. It is a liveness probe, and does not depend
// on the cluster or on any device.
func (c *Client) Probe(ctx context.Context) error {
	if HasNoListener(socketPath(c.directory)) {
		return nil
	}
	if err := c.Check(ctx); admin.CodeOf(err) == admin.Unavailable {
		return err
	}
	return nil
}

// HasDevices reports whether any volume is mapped on this node. It needs no server.
func (c *Client) HasDevices() bool { return len(recordPaths(c.directory)) > 0 }

// Supervise restarts the server whenever devices wait for it, until the context ends.
func (c *Client) Supervise(ctx context.Context, report func(error)) {
	for ok := true; ok; ok = retry.Sleep(ctx, superviseInterval) == nil {
		if !c.HasDevices() {
			continue
		}
		if err := c.Check(ctx); err != nil && ctx.Err() == nil {
			report(err)
		}
	}
}
