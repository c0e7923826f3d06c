package nvme

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"pstorage/internal/nqn"
	"pstorage/target/internal/san"
)

// The types of fabrics commands.
const (
	fabricsPropertySet = 0x00
	fabricsConnect     = 0x01
	fabricsPropertyGet = 0x04
	fabricsAuthSend    = 0x05
	fabricsAuthReceive = 0x06
)

const (
	// Offsets in the data of a Connect.
	connectController = 16
	connectSubsystem  = 256
	connectHostNQN    = 512
	connectDataSize   = 1024
	nameSize          = 256

	anyController      = 0xffff
	bitNoFlowControl   = 1 << 2  // in the attributes of a Connect
	bitAuthenticate    = 1 << 17 // in its result
	bitParameterInData = 1 << 16 // in the result of one with an invalid parameter

	// discoveryTimeout ends a discovery controller whose host has asked for no keep-alive timer.
	discoveryTimeout = 2 * time.Minute
)

func (q *queue) fabrics(c *command) status {
	switch kind := c.fabricsType(); {
	case (kind == fabricsConnect) != (q.controller == nil):
		return sequenceError
	case kind == fabricsConnect:
		return q.connect(c)
	case kind == fabricsAuthSend:
		return q.receiveAuthentication(c)
	case kind == fabricsAuthReceive:
		return q.sendAuthentication(c)
	case !q.admitted:
		return mustAuthenticate
	case q.id == 0 && (kind == fabricsPropertyGet || kind == fabricsPropertySet):
		return q.controller.property(c)
	}
	return invalidOpcode
}

// connectError refuses a Connect.
type connectError struct {
	status status
	offset uint64 // of an invalid parameter
	error
}

// request is a decoded Connect.
type request struct {
	queue, controller uint16
	subsystem, host   string
	hostID            [16]byte
	timeout           time.Duration
}

func (r *request) principal() san.Principal { return san.Principal{Name: strings.ToLower(r.host)} }

func nameAt(b []byte) string {
	name, _, _ := bytes.Cut(b[:nameSize], []byte{0})
	return string(name)
}

func (q *queue) connect(c *command) status {
	if len(c.data) != connectDataSize {
		return invalidDataLength
	}
	r := request{uint16(c.dword(10) >> 16), le.Uint16(c.data[connectController:]), nameAt(c.data[connectSubsystem:]),
		nameAt(c.data[connectHostNQN:]), [16]byte(c.data), time.Duration(c.dword(12)) * time.Millisecond}
	depth := uint32(uint16(c.dword(11))) + 1
	authenticates, refusal := false, checkConnect(c, &r, depth)
	if refusal == nil {
		q.id, q.depth, q.skipsHead = r.queue, depth, c.dword(11)>>16&bitNoFlowControl != 0
		authenticates, refusal = q.attach(&r)
	}
	if refusal == nil && !authenticates && !q.admit(r.principal()) {
		refusal = &connectError{status: connectBusy, error: errors.New("the subsystem has changed")}
	}
	if refusal != nil {
		q.srv.metrics.loginFailures.Inc()
		q.log.Info("connect failed", "host", r.host, "subsystem", r.subsystem, "queue", r.queue, "err", refusal.error)
		q.stop()
		c.result = refusal.offset
		return refusal.status
	}
	if c.result = uint64(q.controller.id); authenticates {
		c.result |= bitAuthenticate
	}
	return success
}

func checkConnect(c *command, r *request, depth uint32) *connectError {
	switch {
	case uint16(c.dword(10)) != 0:
		return &connectError{connectFormat, 0, errors.New("unsupported record format")}
	case depth < 2 || depth > maxDepth:
		return &connectError{connectParameter, 44, fmt.Errorf("a queue must have 2 to %d entries", maxDepth)}
	case r.queue > maxQueues:
		return &connectError{connectParameter, 42, fmt.Errorf("a controller has at most %d I/O queues", maxQueues)}
	case !san.ValidName(r.host):
		return &connectError{connectParameter, bitParameterInData | connectHostNQN, errors.New("invalid host NQN")}
	case r.queue == 0 && r.controller != anyController:
		return &connectError{connectParameter, bitParameterInData | connectController, errors.New("controller IDs are dynamic")}
	}
	return nil
}

// attach gives the queue its controller, and reports whether the host has to authenticate.
func (q *queue) attach(r *request) (authenticates bool, refusal *connectError) {
	if r.queue != 0 {
		return q.joinController(r)
	}
	c := newController(q, r.host, r.hostID, r.principal())
	if r.subsystem == nqn.Discovery {
		c.id, r.timeout = 1, cmp.Or(r.timeout, discoveryTimeout)
	} else if authenticates, refusal = q.srv.joinSubsystem(c, r.subsystem); refusal != nil {
		c.cancel()
		return false, refusal
	}
	q.controller, q.log = c, c.log
	c.keepAlive.expire = func() {
		c.log.Warn("the host has sent no keep-alive in time", "controller", c.id)
		q.kill()
	}
	c.keepAlive.set(r.timeout)
	return authenticates, nil
}

// joinSubsystem lets a host retry if the subsystem is not here, because it may be moving. Linux
// deletes a controller after any other refusal.
func (s *Server) joinSubsystem(c *controller, name string) (authenticates bool, refusal *connectError) {
	if err := c.identifyCluster(); err != nil {
		return false, &connectError{status: connectBusy, error: err}
	}
	s.updating.Lock()
	defer s.updating.Unlock()
	info, err := s.cfg.Targets.Lookup(s.ctx, name)
	group, served := info.GroupAt(c.portal)
	switch {
	case err != nil:
		return false, &connectError{connectParameter &^ doNotRetry, bitParameterInData | connectSubsystem, err}
	case !served || info.Name != name:
		return false, &connectError{connectParameter &^ doNotRetry, bitParameterInData | connectSubsystem, errors.New("it is not served at this portal")}
	case !info.Allows(c.who.Name):
		return false, &connectError{status: connectHost, error: errors.New("the host is not allowed")}
	}
	c.group, c.log = group, c.log.With("subsystem", name)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.join(c, &info); err != nil {
		return false, &connectError{status: connectBusy, error: err}
	}
	return len(info.AccountsOf(c.who.Name)) > 0, nil
}

func (c *controller) identifyCluster() (err error) {
	if find := c.srv.cfg.Cluster; find != nil {
		ctx, cancel := context.WithTimeout(c.srv.ctx, loginTimeout)
		defer cancel()
		c.cluster, err = find(ctx)
	}
	return err
}

// joinController attaches an I/O queue. It authenticates again, because IDs are easy to guess.
func (q *queue) joinController(r *request) (authenticates bool, refusal *connectError) {
	refusal = &connectError{connectParameter &^ doNotRetry, bitParameterInData | connectController, errors.New("the host has no such controller")}
	q.srv.with(r.subsystem, func(sub *subsystem) {
		switch c := sub.controllers[r.controller]; {
		case c == nil || c.host != r.host || c.portal.String() != q.conn.LocalAddr().String():
		case r.hostID != c.hostID && r.hostID != [16]byte{}: // only the admin queue must name it
		case !c.admitted || c.stopping || c.ctx.Err() != nil:
		case !c.registers.isReady():
			refusal = &connectError{connectParameter, bitParameterInData | connectController, errors.New("the controller is disabled")}
		case int(q.id) > c.grantQueues(maxQueues):
			refusal = &connectError{connectParameter, 42, fmt.Errorf("the controller's last I/O queue is %d", c.grant.queues)}
		case c.queues[q.id] != nil:
			refusal = &connectError{status: sequenceError, error: errors.New("the controller has this queue already")}
		default:
			q.controller, q.log, c.queues[q.id] = c, c.log, q
			c.useQueue(int(q.id))
			c.workers.Add(1)
			authenticates, refusal = c.who.User != "", nil
		}
	})
	return authenticates, refusal
}

// admit ends the login of a queue, and reports whether its host may go on.
func (q *queue) admit(who san.Principal) bool {
	c := q.controller
	if c.subsystem == nil {
		q.srv.acceptor.StaysAnonymous(q.conn)
	} else {
		q.srv.acceptor.LoggedIn(q.conn) // first, because the controller may wait for its volumes
		if q.id == 0 && !q.admitted && !c.admit(who) {
			return false
		}
	}
	q.admitted = true
	q.login.Stop()
	c.keepAlive.renew() // some hosts send their first keep-alive only when all queues are connected
	return true
}
