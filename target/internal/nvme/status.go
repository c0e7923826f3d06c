package nvme

import (
	"errors"

	"pstorage/blockstore/block"
)

// status is the status field of a completion: its type, its code and the bit "do not retry".
type status uint16

const doNotRetry status = 0x4000

const (
	success status = 0
	// deferred is never sent. It says that the command is answered later.
	deferred status = 0xffff

	invalidOpcode     = 0x001 | doNotRetry
	invalidField      = 0x002 | doNotRetry
	internalError     = 0x006 | doNotRetry
	failedFused       = 0x009 | doNotRetry
	missingFused      = 0x00a | doNotRetry
	invalidNamespace  = 0x00b | doNotRetry
	sequenceError     = 0x00c | doNotRetry
	invalidDataLength = 0x00f | doNotRetry
	invalidSGLType    = 0x011 | doNotRetry
	atomicUnitTooLong = 0x014 | doNotRetry
	invalidSGLOffset  = 0x016 | doNotRetry
	hostIDFormat      = 0x018 | doNotRetry
	preemptedAborted  = 0x01b | doNotRetry
	writeProtected    = 0x020 | doNotRetry
	outOfRange        = 0x080 | doNotRetry
	capacityExceeded  = 0x081 | doNotRetry
	conflict          = 0x083 | doNotRetry
	eventLimit        = 0x105 | doNotRetry
	invalidLogPage    = 0x109 | doNotRetry
	notSaveable       = 0x10d | doNotRetry
	notChangeable     = 0x10e | doNotRetry
	connectFormat     = 0x180 | doNotRetry
	connectParameter  = 0x182 | doNotRetry
	connectHost       = 0x184 | doNotRetry
	mustAuthenticate  = 0x191 | doNotRetry
	writeFault        = 0x280 | doNotRetry
	readError         = 0x281 | doNotRetry
	compareFailed     = 0x285 | doNotRetry

	damagedData     status = 0x022
	connectBusy     status = 0x181
	pathError       status = 0x300
	anaInaccessible status = 0x302
)

// isLost reports whether an error means that the device is unusable for good.
func isLost(err error) bool {
	return errors.Is(err, block.ErrLostLease) || errors.Is(err, block.ErrClosed)
}

// statusOf returns the status of a completed request. A flush that has lost writes must not be
// retried, because the next one succeeds.
func statusOf(r *block.Request) status {
	switch err := r.Err; {
	case err == nil:
		return success
	case isLost(err), errors.Is(err, block.ErrUnavailable):
		return pathError
	case errors.Is(err, block.ErrMiscompare):
		return compareFailed
	case errors.Is(err, block.ErrNoSpace):
		return capacityExceeded
	case errors.Is(err, block.ErrReadOnly):
		return writeProtected
	case errors.Is(err, block.ErrRange):
		return outOfRange
	case r.Op == block.Read:
		return readError
	}
	return writeFault
}
