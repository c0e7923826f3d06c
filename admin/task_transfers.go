package admin

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"sync"

	"pstorage/admin/internal/backupops"
	"pstorage/admin/views"
	"pstorage/internal/english"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

const (
	// transferLevel is the metadata level that introduced the tasks for backups and restores.
	transferLevel = 13
	// maxTaskNotices bounds the bytes of notices in a task's output, so that the result fits too.
	maxTaskNotices = 600
)

// StartBackup starts a task that backs up a volume, or a directory with everything below it, to a
// registered repository. The empty repository name stands for the only one.
func (c *Client) StartBackup(ctx context.Context, repository, name string) (views.Task, error) {
	if name == "" {
		return views.Task{}, Errorf(Invalid, "specify a volume or a directory")
	}
	if err := c.requireLevel(ctx, transferLevel, "backup tasks"); err != nil {
		return views.Task{}, err
	}
	r, err := c.RegisteredRepository(ctx, repository)
	if err != nil {
		return views.Task{}, err
	}
	task, err := c.startTask(ctx, &metapb.StartTaskRequest{Kind: fsm.TaskBackup, Path: NamespacePath(name), Repository: r.Name})
	return task, c.Explain(name, err)
}

// StartRestoreOptions are the options of StartRestore. They mean the same as in RestoreOptions.
type StartRestoreOptions struct{ To, Cluster string }

// StartRestore starts a task that does what RestoreBackup does, with a registered repository. It
// chooses the backup of a volume now, so that a later one never takes the place of VOLUME@latest.
// The latest state of a directory can consist of many backups, which the worker chooses.
func (c *Client) StartRestore(ctx context.Context, repository, backup string, o StartRestoreOptions) (views.Task, error) {
	if err := c.requireLevel(ctx, transferLevel, "restore tasks"); err != nil {
		return views.Task{}, err
	}
	r, err := c.OpenRegistered(ctx, repository)
	if err != nil {
		return views.Task{}, err
	}
	defer r.Close()
	if r, err = r.restoringTo(ctx, c); err != nil {
		return views.Task{}, err
	}
	r.remote = true
	backup, original, err := r.restoreSource(ctx, c, backup, o)
	if err != nil {
		return views.Task{}, backupError(err)
	}
	path, err := volumePath(cmp.Or(o.To, original))
	if err != nil {
		return views.Task{}, err
	}
	task, err := c.startTask(ctx, &metapb.StartTaskRequest{Kind: fsm.TaskRestore, Path: path, Repository: r.name, Backup: backup, Cluster: o.Cluster})
	if err = c.Explain(path[1:], err); CodeOf(err) == Exists {
		err = Errorf(Exists, "%s already exists, and a restore never overwrites a volume; choose another name", path[1:])
	}
	return task, err
}

// restoreSource returns the most exact name for what a restore reads, and the path that it had. It
// checks that path if it is the destination, because a task does not record who has chosen it.
func (r *Repository) restoreSource(ctx context.Context, c *Client, name string, o StartRestoreOptions) (exact, original string, _ error) {
	plan, err := r.catalog().PlanRestorePath(ctx, name, o.Cluster)
	if err == nil && plan != nil && o.To == "" {
		err = r.catalog().CheckPlannedDirectories(ctx, c.restoreCluster(), plan, "")
	}
	if err != nil {
		return "", "", err
	}
	if original, _ = backupops.SplitName(name); plan != nil && original != "" {
		return name, original, nil
	}
	find := r.catalog().FindReadable
	if plan != nil {
		find = r.catalog().Find
	}
	b, err := find(ctx, name, o.Cluster)
	if err == nil && plan == nil && o.To == "" {
		err = r.catalog().CheckDirectories(ctx, c.restoreCluster(), b, b.Volume, backupops.Recorded)
	}
	if err != nil {
		return "", "", err
	}
	return b.Volume + "@" + b.ID.String(), b.Volume, nil
}

// repositoryFailure is an error in opening a repository. Another host may be able to open it, for
// example because it has the directory mounted.
type repositoryFailure struct{ error }

func (f repositoryFailure) Unwrap() error { return f.error }

func isRepositoryFailure(err error) bool {
	_, is := errors.AsType[repositoryFailure](err)
	return is
}

// transfer opens the task's repository and calls work, which returns its result as a sentence. The
// client that work receives adds its notices to the task's output.
func (a *taskAttempt) transfer(ctx context.Context, work func(*Client, *Repository) (string, error)) error {
	registration, err := a.c.Registration(ctx, a.task.Repository)
	if err != nil {
		return err
	}
	r, err := openOrDecline(ctx, OpenRepository, registration.RepositoryOptions)
	if err != nil {
		return repositoryFailure{err}
	}
	defer r.Close()
	r.remote = true
	var notices noticeLog
	config := a.c.config
	config.Notify = notices.add
	c := New(config)
	defer c.Close()
	result, err := work(c, r)
	a.outcome.Output = strings.ToValidUTF8(strings.TrimSpace(notices.String()+result), "?")
	return err
}

func (a *taskAttempt) reportTransfer(p BackupProgress) {
	a.report(int64(p.Index)*p.Size+p.Position, int64(p.Count)*p.Size) // the volumes of a directory count equally
}

func (a *taskAttempt) backUp(ctx context.Context) error {
	return a.transfer(ctx, func(c *Client, r *Repository) (string, error) {
		path, uuid := a.task.Path, views.UUIDText(a.task.Volume)
		if len(a.task.Volume) > 0 {
			v, err := a.volume(ctx)
			if err != nil {
				return "", err
			}
			path = NamespacePath(v.Name)
		}
		results, err := c.CreateBackups(ctx, r, []string{path}, CreateBackupOptions{paths: true, Progress: a.reportTransfer})
		switch missed := len(a.task.Volume) > 0 && len(results) == 1 && results[0].UUID != uuid; {
		case missed:
			return "", Errorf(Unavailable, "volume %s was renamed or deleted", path[1:])
		case err != nil:
			return "", err
		case len(results) != 1:
			return "created " + english.Count(len(results), "backup"), nil
		}
		b := results[0].Backup
		a.outcome.Backup = b.Volume + "@" + b.ID
		return "created backup " + b.At(), nil
	})
}

func (a *taskAttempt) restore(ctx context.Context) error {
	to := a.task.Destination[1:]
	if a.task.Path != a.task.Destination {
		return Errorf(Refused, "the directory of %s was renamed or deleted; start the restore again", to)
	}
	return a.transfer(ctx, func(c *Client, r *Repository) (string, error) {
		_, err := c.RestoreBackup(ctx, r, a.task.Backup, RestoreOptions{To: to, Cluster: a.task.Cluster, Progress: a.reportTransfer})
		volume, id := backupops.SplitName(a.task.Backup)
		if CodeOf(err) == Exists { // an earlier attempt may have ended before it could record its success
			v, lookupErr := c.Volume(ctx, to)
			restored := lookupErr == nil && v.Import == nil && id != "" && v.Labels[views.RestoredLabel] == id
			if restored || CodeOf(lookupErr) == Unavailable {
				err = lookupErr
			}
		}
		if err != nil {
			return "", err
		}
		return "restored " + views.Backup{Volume: volume, ID: cmp.Or(id, "latest")}.At() + " to " + to, nil
	})
}

// noticeLog keeps the first notices of an operation. It is safe for concurrent use.
type noticeLog struct {
	mu      sync.Mutex
	text    string
	omitted int
}

func (l *noticeLog) add(n Notice) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch line := views.Printable(n.String()) + "\n"; {
	case n.Kind == Waiting:
	case len(l.text)+len(line) > maxTaskNotices:
		l.omitted++
	default:
		l.text += line
	}
}

// String returns complete lines.
func (l *noticeLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.omitted > 0 {
		return l.text + english.Count(l.omitted, "message") + " omitted\n"
	}
	return l.text
}
