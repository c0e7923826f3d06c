package daemon

import (
	"log/slog"
	"os"
	"path/filepath"

	"google.golang.org/grpc"

	"pstorage/cs/smart"
	"pstorage/meta/discovery"
	"pstorage/meta/lockfile"
)

// diskMonitor returns the monitor for the disks of a daemon. Of the servers on a host, the one that
// holds a lock also watches the disks that no daemon uses; it keeps the lock until its process
// ends.
func (d Process) diskMonitor(kind string, log *slog.Logger) *smart.Monitor {
	host, _ := os.Hostname()
	config := smart.Config{Host: host, Daemon: kind + " " + d.Name, Program: d.Env.Getenv("PSTORAGE_SMARTCTL"), Logger: log}
	if kind == "csd" || kind == "mdsd" {
		path := filepath.Join(discovery.Paths(d.Env.Root(), d.Cluster).Run, "disks.lock")
		var lock *lockfile.Lock
		config.WholeHost = func() bool {
			if lock == nil {
				if _, held := lockfile.Held(path); !held {
					lock, _ = lockfile.Take(path) // another server has been faster, or does so later
				}
			}
			return lock != nil
		}
	}
	return smart.New(config)
}

// attend keeps the leading metadata server informed about the process and its disks.
func (h Runtime) attend(meta grpc.ClientConnInterface) {
	h.self.Attend(meta, h.Logger)
	h.disks.ReportTo(meta)
}
