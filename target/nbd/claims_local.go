package nbd

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"pstorage/internal/claim"
	"pstorage/internal/process"
)

// processClaims stores the claims of this host's processes. They outlive the server, but need
// not survive a reboot.
//
// A record is a file named PID.START.BOOT.HASH, where HASH stands for the export name. It contains
// the volume's ID and Contents, and a newline. The next release reads these files.
type processClaims struct {
	dir string // empty: nothing is recorded
	log *slog.Logger
}

// removeEnded removes the records of processes that have ended.
func (p processClaims) removeEnded() {
	old, _ := os.ReadDir(p.dir) // a stale record matches no process
	for _, file := range old {
		if id := process.Identity(recordedPID(file)); id == "" || !strings.HasPrefix(file.Name(), id+".") {
			_ = os.Remove(filepath.Join(p.dir, file.Name()))
		}
	}
}

func recordedPID(file os.DirEntry) int {
	number, _, _ := strings.Cut(file.Name(), ".")
	pid, _ := strconv.Atoi(number)
	return pid
}

func exportSuffix(export string) string { return fmt.Sprintf(".%x", sha256.Sum256([]byte(export))) }

func (p processClaims) path(c claim.Claim) string {
	return filepath.Join(p.dir, c.Client+exportSuffix(c.Name))
}

// identify returns the identity of a connection's process, or "" if it is not visible here.
func (p processClaims) identify(nc net.Conn, export string) string {
	socket, ok := nc.(syscall.Conn)
	switch {
	case !ok || p.dir == "" || !isLocal(nc):
		return ""
	case !clientAt(nc).Address.IsValid():
		return process.Identity(process.Peer(socket))
	}
	var recorded []int // spares a search when all guests reconnect
	files, _ := os.ReadDir(p.dir)
	suffix := exportSuffix(export)
	for _, file := range files {
		if strings.HasSuffix(file.Name(), suffix) {
			recorded = append(recorded, recordedPID(file))
		}
	}
	return process.Identity(process.TCPPeer(nc, recorded))
}

// Find implements claim.Store.
func (p processClaims) Find(_ context.Context, c claim.Claim) (claim.Claim, error) {
	recorded, err := os.ReadFile(p.path(c))
	if c.Data = strings.TrimSuffix(string(recorded), "\n"); errors.Is(err, fs.ErrNotExist) {
		return c, nil
	}
	return c, err
}

// Add implements claim.Store.
func (p processClaims) Add(ctx context.Context, c claim.Claim) (string, error) {
	if found, err := p.Find(ctx, c); found.Data != "" || err != nil {
		return found.Data, err
	}
	if err := errors.Join(os.MkdirAll(p.dir, 0o700), os.WriteFile(p.path(c), []byte(c.Data+"\n"), 0o600)); err != nil {
		p.log.Warn("nbd: cannot record the client's volume, so it will reconnect by name alone", "error", err)
	}
	return "", nil
}

// Remove implements claim.Store.
func (p processClaims) Remove(c claim.Claim) error {
	if err := os.Remove(p.path(c)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
