package backup

import (
	"fmt"
	"sync"
	"time"

	"pstorage/admin"
	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
)

// Intervals between progress lines. Without a terminal they end up in a log.
const (
	terminalInterval = 2 * time.Second
	logInterval      = time.Minute
)

// progress prints how far a long command has come. A short command prints nothing.
type progress struct {
	env *cmdutil.Env

	mu   sync.Mutex
	last time.Time
}

func newProgress(env *cmdutil.Env) *progress { return &progress{env: env, last: time.Now()} }

func (p *progress) volume(at admin.BackupProgress) {
	if at.Count > 1 {
		at.Volume += fmt.Sprintf(" (%d of %d)", at.Index+1, at.Count)
	}
	p.report(at.Volume, at.Position, at.Size, amount)
}

func (p *progress) packs(done, total int64) {
	p.report("packs checked", done, total, func(n int64) string { return fmt.Sprint(n) })
}

func (p *progress) report(what string, done, total int64, format func(int64) string) {
	interval := logInterval
	if p.env.Interactive {
		interval = terminalInterval
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.env.JSON || total <= 0 || time.Since(p.last) < interval {
		return
	}
	p.last = time.Now()
	fmt.Fprintf(p.env.Err, "%s: %s of %s (%d%%)\n", views.Printable(what), format(done), format(total), int(100*float64(done)/float64(total)))
}

func amount(bytes int64) string { return size.Format(uint64(bytes)) }
