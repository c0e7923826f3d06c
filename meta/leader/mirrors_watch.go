package leader

import (
	"cmp"
	"encoding/hex"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"pstorage/internal/catalog"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/mirrorpb"
	"pstorage/meta/monitoring/health"
	"pstorage/meta/services/jobs"
)

const (
	// standoffInterval is how often a site checks whether a standoff with its peer has ended.
	standoffInterval = 5 * time.Second
	// mirrorMaxRetry keeps the lag short after a long outage of the link.
	mirrorMaxRetry = 30 * time.Second
	// lagMargin is the time for a transfer before a mirror counts as lagging.
	lagMargin = 5 * time.Minute
)

// watchMirrors registers the jobs and the conditions of mirrors.
func (l *Leader) watchMirrors() {
	l.jobs.Add(jobs.Kind{Name: mirrorpb.JobKind, Due: dueMirrors, MaxRetry: mirrorMaxRetry, Canceled: func(v *fsm.View, key string) bool {
		id, _ := hex.DecodeString(key) // a malformed key matches no mirror
		m := v.Mirror(id)
		return m == nil || m.Incoming == nil && !v.MirrorPeer(m.Peer).GetPaired()
	}})
	l.Watch(mirrorConditions)
}

// dueMirrors lists the mirrors that have work, the one with the oldest base first.
func dueMirrors(v *fsm.View, now time.Time) (due []jobs.Job) {
	if fsm.ReviewOf(v).Pending() { // the peer may have newer data
		return nil
	}
	all := v.Mirrors()
	slices.SortStableFunc(all, func(a, b *mirrorpb.Mirror) int { return cmp.Compare(a.Base.GetTaken(), b.Base.GetTaken()) })
	for _, m := range all {
		if mirrorIsDue(v, m, now) {
			due = append(due, jobs.Job{Key: hex.EncodeToString(m.Id), Title: "mirror " + m.Name + " to " + m.Peer, Spec: m.Id, Pool: m.Peer})
		}
	}
	return due
}

func mirrorIsDue(v *fsm.View, m *mirrorpb.Mirror, now time.Time) bool {
	switch {
	case m.Role == mirrorpb.Role_SECONDARY || m.Consent:
		return false
	case m.Incoming != nil:
		return true
	case !v.MirrorPeer(m.Peer).GetPaired():
		return false
	case m.Standoff != mirrorpb.Standoff_NONE:
		return now.Sub(time.Unix(m.Checked, 0)).Abs() >= standoffInterval
	}
	return len(m.Unsent) > 0 || m.Error != "" || m.NeedsPoint(now.Unix())
}

// lagLimit is the lag, in seconds, above which a mirror is reported.
func lagLimit(m *mirrorpb.Mirror) int64 {
	return 2*m.Settings.GetInterval() + int64(lagMargin/time.Second)
}

func lags(m *mirrorpb.Mirror, now int64) bool { return m.Base != nil && m.Lag(now) > lagLimit(m) }

func mirrorState(v *fsm.View, m *mirrorpb.Mirror, now int64) string {
	primary := m.Role == mirrorpb.Role_PRIMARY
	switch {
	case primary && m.Incoming != nil:
		return mirrorpb.StatePromoting
	case m.Standoff == mirrorpb.Standoff_DIVERGED, m.Standoff == mirrorpb.Standoff_PEER_DIVERGED:
		return mirrorpb.StateSplitBrain
	case primary && m.Standoff == mirrorpb.Standoff_PEER_LEADS:
		return mirrorpb.StateTwoPrimaries
	case m.Error != "" || !v.MirrorPeer(m.Peer).GetPaired():
		return mirrorpb.StateFailed
	case m.Role == mirrorpb.Role_DEMOTED:
		return mirrorpb.StateDemoted
	case m.Base == nil:
		return mirrorpb.StateInitializing
	case lags(m, now):
		return mirrorpb.StateLagging
	case m.Incoming != nil || len(m.Unsent) > 0:
		return mirrorpb.StateSyncing
	}
	return mirrorpb.StateOK
}

func mirrorConditions(v *fsm.View, add func(health.Condition)) {
	now := unixNow()
	for _, m := range v.Mirrors() {
		report := func(code catalog.Code, what, advice string) {
			add(health.Condition{Code: code, Kind: health.Mirror, Object: m.Name, What: what, Advice: advice})
		}
		switch state := mirrorState(v, m, now); {
		case state == mirrorpb.StateTwoPrimaries:
			report(catalog.MirrorTwoPrimaries, "{is|are} primary both here and at "+m.Peer+", so nothing is replicated", "")
		case state == mirrorpb.StateSplitBrain:
			demoted := "this site"
			if m.Standoff == mirrorpb.Standoff_PEER_DIVERGED {
				demoted = m.Peer
			}
			report(catalog.MirrorSplitBrain, "{has|have} unreplicated writes from before a failover at "+demoted+", so nothing is replicated",
				`run "pstorage mirror resync NAME" at `+demoted+", which keeps those writes in a snapshot")
		case !v.MirrorPeer(m.Peer).GetPaired():
			report(catalog.MirrorFailed, "{has|have} no peer, because "+m.Peer+" was unpaired", `pair the clusters again, or run "pstorage mirror remove NAME"`)
		case m.Error == mirrorpb.PeerError(m.Peer, mirrorpb.RemovedError):
			report(catalog.MirrorFailed, "{was|were} removed at "+m.Peer, `run "pstorage mirror remove NAME" here too, which makes the volumes writable`)
		case m.Error != "":
			direction := " to "
			if m.Role == mirrorpb.Role_SECONDARY {
				direction = " from "
			}
			report(catalog.MirrorFailed, "{is|are} failing to replicate"+direction+m.Peer+": "+m.Error,
				"check the link and both sites. Replication resumes automatically")
		}
		if what, advice := mirrorGap(v, m); what != "" {
			report(catalog.MirrorIncomplete, what, advice)
		}
		if m.Base == nil && m.Lag(now) > fsm.MinMirrorInterval {
			report(catalog.MirrorInitializing, "{has|have} not completed the first transfer, so no failover is possible", "")
		}
		if m.PlainPeer && m.Role == mirrorpb.Role_PRIMARY && config.Parse(v.Config()).RequireEncryption {
			report(catalog.MirrorNotEncrypted, "{is|are} replicated to "+m.Peer+", which does not require encryption at rest",
				`encrypt the disks at `+m.Peer+`, and run "pstorage require-encryption on" there`)
		}
		if lags(m, now) {
			report(catalog.MirrorLagging, "{is|are} more than two intervals behind (mirror status shows the lag)", "")
		}
	}
}

// mirrorGap describes what a mirror leaves out although its user may expect it, if anything.
func mirrorGap(v *fsm.View, m *mirrorpb.Mirror) (what, advice string) {
	if len(m.Warnings) > 0 && m.Role == mirrorpb.Role_SECONDARY {
		return "{has|have} settings that could not be applied here: " + m.Warnings[0], "run mirror status NAME for the list. The data is replicated"
	}
	if paths := v.UnmirroredSuccessors(m); len(paths) > 0 {
		return "{does|do} not include " + paths[0] + ", which has taken the name of a mirrored volume or directory",
			`create a mirror for it, or accept that with "pstorage mirror set NAME --accept-unmirrored"`
	}
	if m.Role != mirrorpb.Role_PRIMARY {
		return "", ""
	}
	for _, followed := range m.Followed {
		if directory, is := strings.CutSuffix(followed, "/"); is {
			if f, err := v.Lookup(directory); err != nil || !f.Node.Directory {
				return "{has|have} lost the directory " + directory, "create or restore it, or remove the mirror"
			}
		}
	}
	if len(v.MirrorRoots(m)) == 0 {
		return "{has|have} no volumes left", "restore a deleted volume, or remove the mirror"
	}
	if m.OlderPeer {
		return "{has|have} host groups, WWIDs or write-cache settings that " + m.Peer + " is too old to apply after a failover",
			"upgrade " + m.Peer + ". The data is replicated"
	}
	return "", ""
}

var (
	mirrorLabels       = []string{"mirror", "peer"}
	mirrorLagDesc      = mirrorDesc("lag_seconds", "Age of the newest snapshot that both sites have.")
	mirrorIntervalDesc = mirrorDesc("interval_seconds", "Replication interval.")
	mirrorStateDesc    = mirrorDesc("state", "1 for the current role and state of a mirror.", "role", "state")
	mirrorSentDesc     = mirrorDesc("sent_bytes_total", "Compressed data sent to the peer.")
	mirrorReceivedDesc = mirrorDesc("received_bytes_total", "Compressed data received from the peer.")
	mirrorDescs        = []*prometheus.Desc{mirrorLagDesc, mirrorIntervalDesc, mirrorStateDesc, mirrorSentDesc, mirrorReceivedDesc}
)

func mirrorDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("pstorage_mds_mirror_"+name, help, slices.Concat(mirrorLabels, labels), nil)
}

func collectMirrors(v *fsm.View, ch chan<- prometheus.Metric) {
	now := unixNow()
	for _, m := range v.Mirrors() {
		send := func(d *prometheus.Desc, kind prometheus.ValueType, value float64, labels ...string) {
			ch <- prometheus.MustNewConstMetric(d, kind, value, append([]string{m.Name, m.Peer}, labels...)...)
		}
		send(mirrorLagDesc, prometheus.GaugeValue, float64(m.Lag(now)))
		send(mirrorIntervalDesc, prometheus.GaugeValue, float64(m.Settings.GetInterval()))
		send(mirrorStateDesc, prometheus.GaugeValue, 1, strings.ToLower(m.Role.String()), mirrorState(v, m, now))
		send(mirrorSentDesc, prometheus.CounterValue, float64(m.Sent.GetTotal()))
		send(mirrorReceivedDesc, prometheus.CounterValue, float64(m.Received.GetTotal()))
	}
}
