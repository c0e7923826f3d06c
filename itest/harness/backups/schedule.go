package backups

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/internal/retry"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/s3"
)

const (
	// scheduledSize fills several packs, so that a backup can be interrupted between them.
	scheduledSize = 64 * mib
	// awaitTimeout exceeds the time after which the job of a dead host is retried.
	awaitTimeout = 2 * time.Minute
	// idleTime covers several rounds of the leader's planning.
	idleTime = 6 * time.Second
)

// scheduleLab is a lab whose repository is registered, and whose volume has the schedule s. That
// keeps one backup a month, and those of all runs on request.
type scheduleLab struct {
	*lab
	kept []string // the IDs of the backups that retention must leave, oldest first
}

// Schedules takes a schedule through a series of faults, and then serves its backup. The cluster
// must have three metadata servers. It calls report after each scenario.
func (s *Site) Schedules(ctx context.Context, seed uint64, report func(string)) error {
	proxy := s3.NewProxy(s.Server.Forward())
	endpoint, stop := proxy.Listen()
	defer stop()
	l := &scheduleLab{lab: &lab{repository: s.repository("scheduled"), ctx: ctx, proxy: proxy, volume: "db",
		random: rand.New(rand.NewPCG(seed, 0)), data: make([]byte, scheduledSize)}}
	l.endpoint = endpoint
	for _, scenario := range []struct {
		name string
		run  func() error
	}{
		{"first run", l.setUp}, {"leader killed", l.killLeader}, {"worker killed", l.killWorker}, {"credentials expired", l.expire},
		{"append-only credentials", l.appendOnly}, {"idle", l.idle}, {"served over TLS", l.serveTLS}, {"no secret in logs", l.checkLogs},
	} {
		began := time.Now()
		if err := scenario.run(); err != nil {
			return fmt.Errorf("%s: %w", scenario.name, err)
		}
		report(fmt.Sprintf("%s: passed in %v", scenario.name, time.Since(began).Round(100*time.Millisecond)))
	}
	return nil
}

// admin runs a command that needs no repository flags.
func (l *scheduleLab) admin(line string) ([]byte, error) {
	return output(l.program(l.ctx, strings.Fields(line)...))
}

// running returns a step that runs such a command.
func (l *scheduleLab) running(line string) func() error {
	return func() error { _, err := l.admin(line); return err }
}

func query[T any](l *scheduleLab, line string) (result T, _ error) {
	out, err := l.admin(line + " --json")
	if err == nil {
		err = json.Unmarshal(out, &result)
	}
	return result, err
}

// await repeats check until it succeeds.
func (l *scheduleLab) await(check func() error) error {
	return eventually.Within(l.ctx, awaitTimeout, 500*time.Millisecond, func(context.Context) error { return check() })
}

// awaitConditions waits until stat has exactly these conditions about backups.
func (l *scheduleLab) awaitConditions(want ...string) error {
	return l.await(func() error {
		status, err := l.site.Cluster.State(l.ctx)
		var got []string
		for _, c := range status.Conditions {
			if strings.HasPrefix(c.Condition, "backup-") {
				got = append(got, c.Condition)
			}
		}
		if slices.Sort(got); err == nil && !slices.Equal(got, want) {
			err = fmt.Errorf("the conditions are %+v, want %q", status.Conditions, want)
		}
		return err
	})
}

// awaitJobs waits until the list of jobs is as expected.
func (l *scheduleLab) awaitJobs(expected func([]views.Job) bool) error {
	return l.await(func() error {
		list, err := query[views.Jobs](l, "backup jobs")
		if err == nil && !expected(list.Jobs) {
			err = fmt.Errorf("unexpected jobs: %+v", list.Jobs)
		}
		return err
	})
}

func noJobs(jobs []views.Job) bool { return len(jobs) == 0 }

// settle waits until the newest backup is verified, and compares it with the volume. Retention must
// have left the earlier ones.
func (l *scheduleLab) settle() error {
	var list []views.Backup
	err := l.await(func() (err error) {
		if err := l.awaitJobs(noJobs); err != nil {
			return err
		}
		if list, err = query[[]views.Backup](l, "backup list"); err != nil || len(list) == 0 {
			return errors.Join(err, errors.New("the repository has no backups"))
		}
		l.saved = []saved{{list[len(list)-1], sha256.Sum256(l.data)}}
		schedules, err := query[[]views.BackupSchedule](l, "backup schedule list")
		if err != nil || schedules[0].Verified.Before(l.latest().Created) {
			return errors.Join(err, errors.New("the backup has not been verified"))
		}
		ids := views.Map(list, func(b views.Backup) string { return b.ID })
		if len(ids) <= len(l.kept) || !slices.Equal(ids[:len(l.kept)], l.kept) {
			return fmt.Errorf("the repository has the backups %q, want %q and a new one", ids, l.kept)
		}
		l.kept = ids
		return l.awaitJobs(noJobs)
	})
	if err != nil {
		return err
	}
	return steps(l.verify, func() error { return l.awaitConditions() })
}

func (l *scheduleLab) setUp() error {
	return steps(func() error { return l.site.createVolume(l.ctx, l.volume, scheduledSize) }, l.changing(1),
		func() error { return l.do(l.ctx, "init") }, func() error { return l.do(l.ctx, "repo", "add", "offsite") },
		l.running("backup schedule set s db monthly=1"), l.running("backup schedule run s"), l.settle)
}

// interrupt changes all data and runs the schedule. It calls fault while the backup has stored its
// first pack, and the others are held back. The command that waits for the run must still succeed.
func (l *scheduleLab) interrupt(fault func() error) error {
	if err := l.changing(1)(); err != nil {
		return err
	}
	held, release := context.WithCancel(l.ctx)
	defer release()
	stored, packs := make(chan struct{}), 0
	l.proxy.Inject(func(r s3.Request) s3.Fault {
		if r.Method != http.MethodPut || !strings.Contains(r.Key, "/packs/") {
			return nil
		}
		packs++
		first := packs == 1
		return func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			if first {
				defer close(stored)
			} else {
				<-held.Done()
			}
			next.ServeHTTP(w, r)
		}
	})
	result := make(chan error, 1)
	go func() { result <- l.running("backup schedule run s")() }()
	select {
	case <-stored:
	case err := <-result:
		return errors.Join(errors.New("the run ended before it stored a pack"), err)
	}
	if err := fault(); err != nil {
		return err
	}
	release()
	return steps(func() error { return <-result }, l.settle)
}

// killLeader requires the running job to continue under the next leader.
func (l *scheduleLab) killLeader() error {
	c, previous := l.site.Cluster, l.latest()
	leader, err := c.LeadingMDS(l.ctx)
	if err != nil {
		return err
	}
	err = l.interrupt(func() error {
		c.MDS[leader].Kill()
		return l.awaitJobs(func(jobs []views.Job) bool { return len(jobs) == 1 && jobs[0].State == "running" })
	})
	if err != nil {
		return err
	}
	if made := l.latest().Sequence - previous.Sequence; made != 1 {
		return fmt.Errorf("the run has made %d backups", made)
	}
	return steps(func() error { return c.StartMDS(l.ctx, leader) }, func() error { return c.AwaitMDS(l.ctx, len(c.MDS)) })
}

// killWorker kills the host that runs the job and serves the volume. Another host must complete the
// backup, and reuse the stored pack.
func (l *scheduleLab) killWorker() error {
	c := l.site.Cluster
	err := l.interrupt(func() error {
		c.Targets.Kill()
		spare, err := c.AddFrontEnd(l.ctx, "spare")
		if err != nil {
			return err
		}
		return spare.Start(l.ctx)
	})
	if err != nil {
		return err
	}
	if uploaded := l.latest().Uploaded; uploaded >= scheduledSize {
		return fmt.Errorf("the retry has uploaded all %d bytes again", uploaded)
	}
	return c.StartTargets(l.ctx)
}

// expire requires both scheduled and manual failures to be reported, until a backup succeeds.
func (l *scheduleLab) expire() error {
	l.proxy.Inject(s3.Always(s3.Expired))
	for _, line := range []string{"backup schedule run s", "backup create db"} {
		_, err := l.admin(line)
		if f, failed := errors.AsType[*failure](err); !failed || !strings.Contains(f.message, "expired") {
			return fmt.Errorf("%s must report the expired credentials, but its result is: %v", line, err)
		}
	}
	if err := l.awaitConditions("backup-failed", "backup-manual-failed"); err != nil {
		return err
	}
	l.proxy.Inject(nil)
	return steps(l.changing(0.1), l.running("backup schedule run s"), l.settle)
}

// supersede makes a backup that counts as the month's, so that the first one expires.
func (l *scheduleLab) supersede() error {
	location := s3.Admin.Location(l.site.Server.Endpoint, l.url())
	r, err := admin.OpenRepository(l.ctx, admin.RepositoryOptions{Location: location, Password: []byte(password)})
	if err != nil {
		return err
	}
	client := admin.New(admin.Config{Root: l.site.Cluster.Dir, Cluster: cluster.Name})
	defer client.Close()
	l.kept = l.kept[1:]
	_, err = client.CreateBackups(l.ctx, r, []string{l.volume}, admin.CreateBackupOptions{Schedule: "s"})
	return err
}

// appendOnly rotates to credentials that cannot delete, and back.
func (l *scheduleLab) appendOnly() error {
	const rotate = "backup repo set offsite --s3-credentials"
	l.user = s3.AppendOnly
	err := steps(l.running(rotate), l.supersede, l.changing(0.1), l.running("backup schedule run s"),
		func() error { return l.awaitConditions("backup-prune-failed") },
		l.running("backup repo set offsite --append-only"), func() error { return l.awaitConditions() },
		l.running("backup prune --keep-last 1 --dry-run"))
	if l.user = s3.Admin; err != nil {
		return err
	}
	return steps(l.running(rotate+" --append-only=false --yes"), l.settle, l.running("backup prune --grace 0s"), l.verify)
}

func (l *scheduleLab) idle() error {
	l.proxy.Inject(nil)
	if err := retry.Sleep(l.ctx, idleTime); err != nil {
		return err
	}
	if requests := l.proxy.Requests(); len(requests) > 0 {
		return fmt.Errorf("the cluster has sent %+v", requests)
	}
	return nil
}

func (l *scheduleLab) checkLogs() error {
	logs := map[string]func() ([]byte, error){"the event log": func() ([]byte, error) { return l.admin("get-event") }}
	for _, p := range l.site.Cluster.Processes() {
		logs[p.Log()] = func() ([]byte, error) { return os.ReadFile(p.Log()) }
	}
	for name, read := range logs {
		text, err := read()
		if err != nil {
			return err
		}
		if slices.ContainsFunc(secrets, func(secret string) bool { return bytes.Contains(text, []byte(secret)) }) {
			return fmt.Errorf("%s contains a secret", name)
		}
	}
	return nil
}
