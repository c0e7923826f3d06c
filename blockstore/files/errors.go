package files

import (
	"context"
	"errors"
	"syscall"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/blockstore/block"
	"pstorage/meta/metapb"
)

// numbers has the error numbers that the metadata servers name in a PosixError.
var numbers = map[string]syscall.Errno{
	"EBUSY": syscall.EBUSY, "EDQUOT": syscall.EDQUOT, "EEXIST": syscall.EEXIST, "EINVAL": syscall.EINVAL,
	"EISDIR": syscall.EISDIR, "EFBIG": syscall.EFBIG, "ELOOP": syscall.ELOOP, "ENAMETOOLONG": syscall.ENAMETOOLONG,
	"ENODATA": syscall.ENODATA, "ENOENT": syscall.ENOENT, "ENOSPC": syscall.ENOSPC, "ENOTDIR": syscall.ENOTDIR,
	"ENOTEMPTY": syscall.ENOTEMPTY, "EOPNOTSUPP": syscall.EOPNOTSUPP, "EPERM": syscall.EPERM, "ESTALE": syscall.ESTALE,
}

// byCode has the numbers for errors of older metadata servers, and of other calls.
var byCode = map[codes.Code]syscall.Errno{
	codes.NotFound: syscall.ENOENT, codes.AlreadyExists: syscall.EEXIST, codes.InvalidArgument: syscall.EINVAL,
	codes.FailedPrecondition: syscall.EBUSY, codes.ResourceExhausted: syscall.ENOSPC, codes.PermissionDenied: syscall.EACCES,
	codes.Unauthenticated: syscall.EACCES, codes.Canceled: syscall.EINTR, codes.DeadlineExceeded: syscall.ETIMEDOUT,
	codes.Unavailable: syscall.ETIMEDOUT,
}

// byDevice has the numbers for errors of block devices.
var byDevice = []struct {
	err    error
	number syscall.Errno
}{
	{block.ErrNoSpace, syscall.ENOSPC},
	{block.ErrReadOnly, syscall.EROFS},
	{block.ErrLostLease, syscall.ESTALE},
	{block.ErrClosed, syscall.ESTALE},
	{context.Canceled, syscall.EINTR},
	{context.DeadlineExceeded, syscall.ETIMEDOUT},
}

// Errno returns the number by which system calls report an error; 0 for nil.
func Errno(err error) syscall.Errno {
	if err == nil {
		return 0
	}
	if number, ok := errors.AsType[syscall.Errno](err); ok {
		return number
	}
	for _, d := range byDevice {
		if errors.Is(err, d.err) {
			return d.number
		}
	}
	var answer interface{ GRPCStatus() *status.Status }
	if !errors.As(err, &answer) {
		return syscall.EIO
	}
	for _, d := range answer.GRPCStatus().Details() {
		if p, ok := d.(*metapb.PosixError); ok && numbers[p.Name] != 0 {
			return numbers[p.Name]
		}
	}
	if number, ok := byCode[answer.GRPCStatus().Code()]; ok {
		return number
	}
	return syscall.EIO
}

// DirectoryGone reports whether a call has failed because a directory that it names by number no
// longer exists.
func DirectoryGone(err error) bool {
	var answer interface{ GRPCStatus() *status.Status }
	if !errors.As(err, &answer) {
		return false
	}
	for _, d := range answer.GRPCStatus().Details() {
		if p, ok := d.(*metapb.PosixError); ok && p.DirectoryGone {
			return true
		}
	}
	return false
}
