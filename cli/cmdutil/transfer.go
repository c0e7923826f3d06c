package cmdutil

import (
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin/size"
	"pstorage/admin/views"
)

const (
	// Intervals between progress lines. Without a terminal they end up in a log.
	terminalInterval = 2 * time.Second
	logInterval      = time.Minute
)

// BandwidthFlag adds --bwlimit, which stores bytes per second in *limit, or 0 for no limit.
func BandwidthFlag(cmd *cobra.Command, limit *uint64, usage string) {
	cmd.Flags().Var((*bandwidthFlag)(limit), "bwlimit", usage)
}

// bandwidthFlag implements pflag.Value.
type bandwidthFlag uint64

func (f *bandwidthFlag) String() string { return strconv.FormatUint(uint64(*f), 10) }
func (f *bandwidthFlag) Type() string   { return "size" }

func (f *bandwidthFlag) Set(text string) error {
	n, err := size.ParseBandwidth(text)
	if err == nil {
		*f = bandwidthFlag(n)
	}
	return err
}

// Progress prints how far a long command has come. A short command prints nothing. It is safe for
// concurrent use.
type Progress struct {
	env *Env

	mu   sync.Mutex
	last time.Time
}

// NewProgress starts the interval before the first line.
func (env *Env) NewProgress() *Progress { return &Progress{env: env, last: time.Now()} }

// Bytes reports a position in data.
func (p *Progress) Bytes(what string, done, total int64) {
	p.report(what, done, total, func(n int64) string { return size.Format(uint64(n)) })
}

// Count reports a number of finished items.
func (p *Progress) Count(what string, done, total int64) {
	p.report(what, done, total, func(n int64) string { return strconv.FormatInt(n, 10) })
}

func (p *Progress) report(what string, done, total int64, format func(int64) string) {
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
