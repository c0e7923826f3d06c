package attach

import (
	"encoding/binary"
	"errors"
	"testing"

	"golang.org/x/sys/unix"
)

// filtered returns a function that reports whether the kernel delivers a message through a filter.
func filtered(t *testing.T, filter func(socket int, index uint32) error, index uint32) func([]byte) bool {
	ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		unix.Close(ends[0])
		unix.Close(ends[1])
	})
	if err := filter(ends[0], index); err != nil {
		t.Fatal(err)
	}
	return func(message []byte) bool {
		if _, err := unix.Write(ends[1], message); err != nil {
			t.Fatal(err)
		}
		_, err := unix.Read(ends[0], message)
		if err != nil && !errors.Is(err, unix.EAGAIN) {
			t.Fatal(err)
		}
		return err == nil
	}
}

func TestMessagesAboutOtherDevicesAreDropped(t *testing.T) {
	passes := filtered(t, filterDevice, 1999)
	for index, want := range map[uint32]bool{1999: true, 0: false, 1998: false} {
		if got := passes(binary.NativeEndian.AppendUint32(make([]byte, indexOffset), index)); got != want {
			t.Errorf("device %d: delivered: %v, want %v", index, got, want)
		}
	}
}
