package smart

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os/exec"
	"syscall"
	"time"
)

const (
	// patience is how long smartctl may take. A disk that fails needs many seconds for a command.
	patience = time.Minute
	// maxOutput bounds what is kept of smartctl's output, which usually has 10 KB.
	maxOutput = 1 << 20
)

var (
	errMissing = errors.New("smartctl is not installed (install the smartmontools package)")
	errHangs   = errors.New("smartctl is not responding")
	errOff     = errors.New("checks are disabled by PSTORAGE_SMARTCTL")
)

// smartctl runs the program. Only the goroutine that checks disks uses it.
type smartctl struct {
	program  string // empty: smartctl, wherever it is
	patience time.Duration
	running  map[string]chan struct{} // by device: closed when the last process for it has ended
}

// find returns the program's path. The PATH of users other than root may lack sbin.
func (s *smartctl) find() (string, error) {
	if s.program != "" {
		return exec.LookPath(s.program)
	}
	for _, name := range []string{"smartctl", "/usr/sbin/smartctl", "/usr/local/sbin/smartctl"} {
		if path, err := exec.LookPath(name); err == nil {
			return path, nil
		}
	}
	return "", errMissing
}

// ask returns smartctl's JSON for a device. It does not wake a disk that is spun down.
func (s *smartctl) ask(ctx context.Context, device string) ([]byte, error) {
	if s.stuck(device) {
		return nil, errHangs
	}
	program, err := s.find()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, s.patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, "--json", "--nocheck=standby", "--info", "--health", "--attributes", "--log=error", "--log=ssd", device)
	out := &limitedBuffer{}
	cmd.Stdout, cmd.SysProcAttr = out, &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) } // the program may be a script
	ended := make(chan struct{})
	s.running[device] = ended
	var failure error
	go func() {
		defer close(ended)
		failure = cmd.Run()
	}()
	select {
	case <-ended:
	case <-ctx.Done(): // a process that waits for a disk does not end when it is killed
	}
	if ctx.Err() != nil {
		return nil, errHangs
	}
	return out.result(failure)
}

// stuck tells whether an earlier process for a device has not ended yet.
func (s *smartctl) stuck(device string) bool {
	ended, known := s.running[device]
	if !known {
		return false
	}
	select {
	case <-ended:
		delete(s.running, device)
		return false
	default:
		return true
	}
}

// limitedBuffer keeps the first maxOutput bytes, and refuses more.
type limitedBuffer struct{ kept bytes.Buffer }

// Write implements io.Writer.
func (b *limitedBuffer) Write(p []byte) (int, error) {
	if b.kept.Len()+len(p) > maxOutput {
		return 0, fs.ErrInvalid
	}
	return b.kept.Write(p)
}

// result ignores the exit code if there is output: smartctl also sets it for what it has found.
func (b *limitedBuffer) result(failure error) ([]byte, error) {
	if failure != nil && b.kept.Len() == 0 {
		return nil, fmt.Errorf("smartctl: %w", failure)
	}
	return b.kept.Bytes(), nil
}
