package fuse

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"strconv"
	"strings"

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
func connect(system fuse.RawFileSystem, dir string, o Options) (*fuse.Server, error) {
	kernel, err := mount(dir, o)
	if err != nil {
		return nil, err
	}
	server, err := fuse.NewServer(system, "/dev/fd/"+strconv.Itoa(kernel), &fuse.MountOptions{ // it closes the connection
		Name: "pstorage", MaxWrite: transfer, MaxBackground: background, DisableSplice: true, ExtraCapabilities: features,
		Logger: log.New(logWriter{o.Logger}, "", 0), PanicHandler: crash,
	})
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
