package nbd

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"pstorage/blockstore/block"
)

// negotiation is the handshake on one connection. It reads no byte of the transmission phase.
type negotiation struct {
	catalog  block.Catalog
	stream   io.ReadWriter
	begin    func() (context.Context, context.CancelFunc, error) // starts the time limit of one option
	quickAck func()                                              // makes the kernel acknowledge received data at once
	ctx      context.Context                                     // of the current option
	option   uint32
	out      []byte // replies to it that are not sent yet
	listed   int    // number of exports that LIST has named

	noZeroes bool
	own      *negotiatingConn
	history  map[string][]block.State // older states of exports, as far as they were looked up
	security
	negotiated
}

// negotiated is what client and server have agreed on so far.
type negotiated struct {
	structured bool
	extended   bool
	earlyByte  bool
	contextOf  string // the export that contexts were selected for
	selected   []metaContext
}

// handshakeResult is the result of a negotiation.
type handshakeResult struct {
	features
	secure   *tlsLink // nil: not encrypted
	own      *negotiatingConn
	use      *use
	device   block.Device
	info     block.VolumeInfo
	contexts []metaContext
	claim    *connClaim

	earlyByte     bool // it was sent
	endedByClient bool
}

// close closes the export.
func (a *handshakeResult) close() error {
	defer a.use.end()
	a.claim.end(a.endedByClient)
	return errors.Join(closeContexts(a.contexts), a.device.Close())
}

// run negotiates until the client enters transmission, gives up (errAbort) or fails. The time for
// all options together is not limited: a client that asks about each of many exports takes long.
func (n *negotiation) run() (*handshakeResult, error) {
	a, err := n.inTime(func() (*handshakeResult, error) { return nil, n.greet() })
	for options := 0; a == nil && err == nil; options++ {
		if limit := maxOptions + optionsEach*n.listed; options == limit {
			return nil, fmt.Errorf("more than %d options: %w", limit, errLimit)
		}
		a, err = n.inTime(n.next)
	}
	return a, err
}

// inTime does one step within its time limit.
func (n *negotiation) inTime(step func() (*handshakeResult, error)) (*handshakeResult, error) {
	ctx, cancel, err := n.begin()
	defer cancel()
	if err != nil {
		return nil, err
	}
	n.ctx = ctx
	return step()
}

func (n *negotiation) greet() error {
	var b [18]byte
	binary.BigEndian.PutUint64(b[:], magicServer)
	binary.BigEndian.PutUint64(b[8:], magicOption)
	binary.BigEndian.PutUint16(b[16:], flagFixedNewstyle|flagNoZeroes)
	if _, err := n.stream.Write(b[:]); err != nil {
		return err
	}
	if _, err := io.ReadFull(n.stream, b[:4]); err != nil {
		return err
	}
	flags := binary.BigEndian.Uint32(b[:])
	if flags&^(flagFixedNewstyle|flagNoZeroes) != 0 {
		return fmt.Errorf("invalid client flags %#x: %w", flags, errProtocol)
	}
	n.noZeroes, n.fixed = flags&flagNoZeroes != 0, flags&flagFixedNewstyle != 0
	return nil
}

// next answers one option. It returns a result when transmission begins.
func (n *negotiation) next() (*handshakeResult, error) {
	var b [optionSize]byte
	if _, err := io.ReadFull(n.stream, b[:]); err != nil {
		return nil, err
	}
	if m := binary.BigEndian.Uint64(b[:]); m != magicOption {
		return nil, fmt.Errorf("invalid option magic %#x: %w", m, errProtocol)
	}
	n.option = binary.BigEndian.Uint32(b[8:])
	if n.option == optSetMetaContext { // this drops the earlier selection, even if the option fails
		n.selected, n.contextOf = nil, ""
	}
	length := binary.BigEndian.Uint32(b[12:])
	if length > 0 {
		n.quickAck() // QEMU waits for the acknowledgement of these bytes before it sends the data, which the kernel would delay by 40 ms
	}
	if length > maxOptionData {
		return nil, n.refuseLong(length)
	}
	data := make([]byte, length)
	if _, err := io.ReadFull(n.stream, data); err != nil {
		return nil, err
	}
	a, err := n.answer(data)
	if err == nil || err == errAbort {
		if sendErr := n.send(); sendErr != nil && err == nil {
			err = sendErr
		}
	}
	if err != nil && a != nil {
		a.endedByClient = endedByClient(n.own.nc, err)
		_ = a.close()
		a = nil
	}
	return a, err
}

func (n *negotiation) answer(data []byte) (*handshakeResult, error) {
	if n.missing(n.option) {
		return nil, n.wantTLS()
	}
	switch n.option {
	case optExportName:
		return n.exportName(data)
	case optGo:
		return n.enter(data), nil
	case optAbort:
		n.reply(repAck, nil)
		return nil, errAbort
	case optInfo:
		n.info(data)
	case optList:
		return nil, n.list(data)
	case optStructuredReply:
		n.structuredReply(data)
	case optExtendedHeaders:
		n.extendedHeaders(data)
	case optListMetaContext:
		return nil, n.listContexts(data)
	case optSetMetaContext:
		n.setContexts(data)
	case optReplace:
		n.replace(data)
	case optEarlyByte:
		n.requestEarlyByte(data)
	case optUnchanged:
		n.confirmUnchanged(data)
	case optStartTLS:
		return nil, n.startTLS(data)
	default:
		n.refuse(repErrUnsup, "unknown option")
	}
	return nil, nil
}

// refuseLong skips the data of an option that is too long, and refuses the option.
func (n *negotiation) refuseLong(length uint32) error {
	if length > maxOptionSkip || n.option == optExportName {
		return fmt.Errorf("option %d of %d bytes: %w", n.option, length, errLimit)
	}
	if _, err := io.CopyN(io.Discard, n.stream, int64(length)); err != nil {
		return err
	}
	if n.missing(n.option) {
		n.refuse(repErrTLSReqd, tlsFirst)
	} else {
		n.refuse(repErrTooBig, "option is too long")
	}
	return n.send()
}

const tlsFirst = "this server requires TLS"

// wantTLS refuses an option that is not allowed before TLS.
func (n *negotiation) wantTLS() error {
	if n.option == optExportName { // it cannot be refused, only end the connection
		return fmt.Errorf("export requested without TLS: %w", errProtocol)
	}
	n.refuse(repErrTLSReqd, tlsFirst)
	return nil
}

// reply appends one reply to the current option.
func (n *negotiation) reply(kind uint32, data []byte) {
	n.out = binary.BigEndian.AppendUint64(n.out, magicReply)
	n.out = binary.BigEndian.AppendUint32(n.out, n.option)
	n.out = binary.BigEndian.AppendUint32(n.out, kind)
	n.out = binary.BigEndian.AppendUint32(n.out, uint32(len(data)))
	n.out = append(n.out, data...)
}

func (n *negotiation) refuse(kind uint32, text string) { n.reply(kind, []byte(clip(text))) }

func (n *negotiation) send() error {
	if len(n.out) == 0 {
		return nil
	}
	_, err := n.stream.Write(n.out)
	n.out = n.out[:0]
	return err
}
