package keycheck

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"pstorage/cli/cmdutil"
	"pstorage/cli/diskkey"
	"pstorage/cli/host"
	"pstorage/cli/provision"
	"pstorage/cs/hotplug"
	"pstorage/cs/luks"
	"pstorage/internal/catalog"
	"pstorage/internal/english"
	"pstorage/internal/gate"
	"pstorage/internal/lockfile"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/daemons"
)

const (
	// pollInterval is how often the source and the list of disks are compared with those last checked.
	pollInterval = 2 * time.Second
	// checkInterval is how often the key and the disks are checked while all is well.
	checkInterval = time.Minute
	// retryInterval replaces it while there is a problem, or the key awaits its passphrase.
	retryInterval = 10 * time.Second
	// plainInterval replaces it on a host without a key.
	plainInterval = 10 * time.Minute

	statusAdvice = `run "pstorage disk-key status" on the host`
)

// Watcher checks the host's key for one daemon. Only the daemon that holds a lock does so.
type Watcher struct {
	env   *cmdutil.Env
	store diskkey.Store
	log   *slog.Logger
	found atomic.Pointer[metapb.Vitals] // has only the problems and the keys

	checked string // the source and the disks, at the last check
	due     time.Time
	failure string // of the key's source, so that it is logged once
}

// NewWatcher returns a watcher that does nothing before Run.
func NewWatcher(env *cmdutil.Env, cluster string, log *slog.Logger) *Watcher {
	own := provision.Detached(env, io.Discard)
	own.Cluster = cluster
	return &Watcher{env: own, store: diskkey.Of(own, cluster), log: log}
}

// Report adds the last findings to a daemon's vitals.
func (w *Watcher) Report(v *metapb.Vitals) {
	found := w.found.Load()
	v.Problems, v.DiskKeys = append(v.Problems, found.GetProblems()...), found.GetDiskKeys()
}

// Run checks until the context ends.
func (w *Watcher) Run(ctx context.Context) {
	var lock *lockfile.Lock
	path := filepath.Join(w.store.Layout.Run, "key-watcher.lock")
	retry.Every(ctx.Done(), pollInterval, nil, func() {
		source, err := w.store.Source()
		disks, _ := provision.Disks(w.env) // Survey reports that
		if errors.Is(err, fs.ErrPermission) || source == "" && len(disks) == 0 && !w.store.Exists() && !w.hotplugs() {
			w.found.Store(nil)
			return
		}
		if lock == nil && os.MkdirAll(filepath.Dir(path), 0o755) == nil {
			lock, _ = lockfile.Take(path) // another daemon has it
		}
		if now := fmt.Sprint(source, disks); lock != nil && (now != w.checked || time.Now().After(w.due)) {
			w.Check(ctx)
			w.checked, w.due = now, time.Now().Add(pause(w.found.Load(), source))
		}
	})
	if lock != nil {
		lock.Release()
	}
}

// hotplugs reports whether the host may have encrypted disks that are not listed.
func (w *Watcher) hotplugs() bool {
	c, _ := hotplug.LoadConfig(host.HotplugFile(w.env, "")) // hotplugd reports that
	return c.Enabled
}

// pause returns the time until the next check, unless the source or the list of disks changes.
func pause(found *metapb.Vitals, source diskkey.Source) time.Duration {
	switch {
	case len(found.Problems) > 0, len(found.DiskKeys) == 0 && source.Kind() == diskkey.Passphrase:
		return retryInterval
	case len(found.DiskKeys) == 0:
		return plainInterval
	}
	return checkInterval
}

// Check updates the findings. It must not be called during Run.
func (w *Watcher) Check(ctx context.Context) { w.found.Store(w.check(ctx)) }

func (w *Watcher) check(ctx context.Context) *metapb.Vitals {
	ctx, cancel := context.WithTimeout(ctx, gate.Timeout)
	defer cancel()
	found := &metapb.Vitals{}
	add := func(code catalog.Code, what, advice string) {
		found.Problems = append(found.Problems, &metapb.HostProblem{Code: code.String(), What: daemons.Literal(what), Advice: advice})
	}
	keys, err := w.store.KeysAtBoot(ctx)
	switch {
	case errors.Is(err, diskkey.ErrLocked): // the disks' units and hotplugd report that
		return found
	case err != nil && !errors.Is(err, diskkey.ErrMissing):
		// The error stays on the host, because a key command may print secrets.
		if err.Error() != w.failure {
			w.log.Warn("cannot get the disk key; the next boot would leave the disks locked", "error", err)
		}
		w.failure, found.DiskKeys = err.Error(), w.found.Load().GetDiskKeys()
		add(catalog.DiskKeyUnusable, "a disk key command or file that does not work, so the next boot would leave the disks locked",
			statusAdvice+" for the reason, and fix it before a reboot")
		return found
	}
	w.failure = ""
	for _, k := range keys[:min(len(keys), daemons.MaxDiskKeys)] {
		found.DiskKeys = append(found.DiskKeys, &metapb.DiskKey{Generation: k.Generation, Id: k.ID()})
	}
	disks, err := Survey(ctx, w.env, keys)
	if err != nil && len(keys) > 0 {
		add(catalog.DiskKeyMismatch, "disks on which the disk key cannot be tested: "+err.Error(), statusAdvice)
	}
	judge(disks, keys, add)
	return found
}

// judge leaves missing disks to the conditions of their servers.
func judge(disks []Disk, keys luks.Ring, add func(code catalog.Code, what, advice string)) {
	var closed, old []string
	for _, d := range disks {
		switch {
		case slices.Contains([]string{Plain, Missing}, d.State):
		case len(d.Openers) == 0:
			closed = append(closed, d.Mount)
		case !d.IsCurrent(keys):
			old = append(old, d.Mount)
		}
	}
	if len(closed) > 0 {
		add(catalog.DiskKeyMismatch, "no disk key that opens "+english.Names("disk", closed, len(closed)),
			`import the exported key with "pstorage disk-key import FILE" before a reboot`)
	}
	if len(old) > 0 {
		add(catalog.DiskKeyRotation, "an unfinished disk key rotation on "+english.Names("disk", old, len(old)),
			`keep the older exports, and run "pstorage disk-key rotate" on the host`)
	}
}
