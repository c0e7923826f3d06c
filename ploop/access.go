package ploop

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	aclAttribute = "system.posix_acl_access"
	maxAttribute = 64 << 10 // XATTR_SIZE_MAX
)

// access says who may use a file.
type access struct {
	uid, gid int
	mode     fs.FileMode
	acl      []byte // nil: it has none
}

func newAccess(info fs.FileInfo) *access {
	stat := info.Sys().(*syscall.Stat_t)
	return &access{uid: int(stat.Uid), gid: int(stat.Gid), mode: info.Mode().Perm()}
}

// accessOf returns who may use a file, or nil if there is no such file.
func (f Folder) accessOf(name string) (*access, error) {
	if name == "" {
		return nil, nil
	}
	file, err := f.open(name, os.O_RDONLY)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	a, acl := newAccess(info), make([]byte, maxAttribute)
	if n, err := unix.Fgetxattr(int(file.Fd()), aclAttribute, acl); err == nil {
		a.acl = acl[:n]
	}
	return a, nil
}

// apply gives the access to a new file, as far as the caller and the file system can. Only root
// can give a file away. If the group cannot be kept, the caller's group gets no more than others.
func (a access) apply(file *os.File) error {
	err := file.Chown(a.uid, a.gid)
	if notAllowed(err) {
		err = file.Chown(-1, a.gid)
	}
	if notAllowed(err) {
		a.mode, a.acl, err = a.mode&^0o070|a.mode&(a.mode<<3)&0o070, nil, nil
	}
	if err == nil {
		err = a.setPermissions(file)
	}
	if err != nil && !notAllowed(err) {
		return fmt.Errorf("cannot preserve the owner and permissions of the disk's files: %w", err)
	}
	return nil
}

func (a access) setPermissions(file *os.File) error {
	if a.acl != nil { // it includes the mode, whose group bits are only its mask
		return unix.Fsetxattr(int(file.Fd()), aclAttribute, a.acl, 0)
	}
	_ = unix.Fremovexattr(int(file.Fd()), aclAttribute) // the directory's default ACL, if it has one
	return file.Chmod(a.mode)
}

// notAllowed reports whether the caller or the file system cannot set an attribute. EINVAL is for
// an ID that the user namespace does not map.
func notAllowed(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errors.Is(err, errors.ErrUnsupported) || errors.Is(err, unix.EINVAL)
}
