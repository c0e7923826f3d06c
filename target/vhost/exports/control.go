package exports

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"net"
	"slices"
	"time"
)

const (
	// commandTimeout limits one command, and lookupTimeout the lookup of current names for a list.
	commandTimeout = 30 * time.Second
	lookupTimeout  = 3 * time.Second
	acceptPause    = 100 * time.Millisecond
	maxCommandSize = 64 << 10
)

// command is the one JSON object that a client sends. Without Add and Remove, it lists the exports.
type command struct {
	Add    *Options `json:"add,omitempty"`
	Remove *string  `json:"remove,omitempty"`
	Force  bool     `json:"force,omitempty"`
}

// result is the daemon's reply.
type result struct {
	Exports []Export `json:"exports"`
	Error   string   `json:"error,omitempty"`
	Kind    string   `json:"kind,omitempty"` // text of one of kinds
}

var kinds = []error{ErrInvalid, ErrNotFound, ErrRefused, ErrUnavailable}

func (m *Manager) acceptCommands() {
	for {
		conn, err := m.control.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			time.Sleep(acceptPause)
		default:
			go m.answer(conn)
		}
	}
}

func (m *Manager) answer(conn net.Conn) {
	defer conn.Close()
	ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
	defer cancel()
	_ = conn.SetDeadline(time.Now().Add(2 * commandTimeout)) // the connection is open
	var c command
	var r result
	err := json.NewDecoder(io.LimitReader(conn, maxCommandSize)).Decode(&c)
	if err == nil {
		r.Exports, err = m.execute(ctx, c)
	}
	if err != nil {
		r.Error = err.Error()
	}
	if i := slices.IndexFunc(kinds, func(kind error) bool { return errors.Is(err, kind) }); i >= 0 {
		r.Kind = kinds[i].Error()
	}
	_ = json.NewEncoder(conn).Encode(r) // the client reports a missing reply
}

func (m *Manager) execute(ctx context.Context, c command) ([]Export, error) {
	switch {
	case c.Add != nil:
		e, err := m.add(ctx, *c.Add)
		return []Export{e}, err
	case c.Remove != nil:
		return nil, m.remove(ctx, *c.Remove, c.Force)
	}
	return m.list(ctx), nil
}

// Client sends commands to the daemon that manages a directory of sockets.
type Client struct{ Dir string }

// Add creates an export, or returns an existing one with the same options.
func (c Client) Add(ctx context.Context, o Options) (Export, error) {
	all, err := c.call(ctx, command{Add: &o})
	if err != nil {
		return Export{}, err
	}
	if len(all) != 1 {
		return Export{}, errors.New("targetd sent an invalid reply")
	}
	if o.MemorySlots && !all[0].MemorySlots {
		return Export{}, errorf(ErrRefused, "targetd is too old for memory slots; remove export %s, and upgrade targetd", all[0].Name)
	}
	return all[0], nil
}

// Remove removes an export. With force, it disconnects the hypervisors that use it.
func (c Client) Remove(ctx context.Context, name string, force bool) error {
	_, err := c.call(ctx, command{Remove: &name, Force: force})
	return err
}

// List returns the exports, sorted by name.
func (c Client) List(ctx context.Context) ([]Export, error) { return c.call(ctx, command{}) }

func (c Client) call(ctx context.Context, request command) ([]Export, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "unix", controlPath(c.Dir))
	if errors.Is(err, fs.ErrPermission) {
		return nil, errorf(ErrRefused, "permission denied for %s; run the command as the user that runs targetd", c.Dir)
	} else if err != nil {
		return nil, errorf(ErrUnavailable, "no targetd manages %s; start targetd on this host, or select its cluster with -c", c.Dir)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	var r result
	if err = json.NewEncoder(conn).Encode(request); err == nil {
		err = json.NewDecoder(conn).Decode(&r)
	}
	if err != nil {
		return nil, errorf(ErrUnavailable, "targetd did not answer; check the result with \"pstorage vhost exports\"")
	}
	if r.Error == "" {
		return r.Exports, nil
	}
	if i := slices.IndexFunc(kinds, func(kind error) bool { return kind.Error() == r.Kind }); i >= 0 {
		return nil, &kindError{kinds[i], r.Error}
	}
	return nil, errors.New(r.Error)
}
