package attach

import (
	"encoding/binary"
	"errors"
	"testing"

	"golang.org/x/sys/unix"
)

func TestMessagesAboutOtherDevicesAreDropped(t *testing.T) {
	ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(ends[0])
	defer unix.Close(ends[1])
	if err := filterDevice(ends[0], 1999); err != nil {
		t.Fatal(err)
	}
	for index, want := range map[uint32]error{1999: nil, 0: unix.EAGAIN, 1998: unix.EAGAIN} {
		message := binary.NativeEndian.AppendUint32(make([]byte, indexOffset), index)
		if _, err := unix.Write(ends[1], message); err != nil {
			t.Fatal(err)
		}
		if _, err := unix.Read(ends[0], message); !errors.Is(err, want) {
			t.Errorf("device %d: %v, want %v", index, err, want)
		}
	}
}
