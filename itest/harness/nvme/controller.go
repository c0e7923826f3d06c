package nvme

import (
	"bytes"
	"errors"
	"net"
	"time"

	"pstorage/internal/dhchap"
	"pstorage/internal/nqn"
)

// Options describe a host and its controller.
type Options struct {
	Host, Subsystem string
	Digests         bool
	KeepAlive       time.Duration // 0: none
	Queues          int           // how many I/O queues the host requests; 0: it does not ask
	// Secret is that of the host, and ControllerSecret the one that it expects. Without a Secret,
	// the host ignores a request to authenticate.
	Secret, ControllerSecret string
	Dial                     func() (net.Conn, error)
}

// ErrAuthentication means that one side has rejected the other.
var ErrAuthentication = errors.New("authentication failed")

// Controller is an enabled controller. A discovery controller has no I/O queue.
type Controller struct {
	Admin, IO *Queue
	ID        uint16
	Queues    int // granted in answer to Options.Queues
	options   Options
}

// Connect creates a controller with all events enabled.
func Connect(o Options) (_ *Controller, err error) {
	c := &Controller{ID: 0xffff, options: o}
	if c.Admin, err = c.AddQueue(0); err != nil {
		return nil, err
	}
	if err = c.configure(1); err == nil && o.Subsystem != nqn.Discovery {
		err = c.startIO()
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func (c *Controller) startIO() (err error) {
	if wanted := uint32(c.options.Queues); wanted > 0 {
		request := New(0x09, 0, 0x07, (wanted-1)*(1<<16+1))
		if err := c.Admin.Do(request); err != nil {
			return err
		}
		c.Queues = int(uint16(request.Result)) + 1
	}
	if err = c.Admin.Do(New(0x09, 0, 0x0b, 1<<8|1<<11)); err == nil {
		c.IO, err = c.AddQueue(1)
	}
	return err
}

func (c *Controller) configure(value uint32) error { return c.Admin.Do(fabrics(0x00, 0, 0x14, value)) }

// AddQueue connects a queue of 128 entries. The caller closes it.
func (c *Controller) AddQueue(id uint16) (*Queue, error) {
	o := &c.options
	conn, err := o.Dial()
	if err != nil {
		return nil, err
	}
	data := make([]byte, 1024)
	le.PutUint16(data[16:], c.ID)
	copy(data[256:], o.Subsystem)
	copy(data[512:], o.Host)
	connect := fabrics(0x01, uint32(id)<<16, 127, uint32(o.KeepAlive.Milliseconds())).Sending(data)
	q, err := NewQueue(conn, o.Digests)
	if err == nil {
		err = q.Do(connect)
	}
	if err == nil && connect.Result&(1<<17) != 0 && o.Secret != "" {
		err = o.authenticate(q)
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	c.ID = uint16(connect.Result)
	return q, nil
}

const securityProtocol = 0xe9010100

// exchange sends a message of the authentication, and returns the answer.
func exchange(q *Queue, message []byte) ([]byte, error) {
	if err := q.Do(fabrics(0x05, securityProtocol, uint32(len(message))).Sending(message)); err != nil {
		return nil, err
	}
	answer := fabrics(0x06, securityProtocol, 4096).Expecting(4096)
	err := q.Do(answer)
	if err == nil && answer.In[1] == 0xf1 {
		err = ErrAuthentication
	}
	return answer.In, err
}

func (o *Options) authenticate(q *Queue) error {
	const sha256, size = 1, 32
	answer, err := exchange(q, []byte{7: 1, 8: 1, 10: 1, 11: 1, 12: sha256, 71: 0})
	secret, invalid := dhchap.Parse([]byte(o.Secret))
	if err = errors.Join(err, invalid); err != nil {
		return err
	}
	theirs := dhchap.Challenge{Hash: sha256, Value: answer[16:][:size], Sequence: le.Uint32(answer[12:])}
	ours := dhchap.Challenge{Hash: sha256, Value: bytes.Repeat([]byte{7}, size), Sequence: 1}
	reply := []byte{0: 1, 1: 2, 6: size, 8: byte(min(len(o.ControllerSecret), 1)), 12: 1, 15: 0}
	answer, err = exchange(q, append(append(reply, secret.Respond(theirs, dhchap.Host, o.Host, o.Subsystem)...), ours.Value...))
	if err != nil || o.ControllerSecret == "" {
		return err
	}
	secret, err = dhchap.Parse([]byte(o.ControllerSecret))
	if err == nil && !bytes.Equal(answer[16:][:size], secret.Respond(ours, dhchap.Controller, o.Subsystem, o.Host)) {
		err = ErrAuthentication
	}
	return err
}

// Namespaces returns the IDs of the active namespaces.
func (c *Controller) Namespaces() (ids []uint32, err error) {
	list := Identify(2, 0)
	err = c.Admin.Do(list)
	for b := list.In; len(b) > 0 && le.Uint32(b) != 0; b = b[4:] {
		ids = append(ids, le.Uint32(b))
	}
	return ids, err
}

// Shutdown tells the controller that the host will not return, and closes it.
func (c *Controller) Shutdown() error {
	defer c.Close()
	return c.configure(1 | 1<<14)
}

// Close closes the connections, as a host does that has given the controller up.
func (c *Controller) Close() {
	if c.Admin.Close(); c.IO != nil {
		c.IO.Close()
	}
}
