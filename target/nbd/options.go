package nbd

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"pstorage/blockstore/block"
)

// lookuper is a catalog that can describe one volume faster than with List.
type lookuper interface {
	Lookup(ctx context.Context, name string) (block.VolumeInfo, error)
}

// certificateCatalog is a catalog that may reserve exports for clients with certificates.
type certificateCatalog interface {
	Reserves(ctx context.Context) bool
}

// exportName handles NBD_OPT_EXPORT_NAME, which cannot be refused with a reason: an error ends the
// connection.
func (n *negotiation) exportName(data []byte) (*handshakeResult, error) {
	if !validName(data) || n.extended { // the standard says that a client with extended headers has no use for this option
		return nil, fmt.Errorf("invalid export name: %w", errProtocol)
	}
	a, err := n.open(string(data))
	if err != nil {
		return nil, fmt.Errorf("export %q: %w", data, err)
	}
	n.out = binary.BigEndian.AppendUint64(n.out, exportSize(a.device.Size()))
	n.out = binary.BigEndian.AppendUint16(n.out, transmissionFlags(a.features))
	if !n.noZeroes {
		n.out = append(n.out, make([]byte, 124)...)
	}
	return a, nil
}

// enter handles NBD_OPT_GO.
func (n *negotiation) enter(data []byte) *handshakeResult {
	name, wanted, ok := parseInfo(data)
	if !ok {
		n.refuse(repErrInvalid, "malformed export request")
		return nil
	}
	a, err := n.open(name)
	if err != nil {
		n.refuseExport(name, err)
		return nil
	}
	info := a.info
	info.Size = a.device.Size()
	n.describe(info, a.features, wanted)
	n.sendEarlyByte(a)
	return a
}

// info handles NBD_OPT_INFO. It does not open the volume, so it does not take the lease.
func (n *negotiation) info(data []byte) {
	name, wanted, ok := parseInfo(data)
	if !ok {
		n.refuse(repErrInvalid, "malformed export request")
		return
	}
	v, err := n.lookup(name)
	if err != nil {
		n.refuseExport(name, err)
		return
	}
	n.describe(v, n.termsOf(name, v), wanted)
}

// open opens the export, with the features negotiated so far.
func (n *negotiation) open(name string) (*handshakeResult, error) {
	n.own.opening(true)
	ctx, u := n.own.server.beginUse(n.ctx, name, n.own.nc)
	device, info, err := n.catalog.Open(ctx, name)
	if err != nil {
		u.end()
		n.own.opening(false)
		return nil, err
	}
	a := &handshakeResult{features: n.termsOf(name, info), use: u, device: device, info: info}
	if a.features.contexts > 0 {
		if a.contexts, err = n.openContexts(info); err != nil {
			defer u.end()
			return nil, errors.Join(err, device.Close())
		}
	}
	if a.claim, err = n.own.server.claims.open(ctx, n.own.nc, a); err != nil {
		n.own.opening(false)
		return nil, errors.Join(err, a.close())
	}
	return a, nil
}

func (n *negotiation) termsOf(name string, v block.VolumeInfo) features {
	t := features{structured: n.structured, extended: n.extended, readOnly: v.ReadOnly}
	if n.structured && n.contextOf == name {
		t.contexts = len(n.selected)
	}
	return t
}

func (n *negotiation) lookup(name string) (block.VolumeInfo, error) {
	if l, ok := n.catalog.(lookuper); ok {
		return l.Lookup(n.ctx, name)
	}
	all, err := n.catalog.List(n.ctx)
	if err != nil {
		return block.VolumeInfo{}, err
	}
	for _, v := range all {
		if v.Name == name {
			return v, nil
		}
	}
	return block.VolumeInfo{}, block.ErrNotFound
}

// describe sends the description of an export, for INFO and GO.
func (n *negotiation) describe(v block.VolumeInfo, t features, wanted []uint16) {
	b := binary.BigEndian.AppendUint16(nil, infoExport)
	b = binary.BigEndian.AppendUint64(b, exportSize(v.Size))
	n.reply(repInfo, binary.BigEndian.AppendUint16(b, transmissionFlags(t)))
	if slices.Contains(wanted, infoName) {
		b = binary.BigEndian.AppendUint16(b[:0], infoName)
		n.reply(repInfo, append(b, v.Name...))
	}
	if slices.Contains(wanted, infoVolumeID) {
		b = binary.BigEndian.AppendUint16(b[:0], infoVolumeID)
		n.reply(repInfo, append(b, v.ID[:]...))
	}
	if slices.Contains(wanted, infoContents) {
		b = binary.BigEndian.AppendUint16(b[:0], infoContents)
		n.reply(repInfo, binary.BigEndian.AppendUint64(b, v.Contents))
	}
	if slices.Contains(wanted, infoBlockSize) {
		b = binary.BigEndian.AppendUint16(b[:0], infoBlockSize)
		b = binary.BigEndian.AppendUint32(b, minimumBlock)
		b = binary.BigEndian.AppendUint32(b, preferredBlock)
		n.reply(repInfo, binary.BigEndian.AppendUint32(b, block.MaxTransfer))
	}
	n.reply(repAck, nil)
}

// refuseExport tells the client why it cannot have the export.
func (n *negotiation) refuseExport(name string, err error) {
	n.out = n.out[:0]
	switch {
	case name == "":
		n.refuse(repErrUnknown, "there is no default export; specify a volume name")
	case errors.Is(err, errShutdown), errors.Is(err, block.ErrClosed):
		n.refuse(repErrShutdown, "server is shutting down")
	case errors.Is(err, block.ErrNotFound) && n.mayWantTLS():
		n.refuse(repErrTLSReqd, fmt.Sprintf("volume %q: %v without TLS", name, err))
	case errors.Is(err, block.ErrNotFound):
		n.refuse(repErrUnknown, fmt.Sprintf("volume %q: %v", name, err))
	case errors.Is(err, block.ErrDetached):
		n.refuse(repErrPolicy, fmt.Sprintf("%svolume %q: %v", detachedPrefix, name, err))
	default: // the volume may exist
		n.refuse(repErrPolicy, fmt.Sprintf("volume %q: %v", name, err))
	}
}

// mayWantTLS reports whether an export that does not exist for this client may exist once the
// client has encrypted the connection. The answer is the same for every unknown name, so clients
// learn nothing about names from it.
func (n *negotiation) mayWantTLS() bool {
	r, ok := n.catalog.(certificateCatalog)
	return ok && n.mode == TLSAllow && !n.begun && (n.option == optInfo || n.option == optGo) && r.Reserves(n.ctx)
}

func (n *negotiation) list(data []byte) error {
	if len(data) > 0 {
		n.refuse(repErrInvalid, "option takes no data")
		return nil
	}
	all, err := n.catalog.List(n.ctx)
	if err != nil {
		n.refuse(repErrPolicy, fmt.Sprintf("cannot list volumes: %v", err))
		return nil
	}
	n.listed = max(n.listed, len(all))
	for _, v := range all {
		b := binary.BigEndian.AppendUint32(nil, uint32(len(v.Name)))
		n.reply(repServer, append(b, v.Name...))
		if len(n.out) < maxOptionData {
			continue
		}
		if err := n.send(); err != nil {
			return err
		}
	}
	n.reply(repAck, nil)
	return nil
}

func (n *negotiation) structuredReply(data []byte) {
	switch {
	case len(data) > 0:
		n.refuse(repErrInvalid, "option takes no data")
	case n.extended:
		n.refuse(repErrExtended, "extended headers have been negotiated")
	default:
		n.structured = true
		n.reply(repAck, nil)
	}
}

func (n *negotiation) extendedHeaders(data []byte) {
	if len(data) > 0 {
		n.refuse(repErrInvalid, "option takes no data")
		return
	}
	n.structured, n.extended = true, true
	n.reply(repAck, nil)
}

// parseInfo decodes the data of INFO and GO: a name, and the information that the client wants.
func parseInfo(data []byte) (name string, wanted []uint16, ok bool) {
	nameBytes, rest, ok := cutString(data)
	if !ok || !validName(nameBytes) || len(rest) < 2 {
		return "", nil, false
	}
	count := int(binary.BigEndian.Uint16(rest))
	if rest = rest[2:]; len(rest) != 2*count {
		return "", nil, false
	}
	for ; len(rest) > 0; rest = rest[2:] {
		wanted = append(wanted, binary.BigEndian.Uint16(rest))
	}
	return string(nameBytes), wanted, true
}

// cutString splits off a string that begins with its length.
func cutString(b []byte) (s, rest []byte, ok bool) {
	if len(b) < 4 {
		return nil, nil, false
	}
	n := binary.BigEndian.Uint32(b)
	if b = b[4:]; uint64(n) > uint64(len(b)) {
		return nil, nil, false
	}
	return b[:n], b[n:], true
}

func validName(b []byte) bool {
	return len(b) <= maxString && utf8.Valid(b) && !strings.ContainsRune(string(b), 0)
}

func transmissionFlags(t features) uint16 {
	f := uint16(flagHasFlags | flagSendFlush | flagSendFUA | flagSendTrim | flagSendWriteZeroes | flagCanMultiConn | flagSendCache | flagSendFastZero)
	if t.readOnly {
		f |= flagReadOnly
	}
	if t.structured {
		f |= flagSendDF
	}
	if t.extended && t.contexts > 0 {
		f |= flagStatusPayload
	}
	return f
}

// exportSize returns the size that clients are told: the part that whole minimum blocks cover.
func exportSize(size int64) uint64 { return uint64(size) / minimumBlock * minimumBlock }
