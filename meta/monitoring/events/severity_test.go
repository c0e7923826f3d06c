package events

import (
	"slices"
	"testing"
	"time"

	"pstorage/internal/catalog"
	"pstorage/meta/fsm"
	"pstorage/meta/monitoring/health"
)

// pager is a receiver of errors.
type pager struct {
	*cluster
	inbox    inbox
	delivery *Delivery
}

func withPager(t *testing.T, test func(*pager)) {
	run(t, fsm.Level, func(c *cluster) {
		p := &pager{cluster: c, inbox: inbox{least: Error}}
		p.delivery = p.inbox.delivery(c)
		c.setting("the receiver starts here")
		c.deliver(p.delivery, uncertain)
		test(p)
	})
}

// gets checks the messages that arrive within some time.
func (p *pager) gets(within time.Duration, want ...string) {
	p.t.Helper()
	p.inbox.got = nil
	if p.deliver(p.delivery, within); !slices.Equal(p.inbox.got, want) {
		p.t.Errorf("within %v: %q, want %q", within, p.inbox.got, want)
	}
}

func TestADiskThatStaysDownAlertsOnce(t *testing.T) {
	withPager(t, func(p *pager) {
		p.begins("chunk-server-down", health.Degraded, "1")
		p.gets(5 * time.Minute)
		p.holding[0].Code = catalog.ChunkServerOffline
		p.gets(20*time.Minute, "Disk 1: bad")
		p.holding = nil
		p.gets(2*time.Second, "Disk 1 has returned or been removed (after 25 min)")
	})
}

func TestAWarningAlertsOnlyIfItLasts(t *testing.T) {
	withPager(t, func(p *pager) {
		p.begins("ha-node-isolated", health.Degraded, "1")
		p.gets(4 * time.Minute)
		p.holding = nil
		p.gets(time.Minute)

		p.begins("ha-node-isolated", health.Degraded, "2")
		p.gets(4 * time.Minute)
		p.gets(2*time.Minute, "Disk 2: bad")
		p.lead()
		p.gets(time.Minute)
		p.holding = nil
		p.gets(2*time.Second, "Disk 2 has network connectivity again (after 7 min)")
	})
}

func TestABriefStallDoesNotAlert(t *testing.T) {
	withPager(t, func(p *pager) {
		p.begins("requests-wait", health.Blocked, "1")
		p.gets(20 * time.Second)
		if p.deliver(p.delivery, 20*time.Second); !slices.Contains(p.inbox.got, "Disk 1: bad") {
			t.Errorf("after 40 s: %q", p.inbox.got)
		}
	})
}

func TestADaemonThatDoesNotReturnWithItsHostAlerts(t *testing.T) {
	withPager(t, func(p *pager) {
		p.begins("metadata-server-down", health.Degraded, "1")
		p.holding[0].Follows = true
		p.gets(3 * time.Minute)
		p.holding[0].Follows = false
		p.gets(30 * time.Second)
		p.gets(time.Minute, "Disk 1: bad")
	})
}

func TestAStoppedServerAlertsWhenItIsForgotten(t *testing.T) {
	withPager(t, func(p *pager) {
		p.begins("metadata-server-down", health.Degraded, "1", "2")
		for i := range p.holding {
			p.holding[i].Planned, p.holding[i].Since = true, time.Now().Add(-59*time.Minute)
		}
		p.holding[1].Cause.Code = catalog.HostMaintenance
		p.gets(30 * time.Second)
		p.gets(time.Minute, "Disk 1: bad")
	})
}

func TestScheduledSnapshotsThatKeepFailingAlertOnce(t *testing.T) {
	withPager(t, func(p *pager) {
		for minute := range 40 {
			p.log.Report(Event{Code: "snapshot-failed", Objects: []string{"v"}, What: "failed"})
			if p.deliver(p.delivery, time.Minute); minute < 14 && len(p.inbox.got) > 0 {
				t.Fatalf("an alert after %d min", minute)
			}
		}
		if !slices.Equal(p.inbox.got, []string{"Volume v: failed"}) {
			t.Errorf("got %q", p.inbox.got)
		}
	})
}
