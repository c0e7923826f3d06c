package datapath

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/blockstore/block"
)

// Request identifies a volume and the attachment under which this host uses it.
type Request struct {
	UUID       string `json:"uuid"`
	Name       string `json:"name"`
	Generation string `json:"generation"`
	ReadOnly   bool   `json:"read_only"`
	// Overlay makes the device of a read-only attachment writable, so that the kernel can replay a
	// journal. The writes stay on this host, and end with the device. An older server ignores it.
	Overlay bool `json:"overlay,omitempty"`
}

// SameAttachment reports whether two requests differ at most in Overlay.
func (r Request) SameAttachment(other Request) bool {
	other.Overlay = r.Overlay
	return r == other
}

// Device is a mapped volume.
type Device struct {
	Request
	Path    string `json:"path"`              // empty if the device no longer exists
	Failure string `json:"failure,omitempty"` // why the device must be unmapped and mapped again
}

// Entitlement returns the request that this host's current attachment to a volume permits.
func Entitlement(ctx context.Context, c *admin.Client, v views.Volume) (_ Request, attached bool, _ error) {
	records, err := c.Attachments(ctx, v.Name, "")
	r, attached := EntitlementAmong(records, v)
	return r, attached, err
}

// EntitlementAmong is Entitlement for a caller that has listed the volume's attachments.
func EntitlementAmong(records []views.Attachment, v views.Volume) (_ Request, attached bool) {
	for _, a := range records {
		if a.Local && a.State == "attached" {
			return Request{UUID: v.UUID, Name: v.Name, Generation: Generation(a), ReadOnly: a.ReadOnly}, true
		}
	}
	return Request{}, false
}

// Generation distinguishes the attachments of one host to a volume. It includes the time, because
// the counter restarts when a record is forgotten.
func Generation(a views.Attachment) string {
	return fmt.Sprintf("%d-%d", a.Generation, a.ChangedAt.Unix())
}

// Size returns the size of a block device in bytes, without opening it.
func Size(device string) (int64, error) {
	text, err := os.ReadFile(filepath.Join("/sys/block", filepath.Base(device), "size"))
	if err != nil {
		return 0, err
	}
	sectors, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	return sectors * block.SectorSize, err
}

// Run runs a program and returns its output. The program is killed if this process dies, so that
// it cannot interfere with a successor that repeats the step.
func Run(program string, args ...string) (string, error) {
	runtime.LockOSThread() // the signal is sent when the thread ends
	defer runtime.UnlockOSThread()
	var stdout, stderr bytes.Buffer
	cmd := exec.Command(program, args...)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = &stdout, &stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("%s: %w: %.1000s", program, err, strings.Join(strings.Fields(stderr.String()+" "+stdout.String()), " "))
	}
	return strings.TrimSpace(stdout.String()), nil
}

// Listen creates a Unix socket for the owner of this process. It replaces a socket at which no
// process listens.
func Listen(socket string) (net.Listener, error) {
	if conn, err := net.Dial("unix", socket); err == nil {
		conn.Close()
		return nil, admin.Errorf(admin.Refused, "%s is in use by another process", socket)
	}
	if err := removeIfExists(socket); err != nil {
		return nil, err
	}
	l, err := net.Listen("unix", socket)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(socket, 0o600); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// HasNoListener reports whether no process listens at a Unix socket. For a liveness probe, that
// means a daemon that is still starting. It may be waiting for the cluster, so a restart is futile.
func HasNoListener(socket string) bool {
	conn, err := net.Dial("unix", socket)
	if err == nil {
		conn.Close()
	}
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED)
}

func removeIfExists(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
