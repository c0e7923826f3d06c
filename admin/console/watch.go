package console

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/admin"
	"pstorage/admin/console/view"
	"pstorage/admin/views"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
	"pstorage/meta/targetpb"
)

const (
	// The picture is renewed every activeInterval while pages are asked for, and every idleInterval
	// while somebody is only signed in. One that is older than staleAfter is worth waiting for.
	activeInterval = 2 * time.Second
	idleInterval   = 20 * time.Second
	staleAfter     = 2 * idleInterval
	// pauseShare: what takes long to fetch is fetched so much more rarely.
	pauseShare = 10
	// quietShare replaces it for the list of volumes while the cluster's totals stay the same.
	quietShare = 100
	// callTimeout is how long the leader may take to answer. It outlasts an election.
	callTimeout = 4 * time.Second
	// diagnoseTimeout is enough for a client to find out which metadata servers are unreachable.
	diagnoseTimeout = 3 * time.Second
	// pageTimeout is how long a page waits for the cluster.
	pageTimeout = 2 * time.Second

	pictureEvents  = 200
	historySamples = 96
)

// picture is what is known of the cluster. It never changes once it is published.
type picture struct {
	Taken   time.Time     // of Status
	Status  *views.Status // nil: the cluster has never answered
	Trouble string        // why it does not answer now; the rest is as it was before
	History *views.History
	HA      views.HA
	view.Serving
	FrontEndHosts []string
	HostStatuses  []views.HostStatus
	Accounts      []views.Account // for CHAP
	HostGroups    []views.HostGroup
	Volumes       []*view.Volume
	Unlisted      string // why Volumes is not up to date

	tried  time.Time
	failed bool // the last request for Status
	totals totals
}

// Stale reports whether Status may no longer be true. A leader that answers other calls can still
// fail to report the status in time, and a page does not wait long for the first refresh.
func (p *picture) Stale() bool {
	return p.Status != nil && (p.failed || time.Since(p.Taken) > staleAfter)
}

// watcher keeps the picture fresh.
type watcher struct {
	cluster *admin.Client
	config  Config
	now     atomic.Pointer[picture]
	looked  chan struct{} // gets one when a page is asked for
	news    atomic.Pointer[chan struct{}]

	load volumeLoad

	fetching sync.Mutex // held during a refresh
	listed   lastList
}

// lastList describes the last fetch of the list of volumes.
type lastList struct {
	ended  time.Time
	took   time.Duration
	totals totals
}

// totals are figures of the cluster's status that change when the list of volumes changes much.
type totals struct {
	files, size, degraded, clients uint64
	health                         string
}

// due reports whether the list should be fetched again.
func (l lastList) due(now totals) bool {
	share := time.Duration(pauseShare)
	if now == l.totals {
		share = quietShare
	}
	return time.Since(l.ended) >= min(share*l.took, max(staleAfter, pauseShare*l.took))
}

func newWatcher(cluster *admin.Client, config Config) *watcher {
	w := &watcher{cluster: cluster, config: config, looked: make(chan struct{}, 1)}
	w.now.Store(&picture{})
	w.news.Store(new(make(chan struct{})))
	return w
}

// look returns the picture. It waits for a new one only if nobody was signed in lately.
func (w *watcher) look(ctx context.Context) *picture {
	news := *w.news.Load()
	retry.Wake(w.looked)
	if time.Since(w.now.Load().tried) > staleAfter {
		select {
		case <-news:
		case <-ctx.Done():
		case <-time.After(pageTimeout):
		}
	}
	return w.now.Load()
}

func (w *watcher) run(ctx context.Context, wanted func() bool) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.looked:
		case <-time.After(idleInterval):
		}
		if !wanted() {
			continue
		}
		w.refresh(ctx, false)
		_ = retry.Sleep(ctx, activeInterval) // the next select sees the end of ctx
	}
}

// refresh publishes a new picture. changed says that the list of volumes must be fetched in any
// case.
func (w *watcher) refresh(ctx context.Context, changed bool) {
	w.fetching.Lock()
	defer w.fetching.Unlock()
	next := *w.now.Load()
	if next.failed = w.fetchStatus(ctx, &next) != nil; next.failed {
		next.Trouble = w.diagnose(ctx)
	} else {
		w.fetchServing(ctx, &next)
		if changed || w.listed.due(next.totals) {
			w.fetchVolumes(ctx, &next)
		}
	}
	next.tried = time.Now()
	w.now.Store(&next)
	close(*w.news.Swap(new(make(chan struct{}))))
}

func (w *watcher) fetchStatus(ctx context.Context, p *picture) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	s, err := w.cluster.Status(ctx, pictureEvents)
	if err != nil {
		return err
	}
	p.Taken, p.Status, p.Trouble = time.Now(), &s, ""
	w.load.record(p.Taken, s.InUse)
	p.totals = totals{s.Files, s.Size, s.Chunks.Degraded, s.Clients, s.Health}
	if history, err := w.cluster.History(ctx, admin.HistoryOptions{MaxSamples: historySamples}); err == nil {
		p.History = history
	}
	return nil
}

// diagnose returns why the metadata servers do not answer; empty if they do. It needs a new client,
// since each reports unreachable servers only once.
func (w *watcher) diagnose(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, diagnoseTimeout)
	defer cancel()
	config, unreachable := w.config.adminFor(""), make(chan string, 1)
	config.Hint, config.Notify = nil, func(n admin.Notice) { unreachable <- n.Text; cancel() }
	cluster := admin.New(config)
	defer cluster.Close()
	_, err := cluster.Volume(ctx, "/")
	switch {
	case len(unreachable) > 0:
		return <-unreachable
	case err != nil:
		return "no metadata server is the leader"
	}
	return ""
}

// fetchServing keeps the parts as they are that it gets no answer about: the leader may be of an
// earlier version, or have changed just now.
func (w *watcher) fetchServing(ctx context.Context, p *picture) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if exports, err := w.cluster.NBDExports(ctx); err == nil {
		p.Exports = exports
	}
	if accounts, err := w.cluster.CHAPAccounts(ctx, ""); err == nil {
		p.Accounts = accounts
	}
	if groups, err := w.cluster.HostGroups(ctx, ""); err == nil {
		p.HostGroups = groups
	}
	if ha, err := w.cluster.HAStatus(ctx, admin.HANodeRef{}); err == nil {
		p.HA = ha
	}
	if hosts, err := w.cluster.HostStatuses(ctx); err == nil {
		p.HostStatuses = hosts
	}
	conn, err := w.cluster.Conn() // no operation lists daemons, or all targets with their sessions
	if err != nil {
		return
	}
	if reply, err := conn.Targets.ListTargets(ctx, &targetpb.ListTargetsRequest{Sessions: true}); err == nil {
		p.Targets = views.NewTargets(reply.GetTargets(), (*targetpb.Target).GetHost)
	}
	reply, err := metapb.NewDaemonsClient(conn.Client).ListDaemons(ctx, &metapb.ListDaemonsRequest{})
	if err != nil {
		return
	}
	p.FrontEnds, p.FrontEndHosts = slices.Clone(w.config.FrontEnds), views.FrontEndHosts(reply.GetDaemons())
	for _, d := range reply.GetDaemons() {
		if len(d.GetFrontEnds()) > 0 && d.GetSilentUnix() == 0 {
			p.FrontEnds = append(p.FrontEnds, view.FrontEnd{Host: d.GetHost(), Aliases: d.GetHostAliases(), URLs: d.GetFrontEnds(), OnlyExports: d.GetOnlyExports()})
		}
	}
}

func (w *watcher) fetchVolumes(ctx context.Context, p *picture) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	began := time.Now()
	volumes, err := w.cluster.ListVolumes(ctx, "/", admin.ListOptions{Recursive: true, VolumesOnly: true, OneReply: true})
	w.listed = lastList{time.Now(), time.Since(began), p.totals}
	if err != nil {
		p.Unlisted = err.Error()
		return
	}
	p.Volumes, p.Unlisted = view.NewVolumes(volumes, p.Status), ""
}
