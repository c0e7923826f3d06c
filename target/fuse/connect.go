package fuse

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"strconv"
	"strings"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

const (
	// TypeName is the type of the file system in /etc/fstab, and in the list of mounts.
	TypeName = "fuse.pstorage"
	// transfer is the most that one request reads or writes.
	transfer = 1 << 20
	// background is how many asynchronous requests the kernel sends before it makes their senders
	// wait.
	background = 256
)

// features are what the server asks of the kernel besides go-fuse's own: shared memory maps
// although nothing is cached, asynchronous direct I/O, truncation as a part of opening a file, and
// to take setuid bits from a file that changes, so that the kernel need not look for them at each
// write.
const features uint64 = fuse.CAP_DIRECT_IO_ALLOW_MMAP | fuse.CAP_ASYNC_DIO | fuse.CAP_ATOMIC_O_TRUNC | fuse.CAP_HANDLE_KILLPRIV_V2

// connect mounts the file system on a folder, and returns go-fuse's server for it.
//
// go-fuse cannot ask for features that it does not know. So it first gets one end of a socket pair
// in place of the kernel's connection. The first request of the kernel, and go-fuse's answer with
// the features added, go through that socket. Then the connection takes the socket's place, before
// go-fuse reads the second request.
func connect(system fuse.RawFileSystem, dir string, o Options) (*fuse.Server, error) {
	kernel, err := mount(dir, o)
	if err != nil {
		return nil, err
	}
	defer unix.Close(kernel)
	server, err := greet(kernel, system, o.Logger)
	if err != nil {
		return nil, errors.Join(err, unix.Unmount(dir, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW))
	}
	return server, nil
}

// mount makes the mount, and returns the kernel's connection.
func mount(dir string, o Options) (connection int, err error) {
	connection, err = unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, fmt.Errorf("/dev/fuse: %w", err)
	}
	data := fmt.Sprintf("fd=%d,rootmode=%o,user_id=0,group_id=0,allow_other,default_permissions,max_read=%d", connection, unix.S_IFDIR, transfer)
	if err = unix.Mount(o.Source, dir, TypeName, o.Flags, data); err != nil {
		_ = unix.Close(connection)
		return -1, fmt.Errorf("cannot mount on %s: %w", dir, err)
	}
	return connection, nil
}

// greet answers the kernel's first request.
func greet(kernel int, system fuse.RawFileSystem, logger *slog.Logger) (*fuse.Server, error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("cannot create a socket pair: %w", err)
	}
	defer unix.Close(pair[1])
	message := make([]byte, 2*transfer)
	asked, err := pass(kernel, pair[1], message, nil)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("cannot read the FUSE INIT request: %w", err), unix.Close(pair[0]))
	}
	offered := (*fuse.InitIn)(unsafe.Pointer(unsafe.SliceData(asked))).Flags64()
	server, err := fuse.NewServer(system, "/dev/fd/"+strconv.Itoa(pair[0]), &fuse.MountOptions{
		Name: "pstorage", MaxWrite: transfer, MaxBackground: background, DisableSplice: true,
		Logger: log.New(logWriter{logger}, "", 0), PanicHandler: crash,
	})
	if err != nil {
		return nil, errors.Join(err, unix.Close(pair[0]))
	}
	if _, err = pass(pair[1], kernel, message, func(answer []byte) { ask(answer, offered&features) }); err != nil {
		return nil, fmt.Errorf("cannot reply to the FUSE INIT request: %w", err)
	}
	if err := unix.Dup3(kernel, pair[0], unix.O_CLOEXEC); err != nil {
		return nil, fmt.Errorf("FUSE connection: %w", err)
	}
	return server, nil
}

// pass reads one message and writes it, changed by edit if that is not nil.
func pass(from, to int, buffer []byte, edit func([]byte)) ([]byte, error) {
	n, err := unix.Read(from, buffer)
	for errors.Is(err, unix.EINTR) {
		n, err = unix.Read(from, buffer)
	}
	if err != nil {
		return nil, err
	}
	message := buffer[:n]
	if n < int(unsafe.Sizeof(fuse.OutHeader{})) {
		return nil, fmt.Errorf("message of %d bytes is too short", n)
	}
	if edit != nil {
		edit(message)
	}
	_, err = unix.Write(to, message)
	return message, err
}

// ask adds features to go-fuse's answer to the first request.
func ask(answer []byte, features uint64) {
	const header = unsafe.Sizeof(fuse.OutHeader{})
	if uintptr(len(answer)) < header+unsafe.Sizeof(fuse.InitOut{}) {
		return // a refusal, or a kernel without any of the features
	}
	out := (*fuse.InitOut)(unsafe.Pointer(&answer[header]))
	out.Flags |= uint32(features)
	out.Flags2 |= uint32(features >> 32)
}

// crash ends the process after a panic in a request. go-fuse would continue, with the locks that
// the request held and its changes half done.
func crash(cause any) fuse.Status { panic(cause) }

// logWriter passes go-fuse's lines on to a logger.
type logWriter struct{ *slog.Logger }

func (w logWriter) Write(line []byte) (int, error) {
	text, level := strings.TrimSpace(string(line)), slog.LevelWarn
	for _, usual := range []string{
		"Unimplemented opcode", // the kernel tries what is new, and does without
		"writer: ",             // nobody waits for the answer any more
	} {
		if strings.HasPrefix(text, usual) {
			level = slog.LevelDebug
		}
	}
	w.Log(context.Background(), level, "fuse", "message", text)
	return len(line), nil
}
