package nbd

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"
)

const (
	// greetTimeout is how long the client waits for a connection, and then for the server's greeting.
	// If a server was stopped, or its host is gone, the client should soon try the next one.
	greetTimeout = 5 * time.Second
	// dialTimeout is how long the rest of the handshake may take: the server may first have to recover
	// the volume.
	dialTimeout = 60 * time.Second
)

// maxExports is how many exports of a server are listed at most.
const maxExports = 1 << 16

// detachedPrefix begins the text of a refusal that lasts until the server's host is attached to the
// volume. The protocol has only one reply type for temporary and permanent refusals.
const detachedPrefix = "not attached: "

// Reasons why a server does not give access to an export.
var (
	ErrNoExport = errors.New("no such export")
	ErrReplaced = errors.New("the volume was rolled back, or its name now belongs to another volume")
	ErrNeedsTLS = errors.New("the server requires TLS")
	ErrDetached = errors.New("the server's host is not attached to the volume")
	ErrRefused  = errors.New("the server refused the request")       // for now: the volume may be in use elsewhere
	ErrServer   = errors.New("the server violated the NBD protocol") // or there is no server
)

// Export is a server's description of an export.
type Export struct {
	Name     string
	Size     int64  // bytes
	Flags    uint16 // transmission flags
	MinBlock uint32 // requests have to be multiples of so many bytes; 0: unknown
	// ID identifies the volume, whose name can be reused. It is zero if the server does not report it.
	ID [16]byte
	// Contents changes when the volume is rolled back. It is zero if the server does not report it.
	Contents uint64
}

// differs reports whether the export is known to have other data than an earlier one.
func (e *Export) differs(known Export) bool {
	return conflict(e.ID, known.ID) || conflict(e.Contents, known.Contents)
}

// conflict reports whether two values are both known, and differ.
func conflict[T comparable](a, b T) bool {
	var unknown T
	return a != unknown && b != unknown && a != b
}

// ReadOnly reports whether the server refuses writes.
func (e *Export) ReadOnly() bool { return e.Flags&flagReadOnly != 0 }

// SetReadOnly sets or clears the flag for that.
func (e *Export) SetReadOnly(yes bool) {
	if e.Flags &^= flagReadOnly; yes {
		e.Flags |= flagReadOnly
	}
}

// MultiConn reports whether a flush on one connection covers all connections of the client.
func (e *Export) MultiConn() bool { return e.Flags&flagCanMultiConn != 0 }

// Session identifies a connection, and names the earlier connections that it replaces. The server
// ends these first, so that none of their requests takes effect later. Other servers than this
// project's do not know identities, and work without.
type Session struct {
	Identity Identity // zero: none
	Replaces []Identity
	// EarlyByte asks the server to send the first byte of its first reply at once (earlybyte.go).
	EarlyByte bool
	// Volume and Contents are the ID and Contents that the export must have, or Dial fails with
	// ErrReplaced. Zero allows any.
	Volume   [16]byte
	Contents uint64
}

// Dial connects to a server at HOST:PORT or unix:PATH and negotiates for an export, with simple
// replies. When it returns, the connection is ready for requests.
func Dial(ctx context.Context, address, export string, as Session) (net.Conn, Export, error) {
	if len(export) > maxString {
		return nil, Export{}, fmt.Errorf("%w: the maximum name length is %d bytes", ErrNoExport, maxString)
	}
	d, err := startHandshake(ctx, address)
	if err != nil {
		return nil, Export{}, fmt.Errorf("NBD server %s: %w", address, err)
	}
	err = d.identify(as)
	if err == nil && as.EarlyByte {
		err = d.offer(optEarlyByte, nil)
	}
	var e Export
	if err == nil {
		e, err = d.volume(optGo, Export{Name: export, ID: as.Volume, Contents: as.Contents})
	}
	if err = d.end(err); err != nil {
		return nil, e, fmt.Errorf("NBD server %s: export %q: %w", address, export, err)
	}
	return d.conn, e, nil
}

// CurrentSize asks a server for the size of an export. If the size is larger than known, the server
// has opened the export with that size when CurrentSize returns, so that requests may use it. It
// fails with ErrReplaced if the name has passed to other data.
func CurrentSize(ctx context.Context, address string, known Export) (size int64, err error) {
	d, err := startHandshake(ctx, address)
	if err != nil {
		return 0, fmt.Errorf("NBD server %s: %w", address, err)
	}
	e, err := d.volume(optInfo, known)
	if err == nil && e.Size > known.Size {
		e, err = d.volume(optGo, known)
	} else if err == nil {
		err = d.ask(optAbort, nil)
	}
	if err = d.end(err); err != nil {
		return 0, fmt.Errorf("NBD server %s: export %q: %w", address, known.Name, err)
	}
	return e.Size, d.conn.Close()
}

// Exports lists the exports of a server.
func Exports(ctx context.Context, address string) (all []Export, err error) {
	d, err := startHandshake(ctx, address)
	if err == nil {
		all, err = d.exports()
		if err = d.end(err); err == nil {
			err = d.conn.Close()
		}
	}
	if err != nil {
		return nil, fmt.Errorf("NBD server %s: %w", address, err)
	}
	return all, nil
}

// clientHandshake is a client's side of a handshake. It reads no byte of the transmission phase.
type clientHandshake struct {
	conn net.Conn
	ctx  context.Context
	stop func() bool
}

func startHandshake(ctx context.Context, address string) (*clientHandshake, error) {
	network := "tcp"
	if path, ok := strings.CutPrefix(address, "unix:"); ok {
		network, address = "unix", path
	}
	dialer := net.Dialer{Timeout: greetTimeout}
	conn, err := dialer.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	d := newClientHandshake(ctx, conn)
	if err := d.greet(); err != nil {
		return nil, d.end(err)
	}
	return d, nil
}

func newClientHandshake(ctx context.Context, conn net.Conn) *clientHandshake {
	d := &clientHandshake{conn: conn, ctx: ctx}
	d.stop = context.AfterFunc(ctx, func() { conn.SetDeadline(time.Unix(1, 0)) })
	return d
}

// end ends the handshake. Without an error the connection belongs to the caller, otherwise it is
// closed.
func (d *clientHandshake) end(err error) error {
	if !d.stop() {
		err = context.Cause(d.ctx)
	}
	if err == nil {
		err = d.conn.SetDeadline(time.Time{})
	}
	if err != nil {
		d.conn.Close()
	}
	return err
}

// greet is the part before the options: the server's greeting and the client's flags.
func (d *clientHandshake) greet() error {
	if err := d.allow(greetTimeout); err != nil {
		return err
	}
	var b [18]byte
	if _, err := io.ReadFull(d.conn, b[:]); err != nil {
		return fmt.Errorf("%w: %w", ErrServer, err)
	}
	be := binary.BigEndian
	if flags := be.Uint16(b[16:]); be.Uint64(b[:]) != magicServer || be.Uint64(b[8:]) != magicOption ||
		flags&(flagFixedNewstyle|flagNoZeroes) != flagFixedNewstyle|flagNoZeroes {
		return fmt.Errorf("%w: invalid greeting %x", ErrServer, b)
	}
	if err := d.allow(dialTimeout); err != nil {
		return err
	}
	_, err := d.conn.Write(be.AppendUint32(nil, flagFixedNewstyle|flagNoZeroes))
	return err
}

// allow gives the server time to answer. It fails if the context has ended.
func (d *clientHandshake) allow(t time.Duration) error {
	if err := d.conn.SetDeadline(time.Now().Add(t)); err != nil {
		return err
	}
	return context.Cause(d.ctx)
}

func (d *clientHandshake) ask(option uint32, data []byte) error {
	be := binary.BigEndian
	b := be.AppendUint64(make([]byte, 0, optionSize+len(data)), magicOption)
	b = be.AppendUint32(b, option)
	b = be.AppendUint32(b, uint32(len(data)))
	_, err := d.conn.Write(append(b, data...))
	return err
}

// answer reads a reply to an option: its type and data. An error reply is returned as an error.
func (d *clientHandshake) answer(option uint32) (kind uint32, data []byte, err error) {
	be := binary.BigEndian
	var b [optionReplySize]byte
	if _, err := io.ReadFull(d.conn, b[:]); err != nil {
		return 0, nil, fmt.Errorf("%w: %w", ErrServer, err)
	}
	length := be.Uint32(b[16:])
	if be.Uint64(b[:]) != magicReply || be.Uint32(b[8:]) != option || length > 2*maxString {
		return 0, nil, fmt.Errorf("%w: invalid reply %x to option %d", ErrServer, b, option)
	}
	data = make([]byte, length)
	if _, err := io.ReadFull(d.conn, data); err != nil {
		return 0, nil, fmt.Errorf("%w: %w", ErrServer, err)
	}
	if kind = be.Uint32(b[12:]); kind&repErr != 0 {
		return kind, nil, refusal(kind, data)
	}
	return kind, data, nil
}

func refusal(kind uint32, text []byte) error {
	err := ErrRefused
	switch kind {
	case repErrUnknown:
		err = ErrNoExport
	case repErrTLSReqd:
		err = ErrNeedsTLS
	case repErrPolicy:
		if reason, found := bytes.CutPrefix(text, []byte(detachedPrefix)); found {
			err, text = ErrDetached, reason
		}
	}
	if len(text) > 0 {
		return fmt.Errorf("%w: %q", err, text)
	}
	return fmt.Errorf("%w (error %d)", err, kind&^repErr)
}

// identify tells the server the identity of the connection.
func (d *clientHandshake) identify(as Session) error {
	if as.Identity == (Identity{}) {
		return nil
	}
	data := as.Identity[:]
	for _, id := range as.Replaces {
		data = append(data, id[:]...)
	}
	return d.offer(optReplace, data)
}

// offer sends an option that the server need not support.
func (d *clientHandshake) offer(option uint32, data []byte) error {
	if err := d.ask(option, data); err != nil {
		return err
	}
	if kind, _, err := d.answer(option); err != nil && kind != repErrUnsup {
		return err
	}
	return nil
}

// volume is info for an export that must still have the data that the client knows.
func (d *clientHandshake) volume(option uint32, known Export) (Export, error) {
	e, err := d.info(option, known.Name)
	if err == nil && e.differs(known) {
		err = ErrReplaced
	}
	return e, err
}

// info asks for the description of an export (INFO), or for the export itself (GO).
func (d *clientHandshake) info(option uint32, name string) (e Export, err error) {
	be := binary.BigEndian
	request := append(be.AppendUint32(nil, uint32(len(name))), name...)
	wanted := []uint16{infoBlockSize, infoVolumeID, infoContents}
	request = be.AppendUint16(request, uint16(len(wanted)))
	for _, what := range wanted {
		request = be.AppendUint16(request, what)
	}
	if err := d.ask(option, request); err != nil {
		return e, err
	}
	e.Name = name
	for told := false; ; {
		kind, data, err := d.answer(option)
		switch {
		case err != nil:
			return e, err
		case kind == repAck && told && e.Size >= 0:
			return e, nil
		case kind != repInfo || len(data) < 2:
			return e, fmt.Errorf("%w: unexpected reply %d (%d bytes) to option %d", ErrServer, kind, len(data), option)
		}
		switch what := be.Uint16(data); {
		case what == infoExport && len(data) == 12:
			e.Size, e.Flags, told = int64(be.Uint64(data[2:])), be.Uint16(data[10:]), true
		case what == infoBlockSize && len(data) == 14:
			e.MinBlock = be.Uint32(data[2:])
		case what == infoVolumeID && len(data) == 2+len(e.ID):
			e.ID = [16]byte(data[2:])
		case what == infoContents && len(data) == 10:
			e.Contents = be.Uint64(data[2:])
		}
	}
}

func (d *clientHandshake) exports() (all []Export, err error) {
	if err := d.ask(optList, nil); err != nil {
		return nil, err
	}
	for {
		kind, data, err := d.answer(optList)
		if err != nil {
			return nil, err
		}
		if kind == repAck {
			break
		}
		if kind != repServer || len(data) < 4 || uint64(binary.BigEndian.Uint32(data)) > uint64(len(data)-4) || len(all) == maxExports {
			return nil, fmt.Errorf("%w: unexpected reply %d (%d bytes) to LIST", ErrServer, kind, len(data))
		}
		all = append(all, Export{Name: string(data[4:][:binary.BigEndian.Uint32(data)])})
	}
	for i := range all {
		e, err := d.info(optInfo, all[i].Name)
		if errors.Is(err, ErrNoExport) || errors.Is(err, ErrNeedsTLS) {
			continue // it was removed meanwhile, or is for other clients
		}
		if err != nil {
			return nil, fmt.Errorf("export %q: %w", all[i].Name, err)
		}
		all[i] = e
	}
	return all, d.ask(optAbort, nil)
}
