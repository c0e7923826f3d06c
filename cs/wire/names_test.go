package wire

import (
	"strings"
	"testing"
)

// Dashboards and alarms select metrics by these labels.
func TestLabelsOfMetricsStay(t *testing.T) {
	var ops, statuses []string
	for op := OpHello; int(op) < NumOps; op++ {
		ops = append(ops, op.String())
	}
	for s := range Status(NumStatuses) {
		statuses = append(statuses, s.String())
	}
	if got, want := strings.Join(ops, ", "), "hello, read, write, zero, flush, fence, raise, settle, table, ping, read-layer, "+
		"table-layer, atomic, begin, digest, digest-layer, own-table, history"; got != want {
		t.Errorf("operations are called %s, want %s", got, want)
	}
	if got, want := strings.Join(statuses, ", "), "ok, stale epoch, stale version, no chunk, stale replica, suspect, no space, "+
		"input/output error, bad sum, corrupt, bad request, not admitted, session over, lost, no layer, forbidden, full"; got != want {
		t.Errorf("statuses are called %s, want %s", got, want)
	}
}
