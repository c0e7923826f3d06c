package attach

import (
	"context"
	"errors"

	"golang.org/x/sys/unix"

	"pstorage/internal/retry"
)

// The instructions that end a socket filter.
var (
	acceptMessage = unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: 1<<32 - 1}
	dropMessage   = unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: 0}
)

func attachFilter(socket int, filter []unix.SockFilter) error {
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	return unix.SetsockoptSockFprog(socket, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &program)
}

// signalEach signals each message of a netlink socket, and each overflow of its buffer. The channel
// is closed when ctx ends or receive fails otherwise.
func signalEach(ctx context.Context, receive func() error) <-chan struct{} {
	out := make(chan struct{}, 1)
	go func() {
		defer close(out)
		for ctx.Err() == nil {
			if err := receive(); err != nil && !errors.Is(err, unix.ENOBUFS) {
				return
			}
			retry.Wake(out)
		}
	}()
	return out
}
