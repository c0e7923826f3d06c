package sim

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/services/jobs/worker"
	"pstorage/meta/snapshots/consolidate"
)

// copySite is a cluster with two workers that fill copies.
type copySite struct {
	*lineage
	api     *admin.Client
	workers map[string]*admin.Client
	running sync.WaitGroup
	ctx     context.Context

	job  views.Job // the first attempt
	file uint64    // its copy
}

func withCopyWorkers(script func(*copySite)) func(*stage) {
	return withLineage(false, func(l *lineage) {
		ctx, cancel := context.WithCancel(context.Background())
		s := &copySite{lineage: l, ctx: ctx, workers: map[string]*admin.Client{}, api: l.clientOn(l.newClientHost(60).name)}
		defer s.api.Close()
		for _, number := range []int{61, 62} {
			host := l.newClientHost(number).name
			c := l.clientOn(host)
			defer c.Close()
			s.workers[host] = c
			s.running.Go(func() { c.RunJobs(ctx, host, map[string]worker.Handler{consolidate.JobKind: c.MergeHandler()}) })
		}
		defer s.running.Wait()
		defer cancel()
		script(s)
	})
}

// runningJob returns the zero value if no copy is being filled.
func (s *copySite) runningJob() views.Job {
	list, err := s.api.Jobs(s.ctx)
	s.expect(err)
	if at := slices.IndexFunc(list.Jobs, func(j views.Job) bool { return j.State == views.TaskRunning }); at >= 0 {
		return list.Jobs[at]
	}
	return views.Job{}
}

// awaitData waits until a worker has written a part of a copy.
func (s *copySite) awaitData() {
	s.awaitCopy("a copy has data", func(f *fsm.File) bool { s.file = f.ID; return f.Counts.Chunks > 0 })
	time.Sleep(time.Second)
	if s.job = s.runningJob(); s.workers[s.job.Host] == nil || !strings.HasSuffix(s.job.Title, " of "+s.members[len(s.members)-1].path[1:]) {
		s.wrong("no worker fills the copy: %+v", s.job)
	}
}

// expectFinish waits until a copy has replaced its original, and checks where it was last filled.
func (s *copySite) expectFinish(onWorker bool) {
	last := s.job.Host
	for end := time.Now().Add(2 * healthTimeout); ; time.Sleep(500 * time.Millisecond) {
		if _, finished := s.copies(); finished > 0 {
			break
		} else if time.Now().After(end) {
			s.expect(context.DeadlineExceeded)
		}
		if j := s.runningJob(); j.Host != "" {
			last = j.Host
		}
	}
	if (s.workers[last] != nil) != onWorker {
		s.wrong("the copy was filled on %q", last)
	}
}

// expectRefusals sends the requests of a worker that has the first offer.
func (s *copySite) expectRefusals(open, report codes.Code) {
	conn, err := s.api.Conn()
	s.expect(err)
	id, jobs := uuid.New(), metapb.NewJobsClient(conn.Client)
	in := &metapb.OpenRequest{KeepsPromise: true, Client: &metapb.Client{Id: id[:], Incarnation: 1, Host: "stale"}, File: s.file, ReadsParent: true}
	if isUnfinished := open != codes.NotFound; isUnfinished {
		if _, err := conn.Meta.Open(s.ctx, in); status.Code(err) != codes.NotFound {
			s.wrong("Open without an offer: %v", err)
		}
	}
	brief, cancel := context.WithTimeout(s.ctx, 300*time.Millisecond) // the client repeats the request while the file is in use
	defer cancel()
	if _, err := jobs.OpenCopy(brief, &metapb.OpenCopyRequest{Offer: s.job.Key, Open: in}); status.Code(err) != open {
		s.wrong("OpenCopy: %v, want %v", err, open)
	}
	for _, epoch := range []uint64{0, 99} {
		if _, err := jobs.ReportCopy(s.ctx, &metapb.ReportCopyRequest{Offer: s.job.Key, Epoch: epoch}); status.Code(err) != report {
			s.wrong("ReportCopy of epoch %d: %v, want %v", epoch, err, report)
		}
	}
}

// resumeStale lets the first worker continue, with all that it had sent.
func (s *copySite) resumeStale() {
	s.heal()
	time.Sleep(10 * time.Second)
	s.expectRefusals(codes.NotFound, codes.NotFound)
}

// workerFaults each begin when a worker has written a part of the copy.
var workerFaults = map[string]func(*copySite){
	"another client interferes": func(s *copySite) {
		s.expectRefusals(codes.Unavailable, codes.FailedPrecondition)
		if _, err := s.api.CancelTask(s.ctx, s.job.Task().ID); admin.CodeOf(err) != admin.Refused {
			s.wrong("the job is not a task that refuses to be canceled: %v", err)
		}
		s.expectFinish(true)
	},
	"the job runs twice": func(s *copySite) {
		for _, c := range s.workers {
			s.running.Go(func() { _ = c.MergeHandler().Run(s.ctx, []byte(s.job.Key), func(int64, int64) {}) })
		}
		s.expectFinish(true)
	},
	"the worker dies": func(s *copySite) {
		s.net.kill(s.job.Host, true)
		s.expectFinish(true)
	},
	"the worker is cut off from the leader": func(s *copySite) {
		s.part(s.job.Host, s.metaNames(), true)
		s.expectFinish(true)
		s.resumeStale()
	},
	"the worker resumes after the copy is complete": func(s *copySite) {
		s.net.freeze(s.job.Host, true)
		s.expectFinish(true)
		s.resumeStale()
	},
	"the leader dies": func(s *copySite) {
		s.killLeader()
		s.expectRefusals(codes.NotFound, codes.NotFound)
		s.expectFinish(true)
	},
	"the worker and the chunk servers lose power": func(s *copySite) {
		s.net.kill(s.job.Host, true)
		s.cutPower(s.servers...)
		s.expectFinish(true)
	},
}

// duringMerge calls meanwhile when a worker has written a part of a merge.
func duringMerge(meanwhile func(*copySite)) func(*stage) {
	return withCopyWorkers(func(s *copySite) {
		m, snapshots := s.spareLevels()
		s.copyAt(4 << 10)
		for _, a := range snapshots {
			s.deleteSnapshot(a)
		}
		s.awaitData()
		meanwhile(s)
		s.settle()
		s.check(m)
		s.cutPower(s.servers...)
	})
}

func TestAMergeOnAWorkerSurvivesFaults(t *testing.T) {
	for name, fault := range workerFaults {
		t.Run(name, func(t *testing.T) { playWithoutFindings(t, 1, duringMerge(fault)) })
	}
}

func TestAWorkerResumesAfterItsCopyIsAbandoned(t *testing.T) {
	playWithoutFindings(t, 1, duringMerge(func(s *copySite) {
		s.net.freeze(s.job.Host, true)
		for _, c := range s.servers {
			c.disk.Limit(1)
		}
		s.until("the copy is abandoned", func() (gone bool) {
			s.view(func(v *fsm.View) { gone = v.Node(s.file) == nil })
			return gone
		})
		s.resumeStale()
		s.expectFinish(true)
	}))
}

// The worker still has a valid lease when its copy is deleted. Its writes must leave no replica.
func TestAVolumeIsDeletedWhileAWorkerCompactsIt(t *testing.T) {
	playWithoutFindings(t, 1, withCopyWorkers(func(s *copySite) {
		m, blocks := s.rolledBack(1)
		s.copyAt(4 << 10)
		s.putBlocks(m, blocks[len(blocks)/2:], false)
		s.awaitData()
		s.part(s.job.Host, s.metaNames(), true)
		s.remove(m, false)
		time.Sleep(10 * time.Second)
		s.resumeStale()
		if j := s.runningJob(); j.Host != "" {
			s.wrong("the job still runs: %+v", j)
		}
	}))
}

// duringCompaction calls meanwhile when a worker has written a part of a compaction.
func duringCompaction(meanwhile func(*copySite)) func(*stage) {
	return withCopyWorkers(func(s *copySite) {
		halfDead(func(*lineage, *member) { s.awaitData(); meanwhile(s) })(s.lineage)
		s.cutPower(s.servers...)
	})
}

func TestACompactionOnAWorkerSurvivesFaults(t *testing.T) {
	for name, fault := range workerFaults {
		t.Run(name, func(t *testing.T) { playWithoutFindings(t, 1, duringCompaction(fault)) })
	}
}

func TestTheLeaderCompactsIfNoWorkerReachesTheChunkServers(t *testing.T) {
	playWithoutFindings(t, 1, duringCompaction(func(s *copySite) {
		for host := range s.workers {
			for _, c := range s.servers {
				s.part(host, []string{c.name}, true)
			}
		}
		s.expectFinish(false)
		s.resumeStale()
	}))
}

func TestAWorkerCompactsAboveASnapshotThatStays(t *testing.T) {
	playWithoutFindings(t, 1, withCopyWorkers(func(s *copySite) { compactAboveKept(s.lineage) }))
}

func TestWorkersMergeRandomLineagesThroughFaults(t *testing.T) {
	for _, seed := range seeds(t, 1) {
		playLineage(t, seed, withCopyWorkers(func(s *copySite) {
			s.copyAt(16 << 10)
			for i := range 200 {
				s.done[s.step(mixes[i*len(mixes)/200])]++
				time.Sleep(time.Duration(s.random.Int64N(int64(time.Second))))
				host := s.runningJob().Host
				if s.workers[host] == nil {
					continue
				}
				s.done["steps during jobs"]++
				switch s.random.IntN(8) {
				case 0:
					s.killLeader()
				case 1:
					s.cutPower(anyOf(s.lineage, s.servers))
				case 2:
					s.net.freeze(host, true)
					time.Sleep(time.Duration(s.random.Int64N(int64(time.Minute))))
					s.net.freeze(host, false)
				}
			}
			if s.done["steps during jobs"] == 0 {
				s.wrong("no worker has filled a copy")
			}
		}))
	}
}
