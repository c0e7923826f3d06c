package jobs

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/internal/retry"
	"pstorage/meta/metapb"
)

const (
	// An idle worker polls after minPause plus pausePerWorker for each worker, so that the leader's
	// load stays low in a large cluster. maxPause is well below WorkerTimeout.
	minPause       = time.Second
	pausePerWorker = 10 * time.Millisecond
	maxPause       = 15 * time.Second

	maxWorkers = 20000
	maxReports = 256
	maxKinds   = 16
	maxName    = 255
	maxText    = 1000
)

// workerState is a worker that has polled recently.
type workerState struct {
	host       string
	permitted  bool
	lastResort bool
	slots      map[string]uint32
	sequence   uint64
	lastSeen   time.Time
}

func (w *workerState) runs(kind string) bool { return w.permitted && w.slots[kind] > 0 }

// Poll handles a worker's heartbeat. A worker that is not permitted to do the work gets no jobs,
// and its reports are ignored. It is remembered only so that a condition can name it. The caller
// must keep the IDs of different machines' workers distinct.
func (d *Dispatcher) Poll(in *metapb.PollRequest, permitted bool) (*metapb.PollReply, error) {
	if err := checkPoll(in); err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	w := d.workers[in.Worker]
	switch {
	case w == nil && len(d.workers) >= maxWorkers && (!permitted || len(d.workers) >= 2*maxWorkers):
		return nil, status.Errorf(codes.ResourceExhausted, "the maximum of %d workers has been reached", maxWorkers)
	case w == nil:
		w = &workerState{}
		d.workers[in.Worker] = w
	case in.Sequence <= w.sequence:
		return nil, status.Error(codes.Aborted, "the worker has sent a newer request")
	}
	*w = workerState{host: in.Host, permitted: permitted, lastResort: in.LastResort, slots: in.Slots, sequence: in.Sequence, lastSeen: time.Now()}
	out := &metapb.PollReply{PauseMs: uint32(min(maxPause, minPause+time.Duration(len(d.workers))*pausePerWorker).Milliseconds())}
	if in.Leaving {
		w.slots = nil
	}
	if permitted {
		out.Stop = d.reconcile(w, in.Jobs)
		for _, p := range d.kinds {
			out.Start = append(out.Start, d.assign(w, p, out.Stop)...)
		}
	}
	return out, nil
}

func checkPoll(in *metapb.PollRequest) error {
	names := slices.AppendSeq([]string{in.Worker, in.Host}, maps.Keys(in.Slots))
	for _, r := range in.Jobs {
		names = append(names, r.Kind, r.Key)
	}
	if len(in.Jobs) > maxReports || len(in.Slots) > maxKinds || slices.ContainsFunc(names, func(s string) bool { return s == "" || len(s) > maxName }) {
		return status.Error(codes.InvalidArgument, "the worker's request is incomplete or too large")
	}
	return nil
}

func shorten(text string) string { return strings.ToValidUTF8(text[:min(len(text), maxText)], "") }

// reconcile applies a worker's reports, and returns the jobs that it must stop.
func (d *Dispatcher) reconcile(w *workerState, reports []*metapb.JobReport) (stop []*metapb.JobOrder) {
	reported := map[jobID]bool{}
	for _, r := range reports {
		id := jobID{r.Kind, r.Key}
		reported[id] = true
		a := d.jobs[id]
		if a == nil || !a.Running && !r.Finished { // assigned by an earlier leader, or the worker was silent
			a = d.start(id, r.Title, w)
			a.started = a.started.Add(-time.Duration(r.ElapsedMs) * time.Millisecond)
		}
		switch {
		case r.Finished && a.worker == w && r.Declined:
			d.learn(r.Kind, a, false)
			a.decline()
		case r.Finished && a.worker == w:
			if r.Error == "" {
				d.learn(r.Kind, a, true)
			}
			a.finish(r.Error)
		case r.Finished: // a repeated report, or another worker has the job
		case a.worker != w || a.canceled:
			stop = append(stop, &metapb.JobOrder{Kind: r.Kind, Key: r.Key})
		default:
			a.note(r)
		}
	}
	for id, a := range d.jobs {
		if a.worker == w && !reported[id] { // the order was lost, or the worker has stopped the job
			a.release()
		}
	}
	return stop
}

// assign fills the free slots that a worker's host has for one kind.
func (d *Dispatcher) assign(w *workerState, p *plan, stopping []*metapb.JobOrder) (orders []*metapb.JobOrder) {
	superseded := func(o *metapb.JobOrder) bool { return o.Kind == p.Name && d.jobs[jobID{o.Kind, o.Key}].worker != w }
	if len(p.due) == 0 || time.Now().Before(p.notBefore) || slices.ContainsFunc(stopping, superseded) {
		return nil
	}
	free, busy, quiet := int(w.slots[p.Name]), map[string]bool{}, map[string]int{}
	for id, a := range d.jobs {
		if id.kind != p.Name || !a.Running {
			continue
		}
		busy[p.entries[id.key].queue], a.pool = true, cmp.Or(p.entries[id.key].pool, a.pool)
		if a.Host == w.host && time.Since(a.advanced) >= quietTimeout {
			quiet[a.pool]++
		} else if a.Host == w.host {
			free--
		}
	}
	for len(orders) < free {
		j := p.next(func(j *Job) bool {
			return len(orders)+quiet[j.Pool] < free && (j.Queue == "" || !busy[j.Queue]) && d.mayStart(w, p, j)
		})
		if j == nil {
			break
		}
		busy[j.Queue] = true
		a := d.start(jobID{p.Name, j.Key}, j.Title, w)
		orders = append(orders, &metapb.JobOrder{Kind: p.Name, Key: j.Key, Title: j.Title, Spec: j.Spec, MayDecline: d.mayDecline(w, p, a)})
	}
	return orders
}

// next returns the most urgent job that may start in the pool whose turn it is, or nil. Otherwise
// the jobs of a failing pool, which stay the most urgent, would take all slots.
func (p *plan) next(mayStart func(*Job) bool) (next *Job) {
	for i := range p.due {
		if j := &p.due[i]; (next == nil || p.turns[j.Pool] < p.turns[next.Pool]) && mayStart(j) {
			next = j
		}
	}
	if next != nil {
		p.turn++
		p.turns[next.Pool] = p.turn
	}
	return next
}

func (d *Dispatcher) start(id jobID, title string, w *workerState) *attempts {
	a := d.jobs[id]
	if a == nil {
		a = &attempts{}
		d.jobs[id] = a
	}
	a.title, a.worker, a.started, a.outdated = shorten(title), w, time.Now(), false
	a.Running, a.Host, a.Done, a.Total, a.advanced = true, w.host, 0, 0, a.started
	for _, p := range d.kinds {
		if p.Name == id.kind {
			a.maxRetry, a.pool = p.MaxRetry, p.entries[id.key].pool
		}
	}
	return a
}

// note applies the report of a running attempt.
func (a *attempts) note(r *metapb.JobReport) {
	if r.Done != a.Done {
		a.advanced = time.Now()
	}
	if a.timedOut != nil && r.Done > a.timedOut.Done {
		a.timedOut = nil
	}
	a.Done, a.Total, a.stall = r.Done, r.Total, shorten(r.Error)
}

// release ends an attempt without a result.
func (a *attempts) release() {
	a.worker, a.Running, a.canceled, a.ended, a.stall = nil, false, false, time.Now(), ""
}

// finish ends an attempt, which has succeeded if failure is empty.
func (a *attempts) finish(failure string) {
	if a.stall != "" {
		a.timedOut = &Status{Host: a.Host, Done: a.Done, Error: shorten(failure)}
	}
	a.release()
	if failure == "" {
		*a = attempts{ended: a.ended}
		return
	}
	if a.retryAt = a.ended; !a.outdated {
		a.retryAt = a.ended.Add(retry.Delay(int(a.Failures), firstRetry, cmp.Or(a.maxRetry, maxRetry)))
	}
	a.Failures, a.Error, a.declined = a.Failures+1, shorten(failure), nil
	if !slices.Contains(a.failedOn, a.Host) {
		a.failedOn = append(a.failedOn, a.Host)
	}
}

// dropSilentWorkers counts their jobs as failed, because a job may be what has killed its worker.
func (d *Dispatcher) dropSilentWorkers() {
	silent := func(_ string, w *workerState) bool { return time.Since(w.lastSeen) >= WorkerTimeout }
	for _, a := range d.jobs {
		if a.Running && silent("", a.worker) {
			a.finish("host " + a.Host + " stopped responding")
		}
	}
	maps.DeleteFunc(d.workers, silent)
}
