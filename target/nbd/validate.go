package nbd

import "pstorage/blockstore/block"

// features are the negotiated features of a connection that decide which requests are valid.
type features struct {
	structured bool // structured replies
	extended   bool // extended headers; replies are structured then
	contexts   int  // number of metadata contexts selected
	readOnly   bool
}

// requestSize returns the size of a request's header.
func (t features) requestSize() int {
	if t.extended {
		return extendedSize
	}
	return requestSize
}

// replySize returns the size of a reply without data.
func (t features) replySize() int {
	if t.extended {
		return extendedSize
	}
	return simpleSize
}

// chunkSize returns the size of the header of a structured reply.
func (t features) chunkSize() int {
	if t.extended {
		return extendedSize
	}
	return structuredSize
}

// validFlags are the flags that each command may have. Every command may have FUA, as the standard
// demands.
var validFlags = [...]uint16{
	cmdRead:        cmdFlagFUA | cmdFlagDF,
	cmdWrite:       cmdFlagFUA | cmdFlagPayload,
	cmdFlush:       cmdFlagFUA,
	cmdTrim:        cmdFlagFUA,
	cmdCache:       cmdFlagFUA,
	cmdWriteZeroes: cmdFlagFUA | cmdFlagNoHole | cmdFlagFastZero,
	cmdBlockStatus: cmdFlagFUA | cmdFlagReqOne | cmdFlagPayload,
}

// validate checks a request before anything acts on it. size is the current size of the device.
func validate(h *header, t features, size int64) error {
	switch h.cmd {
	case cmdRead, cmdWrite, cmdFlush, cmdTrim, cmdCache, cmdWriteZeroes, cmdBlockStatus:
	default:
		return errUnknownCommand
	}
	if h.flags&^validFlags[h.cmd] != 0 || h.flags&cmdFlagDF != 0 && !t.structured || h.flags&cmdFlagPayload != 0 && !t.extended {
		return errUnknownFlag
	}
	switch h.cmd {
	case cmdFlush:
		if h.offset != 0 || h.length != 0 {
			return errReserved
		}
		return nil
	case cmdWrite, cmdTrim, cmdWriteZeroes:
		if t.readOnly {
			return block.ErrReadOnly
		}
	case cmdBlockStatus:
		if t.contexts == 0 {
			return errNoContext
		}
		if h.flags&cmdFlagPayload != 0 {
			return t.validateFilterSize(h)
		}
	}
	if err := validateRange(h, size); err != nil || h.flags&cmdFlagFastZero == 0 {
		return err
	}
	return validateFast(h)
}

// validateFilterSize checks that the payload names some of the contexts, and none twice.
func (t features) validateFilterSize(h *header) error {
	if limit := filterSize + 4*uint64(t.contexts); h.payload <= filterSize || h.payload > limit || h.payload%4 != 0 {
		return errFilter
	}
	return nil
}

// validateFilter checks a BLOCK_STATUS with a payload, which begins b. It takes the length of the
// range and the contexts from there.
func (t features) validateFilter(h *header, b []byte, size int64) (asked contextSet, err error) {
	asked, ok := h.parseFilter(b[:h.payload], t.contexts)
	if !ok {
		return 0, errFilter
	}
	return asked, validateRange(h, size)
}

// validateFast refuses a range without a whole block: zeroing whole blocks only notes that they are
// zero, but parts of blocks have to be written.
func validateFast(h *header) error {
	if first := (h.offset + block.Size - 1) / block.Size; first >= (h.offset+h.length)/block.Size {
		return errNotFast
	}
	return nil
}

func validateRange(h *header, size int64) error {
	switch {
	case h.length == 0:
		return errZeroLength
	case h.length > block.MaxTransfer && (h.cmd == cmdRead || h.cmd == cmdWrite):
		return errTooLong
	case uint64(h.length) > uint64(size) || h.offset > uint64(size)-uint64(h.length):
		return block.ErrRange
	}
	return nil
}
