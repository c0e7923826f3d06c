package nbd

import (
	"errors"
	"unicode/utf8"

	"pstorage/blockstore/block"
)

// Reasons for the end of a connection.
var (
	errDisconnect = errors.New("client disconnected")
	errAbort      = errors.New("client aborted the negotiation")
	errProtocol   = errors.New("protocol violation")
	errLimit      = errors.New("limit exceeded")
	errStuck      = errors.New("client is not reading replies while other clients wait for memory")
	errShutdown   = errors.New("server is shutting down")
	errGivenUp    = errors.New("a request timed out and the client resent it on another connection")
	errLostWrites = errors.New("the volume has lost unflushed writes")
	errTLS        = errors.New("TLS handshake failed")
	errNoSocket   = errors.New("connection is not a socket")
)

// Reasons to refuse a request for which package block has no error.
var (
	errUnknownCommand = errors.New("unknown command")
	errUnknownFlag    = errors.New("invalid flag for this command")
	errZeroLength     = errors.New("length is zero")
	errTooLong        = errors.New("length exceeds the maximum payload size")
	errReserved       = errors.New("offset and length must be zero")
	errNoContext      = errors.New("no metadata context negotiated")
	errFilter         = errors.New("payload does not specify the negotiated metadata context")
	errNotFast        = errors.New("zeroing less than a block is not faster than writing it")
)

// errno is an error number of the protocol.
type errno uint32

const (
	nbdOK        errno = 0
	nbdEPERM     errno = 1
	nbdEIO       errno = 5
	nbdEINVAL    errno = 22
	nbdENOSPC    errno = 28
	nbdENOTSUP   errno = 95
	nbdESHUTDOWN errno = 108
)

// wireError returns the error number and the text that a client gets for err, an error of the
// device or one of the refusals above. The text names the kind of error and no part of the cluster.
// A closed volume is going away, and ESHUTDOWN tells clients to leave. If the volume's lease was
// lost for good, the connection ends as well (leaseLost).
func wireError(cmd uint16, err error) (errno, string) {
	for i := range wireErrors {
		w := &wireErrors[i]
		if !errors.Is(err, w.err) {
			continue
		}
		if w.err == block.ErrRange && (cmd == cmdWrite || cmd == cmdWriteZeroes) {
			return nbdENOSPC, w.err.Error()
		}
		return w.code, w.err.Error()
	}
	return nbdEIO, block.ErrIO.Error()
}

var wireErrors = [...]struct {
	err  error
	code errno
}{
	{block.ErrRange, nbdEINVAL},
	{block.ErrReadOnly, nbdEPERM},
	{block.ErrNoSpace, nbdENOSPC},
	{block.ErrInvalid, nbdEINVAL},
	{errUnknownCommand, nbdEINVAL},
	{errUnknownFlag, nbdEINVAL},
	{errZeroLength, nbdEINVAL},
	{errTooLong, nbdEINVAL},
	{errReserved, nbdEINVAL},
	{errNoContext, nbdEINVAL},
	{errFilter, nbdEINVAL},
	{errNotFast, nbdENOTSUP},
	{block.ErrClosed, nbdESHUTDOWN},
	{block.ErrLostLease, nbdESHUTDOWN},
	{errShutdown, nbdESHUTDOWN},
	{block.ErrCorrupt, nbdEIO},
	{block.ErrLostWrites, nbdEIO},
	{block.ErrUnavailable, nbdEIO},
}

// clip makes s fit the protocol: valid UTF-8 of at most maxString bytes.
func clip(s string) string {
	if len(s) > maxString {
		s = s[:maxString]
		for !utf8.ValidString(s) && len(s) > maxString-utf8.UTFMax {
			s = s[:len(s)-1]
		}
	}
	if !utf8.ValidString(s) {
		return "invalid text"
	}
	return s
}
