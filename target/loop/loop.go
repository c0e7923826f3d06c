package loop

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"pstorage/blockstore/block"
	"pstorage/target/fuse"
)

// Serve shows a device as a file in a folder, and calls ready. It returns when Attach, or whoever
// has mounted the folder's file system, is done with it. This process must not use the folder.
func Serve(dir string, device block.Device, readOnly bool, log *slog.Logger, ready func()) error {
	flags := uintptr(unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC)
	if readOnly {
		flags |= unix.MS_RDONLY
	}
	s, err := fuse.Mount(dir, &tree{device, readOnly, time.Now()}, fuse.Options{Source: "pstorage-loop", Flags: flags, Logger: log})
	if err != nil {
		return err
	}
	ready()
	<-s.Done()
	return nil
}

// Options says how a file becomes a disk.
type Options struct {
	ReadOnly bool
	// Passing: the disk goes with its last user. The caller has to keep Disk.File open until there is
	// one.
	Passing bool
	// Device is the path of the loop device that is wanted; empty: any.
	Device string
}

// Disk is a loop device.
type Disk struct {
	*os.File
	// Connection is the kernel's number of the connection to the server.
	Connection uint32
}

// attempts is how often Attach tries to get a device that somebody else takes first.
const attempts = 20

// Attach makes a disk of the file that Serve shows in a folder, and takes the mount away.
func Attach(dir string, o Options) (*Disk, error) {
	mode := os.O_RDWR
	if o.ReadOnly {
		mode = os.O_RDONLY
	}
	file, err := os.OpenFile(filepath.Join(dir, FileName), mode, 0)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	var stat unix.Stat_t
	if err := unix.Fstat(int(file.Fd()), &stat); err != nil {
		return nil, err
	}
	device, err := configure(file, mode, o)
	if err != nil {
		return nil, err
	}
	if err := unix.Unmount(dir, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW); err != nil {
		return nil, errors.Join(err, Detach(device), device.Close())
	}
	return &Disk{device, unix.Minor(stat.Dev)}, nil
}

// configure gives a file to a free loop device.
func configure(file *os.File, mode int, o Options) (*os.File, error) {
	control, err := os.OpenFile("/dev/loop-control", os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer control.Close()
	config := unix.LoopConfig{Fd: uint32(file.Fd()), Size: block.SectorSize}
	config.Info.Flags = unix.LO_FLAGS_PARTSCAN | unix.LO_FLAGS_DIRECT_IO
	if o.Passing {
		config.Info.Flags |= unix.LO_FLAGS_AUTOCLEAR
	}
	if o.ReadOnly {
		config.Info.Flags |= unix.LO_FLAGS_READ_ONLY
	}
	if o.Device != "" {
		return give(o.Device, mode, &config)
	}
	for range attempts {
		number, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
		if err != nil {
			return nil, fmt.Errorf("no loop device is free: %w", err)
		}
		if device, err := give(fmt.Sprintf("/dev/loop%d", number), mode, &config); !errors.Is(err, unix.EBUSY) {
			return device, err
		}
	}
	return nil, errors.New("other processes took every free loop device")
}

// give gives a file to one loop device. It fails with EBUSY if that has one.
func give(path string, mode int, config *unix.LoopConfig) (*os.File, error) {
	device, err := os.OpenFile(path, mode, 0)
	if err != nil {
		return nil, err
	}
	if err := unix.IoctlLoopConfigure(int(device.Fd()), config); err != nil {
		device.Close()
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return device, nil
}

// Detach ends a disk. If it is in use, it goes with its last user.
func Detach(device *os.File) error {
	return unix.IoctlSetInt(int(device.Fd()), unix.LOOP_CLR_FD, 0)
}

// Grown tells the kernel that the device behind a disk has another size.
func Grown(device *os.File) error {
	return unix.IoctlSetInt(int(device.Fd()), unix.LOOP_SET_CAPACITY, 0)
}

// Partition tells the kernel where the first partition of a disk is, and returns its path. Not
// every kernel finds partitions itself, and none follows one that was enlarged.
func Partition(device *os.File, offset, length int64) (string, error) {
	path := device.Name() + "p1"
	p := unix.BlkpgPartition{Start: offset, Length: length, Pno: 1}
	arg := unix.BlkpgIoctlArg{Op: unix.BLKPG_RESIZE_PARTITION, Datalen: int32(unsafe.Sizeof(p)), Data: (*byte)(unsafe.Pointer(&p))}
	if _, err := os.Stat("/sys/class/block/" + filepath.Base(path)); err != nil {
		arg.Op = unix.BLKPG_ADD_PARTITION
	}
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, device.Fd(), unix.BLKPG, uintptr(unsafe.Pointer(&arg))); errno != 0 {
		return "", fmt.Errorf("%s: the kernel rejected the partition: %w", device.Name(), errno)
	}
	return path, nil
}
