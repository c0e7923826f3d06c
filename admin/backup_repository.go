package admin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"golang.org/x/time/rate"

	"pstorage/admin/internal/backupops"
	"pstorage/admin/views"
	"pstorage/backup/objects"
	"pstorage/backup/repo"
)

// RepositoryOptions say where a backup repository is and how to open it.
type RepositoryOptions struct {
	Name      string // under which it is registered in the cluster; may be empty
	ID        string // that the repository must have; empty: any
	Location  objects.Location
	Password  []byte
	Bandwidth int64         // in bytes per second, for the store and for reads from the cluster; 0: unlimited
	Store     objects.Store // replaces the store at Location; may be nil
}

// Repository is an open backup repository. Its methods need no cluster, and are safe for concurrent
// use.
type Repository struct {
	repo        *repo.Repository
	closer      io.Closer // of the store; may be nil
	name        string
	location    string
	reads       *rate.Limiter // paces reads from the cluster; nil: unlimited
	before      time.Time     // see Before
	destination string        // the ID of the cluster that a restore is for; may be empty
	warn        *func(string) // see WithWarnings; a pointer keeps the type comparable
	remote      bool          // it serves a task, which a REST request or the console has started
}

// InitRepository creates a repository, and opens it.
func InitRepository(ctx context.Context, o RepositoryOptions) (*Repository, error) {
	if err := RefuseBlank(string(o.Password)); err != nil {
		return nil, err
	}
	o.Location.Create = true
	return o.open(ctx, repo.Init)
}

// OpenRepository opens an existing repository.
func OpenRepository(ctx context.Context, o RepositoryOptions) (*Repository, error) {
	return o.open(ctx, repo.Open)
}

func (o RepositoryOptions) open(ctx context.Context, open func(context.Context, objects.Store, []byte) (*repo.Repository, error)) (_ *Repository, err error) {
	r, store := &Repository{name: o.Name}, o.Store
	defer func() {
		if err != nil {
			r.Close()
		}
	}()
	if store == nil {
		if store, err = objects.Open(o.Location); err != nil {
			return nil, withCode(backupError(err), Invalid)
		}
		r.closer, _ = store.(io.Closer)
	}
	r.location = store.String()
	if o.Bandwidth > 0 {
		store, r.reads = objects.Limit(store, o.Bandwidth), rate.NewLimiter(rate.Limit(o.Bandwidth), repo.BlockSize)
	}
	if r.repo, err = open(ctx, store, o.Password); err != nil {
		return nil, backupError(err)
	}
	if o.ID != "" && o.ID != r.ID().String() {
		return nil, Errorf(Refused, "%s holds a different repository than the one that is registered as %s; check the location and its mount", r, o.Name)
	}
	return r, nil
}

// Close releases the directory of a repository, so that it can be unmounted. The garbage collector
// does that for one that is not closed. r may be nil.
func (r *Repository) Close() {
	if r != nil && r.closer != nil {
		_ = r.closer.Close() // everything that was written has been synced
	}
}

// ID returns the identity of the repository, which does not depend on its location.
func (r *Repository) ID() repo.ID { return r.repo.ID() }

// String returns the location of the repository, without credentials.
func (r *Repository) String() string { return r.location }

func (r *Repository) catalog() backupops.Catalog {
	c := backupops.Catalog{Repo: r.repo, Location: r.location, Before: r.before, Destination: r.destination, Remote: r.remote}
	if r.warn != nil {
		c.Warn = *r.warn
	}
	return c
}

// Backups lists the backups of some volumes, or of all, by volume and oldest first. A name that
// ends with a slash stands for the volumes below that directory.
func (r *Repository) Backups(ctx context.Context, volumes ...string) ([]views.Backup, error) {
	list, err := r.catalog().Backups(ctx, volumes...)
	return list, backupError(err)
}

// backupCodes are the codes of the errors of backupops, repositories and stores. The first match
// counts.
var backupCodes = []struct {
	err  error
	code Code
}{
	{backupops.ErrInvalid, Invalid}, {backupops.ErrNotFound, NotFound}, {backupops.ErrRefused, Refused}, {backupops.ErrDamaged, Damaged},
	{backupops.ErrExists, Exists},
	{repo.ErrPassword, Refused}, {repo.ErrNoRepository, NotFound}, {repo.ErrInitialized, Exists}, {repo.ErrVersion, Refused},
	{repo.ErrNoBackup, NotFound}, {repo.ErrDamaged, Damaged}, {repo.ErrBusy, Refused},
	{objects.ErrNoBucket, NotFound}, {objects.ErrDenied, Refused}, {objects.ErrNoLock, Refused}, {objects.ErrUnavailable, Unavailable},
}

// backupError gives an error of backupops, a repository or a store its code.
func backupError(err error) error {
	for _, known := range backupCodes {
		if errors.Is(err, known.err) {
			return withCode(err, known.code)
		}
	}
	return err
}

// withCode gives an error a code, unless it has one.
func withCode(err error, code Code) error {
	if CodeOf(err) != Failed {
		return err
	}
	return &Error{code, err}
}

// summarizeFailures returns one error for the failures among total operations. It has the code of
// the first.
func summarizeFailures(failures []error, total int, what string) error {
	if len(failures) == 0 {
		return nil
	}
	if total == 1 && len(failures) == 1 {
		return failures[0]
	}
	return &Error{CodeOf(failures[0]), fmt.Errorf("%d of %d %s failed:\n%w", len(failures), total, what, errors.Join(failures...))}
}

// BackupProgress says how far a backup or a restore has come.
type BackupProgress struct {
	Volume         string
	Index, Count   int   // the volume is number Index+1 of Count
	Position, Size int64 // in the volume, in bytes
}

// reporter returns a function that reports a position in p's volume to report, which may be nil.
func (p BackupProgress) reporter(report func(BackupProgress)) func(position int64) {
	return func(position int64) {
		if now := p; report != nil {
			now.Position = position
			report(now)
		}
	}
}
