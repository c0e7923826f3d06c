package wire

import (
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"pstorage/cs/wire/polling"
)

// HelloTimeout is how long client and server each wait for the other's part of the handshake.
const HelloTimeout = 5 * time.Second

// unixPrefix begins the address of a unix socket: "unix:/path".
const unixPrefix = "unix:"

// Network splits an address into the network and the address of package net.
func Network(addr string) (network, address string) {
	if path, ok := strings.CutPrefix(addr, unixPrefix); ok {
		return "unix", path
	}
	return "tcp", addr
}

// Dial opens a session with the chunk server at addr, HOST:PORT or unix:/path. It returns when the
// server has answered the Hello. By then the client's older sessions have ended.
func Dial(ctx context.Context, addr string, hello Hello) (*Conn, error) {
	network, address := Network(addr)
	var d net.Dialer
	nc, err := d.DialContext(ctx, network, address)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConn, err)
	}
	return Open(ctx, polling.TakeBlocking(nc), addr, hello)
}

// Open opens a session with the chunk server at addr over a new connection. If it fails, it closes
// the connection.
func Open(ctx context.Context, nc net.Conn, addr string, hello Hello) (*Conn, error) {
	features, err := Greet(ctx, nc, &hello)
	if err == nil && features&knowsHashes == 0 {
		err = errNoHashes
	}
	if err != nil {
		nc.Close()
		return nil, fmt.Errorf("chunk server at %s: %w", addr, err)
	}
	c, err := newConn(nc, addr)
	if err != nil {
		nc.Close()
		return nil, err
	}
	c.multi.hello, c.multi.accepted = hello, features&acceptsJoins != 0
	return c, nil
}

// Greet exchanges the Hello and its reply over a new connection. It returns aux0 of the reply,
// which has the server's features.
func Greet(ctx context.Context, nc net.Conn, hello *Hello) (features uint64, _ error) {
	deadline := time.Now().Add(HelloTimeout)
	if d, ok := ctx.Deadline(); ok && d.Before(deadline) {
		deadline = d
	}
	if err := nc.SetDeadline(deadline); err != nil {
		return 0, fmt.Errorf("%w: %w", ErrConn, err)
	}
	stop := context.AfterFunc(ctx, func() { _ = nc.SetDeadline(time.Unix(1, 0)) })
	features, err := exchangeHello(nc, hello)
	if !stop() && err == nil {
		err = fmt.Errorf("%w: %w", ErrConn, context.Cause(ctx))
	}
	if err != nil {
		return 0, err
	}
	if err := nc.SetDeadline(time.Time{}); err != nil {
		return 0, fmt.Errorf("%w: %w", ErrConn, err)
	}
	return features, nil
}

func exchangeHello(nc net.Conn, hello *Hello) (features uint64, _ error) {
	frame := make([]byte, RequestSize, RequestSize+helloSize)
	(&request{op: OpHello, payload: helloSize}).put(frame)
	if _, err := nc.Write(AppendHello(frame, hello)); err != nil {
		return 0, fmt.Errorf("%w: %w", ErrConn, err)
	}
	var b [ReplySize]byte
	if _, err := io.ReadFull(nc, b[:]); err != nil {
		return 0, fmt.Errorf("%w: no response to the handshake: %w", ErrConn, err)
	}
	var r reply
	if err := r.get(b[:]); err != nil {
		return 0, err
	}
	switch {
	case r.op != OpHello || r.payload != 0:
		return 0, fmt.Errorf("%w: unexpected handshake response %v", ErrProtocol, r.op)
	case r.status != OK:
		return 0, fmt.Errorf("%w: %v", ErrRefused, r.status)
	}
	return r.aux0, nil
}
