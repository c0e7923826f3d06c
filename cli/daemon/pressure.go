package daemon

import (
	"errors"
	"log/slog"
	"runtime"

	"pstorage/cli/cmdutil"
	"pstorage/internal/pressure"
)

// Protect prepares a process for which the kernel can wait when it writes back a mapped volume.
func Protect(env *cmdutil.Env, log *slog.Logger) {
	if env.Protect == nil {
		return
	}
	if err := env.Protect(); err != nil {
		log.Info("missing privilege; volumes that are mapped on this host may hang under memory pressure", "error", err)
	}
}

// StaySmall prepares a process of which a host may run thousands. It can restart the program.
func StaySmall(env *cmdutil.Env, log *slog.Logger) {
	if env.Protect == nil { // the command does not own its process
		return
	}
	runtime.GOMAXPROCS(1) // each processor costs memory
	if err := pressure.AvoidHugePages(); err != nil {
		log.Info("cannot disable huge pages; the process uses more memory", "error", err)
	}
}

// SurvivePressure prepares a process that serves the kernel's requests itself, and locks all of its
// memory. Without the privileges, the process continues, and the error says what is missing.
func SurvivePressure() error { return errors.Join(pressure.Protect(), pressure.LockAll()) }
