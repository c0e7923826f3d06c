package status

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/activity"
)

// reportLifetime is how long a client's report counts: as long as the leases that it has renewed.
const reportLifetime = 6 * time.Second

// Clients has what clients report when they renew their leases. The zero value is empty.
type Clients struct {
	reports clientReports
	waiting waiting
}

// Renewed records a renewal, without the files whose lease the client has lost.
func (c *Clients) Renewed(in *metapb.RenewRequest, lost []uint64) {
	c.waiting.note(in.Held, lost)
	c.reports.note(in, lost)
}

// Closed records that no request to a file waits any more.
func (c *Clients) Closed(file uint64) { c.waiting.note([]*metapb.Held{{File: file}}, nil) }

// Waiting returns the number of requests to a file that wait for space.
func (c *Clients) Waiting(file uint64) uint64 { return c.waiting.of(file) }

// Stalls returns, by file, the requests that wait for anything other than space.
func (c *Clients) Stalls() map[uint64]Stall { return c.waiting.stalls() }

// IO returns what the holder of a file has done with it lately, or nil if it has not reported that.
func (c *Clients) IO(file uint64, h *fsmpb.Holder) *metapb.IO { return c.reports.of(file, h) }

func (c *Clients) users() *users { return &users{c.reports.now(), map[string]*metapb.ActiveClient{}} }

// clientReports has the last report of each client: what it did lately, altogether and with each of
// the files that it holds. For 10,000 clients with ten files in use each, the reports take
// about 20 MB.
type clientReports struct {
	mu       sync.Mutex
	byClient map[string]clientReport
	sweep    time.Time
}

type clientReport struct {
	said  time.Time
	host  string
	io    *metapb.IO // nil: the client measures nothing
	files map[uint64]*metapb.IO
}

// note keeps the report that came with a renewal, without the files whose lease the client has
// lost.
func (r *clientReports) note(in *metapb.RenewRequest, lost []uint64) {
	n := clientReport{said: time.Now(), host: in.Client.Host, io: in.Io}
	for _, h := range in.Held {
		if h.Io != nil && !slices.Contains(lost, h.File) {
			if n.files == nil {
				n.files = map[uint64]*metapb.IO{}
			}
			n.files[h.File] = h.Io
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byClient == nil {
		r.byClient = map[string]clientReport{}
	}
	r.byClient[string(in.Client.Id)] = n
	if n.said.After(r.sweep) {
		maps.DeleteFunc(r.byClient, func(_ string, n clientReport) bool { return !n.counts() })
		r.sweep = n.said.Add(reportLifetime)
	}
}

func (r clientReport) counts() bool { return time.Since(r.said) <= reportLifetime }

// now returns the reports that count.
func (r *clientReports) now() map[string]clientReport {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := maps.Clone(r.byClient)
	maps.DeleteFunc(all, func(_ string, n clientReport) bool { return !n.counts() })
	return all
}

// of returns what the holder of a file did with it lately; nil: it has not said so.
func (r *clientReports) of(file uint64, h *fsmpb.Holder) *metapb.IO {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := r.byClient[string(h.GetId())]
	if n.io == nil || !n.counts() {
		return nil
	}
	return cmp.Or(n.files[file], &metapb.IO{})
}

// users lists the clients that use volumes now: those with leases, and those that read without one.
type users struct {
	reports  map[string]clientReport
	byClient map[string]*metapb.ActiveClient
}

// holds adds a file that a client holds.
func (u *users) holds(held holding) {
	h := held.holder
	n := u.reports[string(h.Id)]
	c := u.byClient[string(h.Id)]
	if c == nil {
		c = &metapb.ActiveClient{Id: activity.ClientName(h.Id), Host: h.Host, Io: n.io}
		u.byClient[string(h.Id)] = c
	}
	io := n.files[held.file]
	if io == nil && n.io != nil {
		io = &metapb.IO{}
	}
	c.Leases++
	c.Volumes = append(c.Volumes, &metapb.ActiveVolume{Path: held.path, Io: io})
}

// list returns the clients by name of their host.
func (u *users) list() (out []*metapb.ActiveClient) {
	for id, n := range u.reports {
		if u.byClient[id] == nil && !activity.Idle(n.io) {
			u.byClient[id] = &metapb.ActiveClient{Id: activity.ClientName([]byte(id)), Host: n.host, Io: n.io}
		}
	}
	out = slices.Collect(maps.Values(u.byClient))
	slices.SortFunc(out, func(a, b *metapb.ActiveClient) int {
		return cmp.Or(strings.Compare(a.Host, b.Host), strings.Compare(a.Id, b.Id))
	})
	return out
}

// total returns what all clients did together.
func (u *users) total() *metapb.IO {
	all := make([]*metapb.IO, 0, len(u.reports))
	for _, n := range u.reports {
		all = append(all, n.io)
	}
	return activity.Sum(all...)
}
