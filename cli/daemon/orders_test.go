package daemon

import (
	"log/slog"
	"testing"

	"pstorage/admin/report"
	"pstorage/cli/cmdutil"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/daemons"
)

// A signal would end the test's process.
func TestAnOrderStopsAServerOnceAndWithoutASignal(t *testing.T) {
	ends := 0
	o := &orders{env: &cmdutil.Env{Getenv: func(string) string { return t.TempDir() }}, log: slog.New(slog.DiscardHandler),
		self: &report.Process{Daemon: &metapb.Daemon{Kind: daemons.ChunkServer}}, end: func() { ends++ }}
	for range 2 {
		if err := o.obey(t.Context(), &metapb.DaemonOrder{Task: &metapb.DaemonOrder_Stop{Stop: true}}); err != nil || ends != 1 {
			t.Fatalf("%d stops: %v", ends, err)
		}
	}
}
