package vhost

import (
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore/block"
	"pstorage/target/vhost/vhosttest"
)

// logBuffer collects the log of a server.
type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *logBuffer) logger() *slog.Logger { return slog.New(slog.NewTextHandler(l, nil)) }

func (l *logBuffer) count(text string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), text)
}

func TestEachWarningIsLimitedSeparately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log logBuffer
		k := &Socket{log: log.logger()}
		for range 4 {
			k.warn("first")
			k.warn("second")
			time.Sleep(warnInterval / 2)
		}
		if log.count("first") != 2 || log.count("second") != 2 {
			t.Errorf("want each warning twice:\n%s", &log.text)
		}
	})
}

func TestRefusalsAreLoggedWithTheirReasons(t *testing.T) {
	r := serve(t, newDisk())
	g, q := r.connect(vhosttest.Options{})
	do(t, q, vhosttest.Request{Type: 99}, vhosttest.Unsupported)
	do(t, q, read(diskSize, 512), vhosttest.IOError)
	_, err := g.Stop()
	must(t, err)
	must(t, g.Send(setVringNum, number(100<<32)))
	for _, reason := range []string{"type 99", block.ErrRange.Error(), "size=100"} {
		if r.log.count(reason) != 1 {
			t.Errorf("%q is not logged", reason)
		}
	}
}
