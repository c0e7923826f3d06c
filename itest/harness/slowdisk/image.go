package slowdisk

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"pstorage/itest/harness/hrtimer"
)

// The opcodes of linux/fuse.h that a single file needs.
const (
	opForget    = 2
	opGetattr   = 3
	opOpen      = 14
	opRead      = 15
	opWrite     = 16
	opStatfs    = 17
	opRelease   = 18
	opFsync     = 20
	opInit      = 26
	opInterrupt = 36
)

const (
	maxTransfer = 1 << 20
	maxQueued   = 1024
)

// image is a FUSE file system that consists of one file. It negotiates asynchronous direct I/O.
// Without that, the loop device sends one request at a time, and a read waits for every write
// before it.
type image struct {
	drive *drive
	ended chan error // receives a value when the kernel has released the file

	device   int
	data     []byte
	requests chan request
}

// mountImage mounts an image over an existing file, and starts to serve it.
func mountImage(path string) (m *image, err error) {
	m = &image{drive: &drive{}, ended: make(chan error, 2), requests: make(chan request, maxQueued)}
	if m.data, err = unix.Mmap(-1, 0, capacity, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON|unix.MAP_NORESERVE); err != nil {
		return nil, fmt.Errorf("map the image: %w", err)
	}
	timer, err := hrtimer.New()
	if err != nil {
		return nil, err
	}
	if m.device, err = unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0); err != nil {
		return nil, fmt.Errorf("open /dev/fuse: %w", err)
	}
	options := fmt.Sprintf("fd=%d,rootmode=%o,user_id=0,group_id=0,allow_other", m.device, unix.S_IFREG)
	if err := unix.Mount("slowdisk", path, "fuse", 0, options); err != nil {
		return nil, fmt.Errorf("mount %s: %w", path, err)
	}
	go func() { m.ended <- m.receive() }()
	go func() { m.ended <- m.complete(timer) }()
	return m, nil
}

// receive handles the kernel's messages until the file is released.
func (m *image) receive() error {
	buffer := make([]byte, maxTransfer+4096)
	for {
		n, err := unix.Read(m.device, buffer)
		switch {
		case errors.Is(err, unix.ENODEV), errors.Is(err, unix.ECONNABORTED):
			return nil
		case errors.Is(err, unix.EINTR), errors.Is(err, unix.ENOENT):
		case err != nil:
			return fmt.Errorf("read /dev/fuse: %w", err)
		default:
			m.handle(buffer[:n])
		}
	}
}

func (m *image) handle(message []byte) {
	var in fuse.WriteIn // Every message begins like this one, and a read has the same layout.
	size, _ := binary.Decode(message[:cap(message)], binary.NativeEndian, &in)
	switch in.Opcode {
	case opWrite:
		copy(m.data[in.Offset:], message[size:])
		fallthrough
	case opRead:
		m.requests <- request{in.Unique, in.Opcode == opWrite, int64(in.Offset), min(int64(in.Size), capacity-int64(in.Offset)), time.Now()}
	case opInit:
		m.reply(in.Unique, 0, encode(fuse.InitOut{Major: 7, Minor: 31, MaxBackground: maxQueued, CongestionThreshold: maxQueued,
			MaxWrite: maxTransfer, MaxPages: maxTransfer / 4096, Flags: fuse.CAP_ASYNC_READ | fuse.CAP_ASYNC_DIO | fuse.CAP_BIG_WRITES | fuse.CAP_MAX_PAGES}))
	case opGetattr:
		m.reply(in.Unique, 0, encode(fuse.AttrOut{AttrValid: 1 << 30, Ino: 1, Size: capacity, Mode: unix.S_IFREG | 0o600, Nlink: 1}))
	case opOpen:
		m.reply(in.Unique, 0, encode(fuse.OpenOut{OpenFlags: fuse.FOPEN_DIRECT_IO}))
	case opStatfs:
		m.reply(in.Unique, 0, encode(fuse.StatfsOut{Bsize: 4096}))
	case opFsync:
		m.drive.synced.Store(true)
		fallthrough
	case opRelease:
		m.reply(in.Unique, 0, nil)
	case opForget, opInterrupt: // These have no reply.
	default:
		m.reply(in.Unique, unix.ENOSYS, nil)
	}
}

// complete replies to each read and write when the drive has finished it.
func (m *image) complete(timer *hrtimer.Timer) error {
	for {
		for len(m.drive.queue) == 0 || len(m.requests) > 0 {
			m.drive.queue = append(m.drive.queue, <-m.requests)
		}
		r, done := m.drive.next()
		if err := timer.SleepUntil(done); err != nil {
			return err
		}
		if r.write {
			m.reply(r.id, 0, encode(fuse.WriteOut{Size: uint32(r.length)}))
		} else {
			m.reply(r.id, 0, m.data[r.offset:][:r.length])
		}
	}
}

// reply ignores errors, which mean that the kernel no longer waits for the reply.
func (m *image) reply(id uint64, errno unix.Errno, payload []byte) {
	header := fuse.OutHeader{Status: -int32(errno), Unique: id}
	header.Length = uint32(binary.Size(header) + len(payload))
	_, _ = unix.Writev(m.device, [][]byte{encode(header), payload})
}

// encode returns the bytes of a fixed-size structure.
func encode(value any) []byte {
	data, _ := binary.Append(nil, binary.NativeEndian, value)
	return data
}
