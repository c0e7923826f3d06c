package image

import "pstorage/blockstore/block"

// delegate is a File that can work on behalf of a request. Its operations are then hurried or
// dropped with that request.
type delegate interface {
	ReadFor(by *block.Request, p []byte, offset int64) (int, error)
	WriteFor(by *block.Request, p []byte, offset int64) (int, error)
	ZeroFor(by *block.Request, offset, length int64) error
}

// fileFor returns the file as the job of a request uses it. by is nil for the Disk's own work.
func fileFor(by *block.Request, f File) File {
	if d, ok := f.(delegate); ok && by != nil {
		return delegatedFile{f, d, by}
	}
	return f
}

// delegatedFile is a File whose reads and writes are on behalf of one request.
type delegatedFile struct {
	File
	delegate delegate
	by       *block.Request
}

// dropped spares an operation the wait for the throttle's next check. Jobs for one cluster run in
// turn, so those waits would add up.
func (f delegatedFile) dropped() bool { return block.Hurried(f.by) && block.Unwanted(f.by) }

// ReadAt implements File.
func (f delegatedFile) ReadAt(p []byte, offset int64) (int, error) {
	if f.dropped() {
		return 0, block.ErrAbandoned
	}
	return f.delegate.ReadFor(f.by, p, offset)
}

// WriteAt implements File.
func (f delegatedFile) WriteAt(p []byte, offset int64) (int, error) {
	if f.dropped() {
		return 0, block.ErrAbandoned
	}
	return f.delegate.WriteFor(f.by, p, offset)
}

// Zero implements File.
func (f delegatedFile) Zero(offset, length int64) error {
	if f.dropped() {
		return block.ErrAbandoned
	}
	return f.delegate.ZeroFor(f.by, offset, length)
}
