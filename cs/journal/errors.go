package journal

import "errors"

// Errors that callers handle differently.
var (
	ErrFormat  = errors.New("unrecognized write journal format")
	ErrForeign = errors.New("the write journal belongs to another chunk server or is an outdated copy")
	ErrDamaged = errors.New("the write journal is corrupt: committed records are missing")
	ErrIO      = errors.New("write journal failed")
	ErrSize    = errors.New("invalid write journal size")
	ErrClosed  = errors.New("write journal is closed")
)
