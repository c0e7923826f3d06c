package daemon

import (
	"errors"
	"log/slog"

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

// SurvivePressure prepares a process that serves the kernel's requests itself, and locks all of its
// memory. Without the privileges, the process continues, and the error says what is missing.
func SurvivePressure() error { return errors.Join(pressure.Protect(), pressure.LockAll()) }
