package ploop

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"pstorage/internal/lockfile"
	"pstorage/internal/pressure"
	"pstorage/internal/smallfile"
	"pstorage/target/loop"
	"pstorage/target/nbd/attach"
)

// A mounted disk has a process that serves it (serve), and a directory below runFolder, which has a
// record, and a file that the process keeps locked as long as it lives.
const (
	runFolder  = "/run/pstorage/ploop"
	recordFile = "record.json"
	lockFile   = "lock"
	logFile    = "log"
	mountPoint = "mount"
)

// record describes a mounted disk.
type record struct {
	source
	Image      string        `json:"image"` // the lowest one's absolute path
	Device     string        `json:"device"`
	NBD        *attach.Local `json:"nbd,omitempty"` // nil: it is a loop device
	Connection uint32        `json:"connection"`    // of a loop device: the kernel's number of the connection to the server
	Server     int           `json:"server"`        // its process

	folder string
}

// serveCommand is the process behind a mounted disk. Only attach starts it.
func (c *command) serveCommand() *cobra.Command {
	var overNBD bool
	cmd := &cobra.Command{
		Use: "serve DISK DIR", Hidden: true, Args: arguments("DISK", "DIR"),
		RunE: func(_ *cobra.Command, args []string) error {
			var s source
			if err := json.Unmarshal([]byte(args[0]), &s); err != nil {
				return coded(exitParameter, err)
			}
			return c.serve(s, args[1], overNBD)
		},
	}
	cmd.Flags().BoolVar(&overNBD, "nbd", false, "")
	return cmd
}

// serve ends when the disk does, and ignores signals: whoever uses the disk needs it until then.
func (c *command) serve(s source, folder string, overNBD bool) error {
	lock, err := os.OpenFile(filepath.Join(folder, lockFile), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := lockfile.TryLock(lock); err != nil {
		return err
	}
	disk, err := c.openSource(s)
	if err != nil {
		return err
	}
	stop, err := listen(folder, c.obey(s.Descriptor, disk))
	if err != nil {
		return errors.Join(err, disk.Close())
	}
	log := slog.New(slog.NewTextHandler(c.err, nil))
	if overNBD {
		fmt.Fprintln(c.out, ready)
		err = attach.ServeLocal(inherited(), disk, s.ReadOnly, log)
	} else {
		err = loop.Serve(filepath.Join(folder, mountPoint), disk, s.ReadOnly, log, func() { fmt.Fprintln(c.out, ready) })
	}
	stop()
	if err = errors.Join(err, disk.Close()); err != nil {
		log.Error("cannot close the disk cleanly", "disk", s, "error", err)
	}
	return err
}

// ready is what serve prints when the disk can be attached.
const ready = "ready"

func (c *command) newRecord(s source) (r *record, err error) {
	r = &record{source: s}
	if r.Image, err = c.lowestImage(s); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(c.runFolder(), 0o700); err != nil {
		return nil, err
	}
	r.folder, err = os.MkdirTemp(c.runFolder(), "disk-")
	return r, err
}

func (c *command) runFolder() string { return filepath.Join(c.env("PSTORAGE_ROOT"), runFolder) }

// background prepares a process of this program that stays as long as the disk, and writes to the
// disk's log. It inherits a socket, unless that is nil. The caller closes the log.
func (r *record) background(socket *os.File, args ...string) (process *exec.Cmd, log *os.File, err error) {
	self, err := os.Executable()
	if err != nil {
		return nil, nil, err
	}
	if log, err = os.OpenFile(filepath.Join(r.folder, logFile), os.O_CREATE|os.O_RDWR|os.O_APPEND, 0o600); err != nil {
		return nil, nil, err
	}
	process = exec.Command(self, append([]string{"ploop"}, args...)...)
	process.Args[0] = "@pstorage" // by the @ systemd knows who must outlive the file systems at a shutdown
	process.Stderr, process.Dir, process.SysProcAttr = log, "/", &syscall.SysProcAttr{Setsid: true}
	if socket != nil {
		process.ExtraFiles = []*os.File{socket}
	}
	return process, log, nil
}

// inherited returns the socket that a process has got from background.
func inherited() *os.File { return os.NewFile(3, "socket") }

// start starts the server, and waits until it is ready. It serves NBD at a socket or, if that is
// nil, a file for a loop device.
func (r *record) start(ctx context.Context, socket *os.File) error {
	disk, err := json.Marshal(r.source)
	if err != nil {
		return err
	}
	server, log, err := r.background(socket, "serve", fmt.Sprintf("--nbd=%t", socket != nil), string(disk), r.folder)
	if err != nil {
		return err
	}
	defer log.Close()
	out, err := server.StdoutPipe()
	if err != nil {
		return err
	}
	if err := pressure.StartFlusher(server); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = out.Close() })()
	if line, _ := bufio.NewReader(out).ReadString('\n'); strings.TrimSpace(line) == ready {
		r.Server = server.Process.Pid
		return server.Process.Release()
	}
	_ = server.Process.Kill()
	err = server.Wait()
	return failed(err, r.logTail())
}

// maxLogTail is how many bytes of a server's log are read.
const maxLogTail = 64 << 10

// logTail returns the end of the server's log, or nothing if it cannot be read.
func (r *record) logTail() string {
	log, err := os.Open(filepath.Join(r.folder, logFile))
	if err != nil {
		return ""
	}
	defer log.Close()
	_, _ = log.Seek(-maxLogTail, io.SeekEnd) // a shorter log is read from its start
	tail, _ := io.ReadAll(io.LimitReader(log, maxLogTail))
	return strings.TrimSpace(string(tail))
}

// failed returns the error of a server that has said why it ends.
func failed(err error, said string) error {
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() > 0 {
		return coded(exit.ExitCode(), errors.New(strings.TrimPrefix(said, "ploop serve: ")))
	}
	return fmt.Errorf("the disk's server process exited: %w: %s", err, said)
}

func (r *record) save() error {
	b, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(r.folder, recordFile), b, 0o600)
}

// alive tells whether the disk's server lives.
func (r *record) alive() bool {
	lock, err := os.Open(filepath.Join(r.folder, lockFile))
	if err != nil {
		return false
	}
	defer lock.Close()
	return lockfile.TryRLock(lock) != nil
}

// records returns the mounted disks, and removes what is left of others.
func (c *command) records() (all []*record, err error) {
	entries, err := os.ReadDir(c.runFolder())
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	for _, entry := range entries {
		r := &record{folder: filepath.Join(c.runFolder(), entry.Name())}
		b, err := smallfile.Read(filepath.Join(r.folder, recordFile), smallfile.DefaultLimit)
		if err != nil || json.Unmarshal(b, r) != nil {
			continue // it is being attached
		}
		if r.alive() {
			all = append(all, r)
		} else if err := os.RemoveAll(r.folder); err != nil {
			return nil, err
		}
	}
	return all, err
}

// awaitClosing waits for the servers of the disks in a directory whose devices are gone. The host's
// umount returns while they still have the images open.
func (c *command) awaitClosing(dir string) {
	all, _ := c.records() // who may not read them has mounted nothing
	for _, r := range all {
		if same(filepath.Dir(r.Image), dir) && !r.attached() {
			_ = r.ended(c.ctx) // if it has not ended, the images are found in use
		}
	}
}

// patience is how long a command waits for the end of a server, which first writes everything.
const patience = time.Minute

// ended waits until the server of a disk has closed it.
func (r *record) ended(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	lock, err := os.Open(filepath.Join(r.folder, lockFile))
	if errors.Is(err, os.ErrNotExist) {
		return nil // another command has seen its end
	}
	if err != nil {
		return err
	}
	defer lock.Close()
	done := make(chan error, 1)
	go func() { done <- unix.Flock(int(lock.Fd()), unix.LOCK_SH) }()
	select {
	case err = <-done:
	case <-ctx.Done():
		return fmt.Errorf("process %d is still writing to %s: %w", r.Server, r.source, ctx.Err())
	}
	if said := r.logTail(); strings.Contains(said, "level=ERROR") {
		err = errors.New(said)
	}
	return errors.Join(err, os.RemoveAll(r.folder))
}
