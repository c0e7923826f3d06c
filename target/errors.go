package target

import (
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/blockstore/block"
)

var (
	// ErrNotNow means that the volume exists but cannot be opened at the moment, most often because
	// another node has its lease.
	ErrNotNow = errors.New("the volume is temporarily unavailable")
	// ErrInsecure means that the address is not a loopback address, and insecure networks are not
	// allowed.
	ErrInsecure = errors.New("targetd requires --insecure-network to listen on a non-loopback address")
	// ErrAddressInUse means that another process answers on the socket.
	ErrAddressInUse = errors.New("another process is listening on the socket")
)

// explain converts an error of the metadata servers to one that front ends can recognize and show
// to people.
func explain(err error) error {
	var s interface{ GRPCStatus() *status.Status }
	if !errors.As(err, &s) || errors.Is(err, block.ErrDetached) {
		return err
	}
	switch st := s.GRPCStatus(); st.Code() {
	case codes.OK:
		return err
	case codes.NotFound:
		return block.ErrNotFound
	case codes.Unavailable, codes.FailedPrecondition, codes.DeadlineExceeded:
		return fmt.Errorf("%w: %s", ErrNotNow, st.Message())
	default:
		return errors.New(st.Message())
	}
}
