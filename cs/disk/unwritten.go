package disk

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// From linux/fs.h and linux/fiemap.h.
const (
	ioctlFiemap     = 0xc020660b // FS_IOC_FIEMAP
	fiemapSync      = 0x1        // FIEMAP_FLAG_SYNC
	extentUnwritten = 0x800      // FIEMAP_EXTENT_UNWRITTEN
)

// fiemap is struct fiemap, with room for one struct fiemap_extent.
type fiemap struct {
	start, length           uint64
	flags, mapped, count, _ uint32
	extent                  struct {
		logical, physical, length uint64
		_                         [2]uint64
		flags                     uint32
		_                         [3]uint32
	}
}

func (f *osFile) Unwritten(off, length int64) (bool, error) {
	if hole, err := f.Hole(off, length); hole || err != nil {
		return hole, err
	}
	for at, end := uint64(off), uint64(off+length); at < end; {
		m := fiemap{start: at, length: end - at, flags: fiemapSync, count: 1}
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(f.fd), ioctlFiemap, uintptr(unsafe.Pointer(&m)))
		switch {
		case errno == unix.EINTR:
			continue
		case errno == unix.EOPNOTSUPP || errno == unix.ENOTTY: // it has no such places either
			return false, nil
		case errno != 0:
			return false, pathError("fiemap", f.name, errno)
		case m.mapped == 0:
			return true, nil
		case m.extent.flags&extentUnwritten == 0:
			return false, nil
		}
		at = m.extent.logical + m.extent.length
	}
	return true, nil
}
