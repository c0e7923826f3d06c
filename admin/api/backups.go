package api

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"pstorage/admin"
	"pstorage/admin/internal/backupops"
	"pstorage/admin/views"
)

// maxOpenRepositories is how many requests of administrators may have a repository open at a
// server, and how many of other tokens. Deriving its key takes memory from a metadata server.
const maxOpenRepositories = 2

// byOpening is by for a route that opens a repository.
func byOpening[In, Out any](serve func(*caller, context.Context, *In) (*Out, error)) handler {
	return func(a *API, h huma.API, op huma.Operation) {
		by(func(c *caller, ctx context.Context, in *In) (*Out, error) {
			class := fmt.Sprint("open repositories of administrators: ", c.token.Role == admin.RoleAdmin)
			defer a.running.add(class, -1)
			if a.running.add(class, 1) > maxOpenRepositories {
				return nil, problem(rateLimited, "too many requests are reading backup repositories: the limit is %d", maxOpenRepositories)
			}
			return serve(c, ctx, in)
		})(a, h, op)
	}
}

// BackupRepository is a registered repository. No response has its password or keys.
type BackupRepository struct {
	Name        string    `json:"name"`
	ID          string    `json:"id"`
	Location    string    `json:"location"`
	Endpoint    string    `json:"endpoint,omitempty"`
	Region      string    `json:"region,omitempty"`
	AppendOnly  bool      `json:"append_only" doc:"The cluster deletes nothing in it."`
	Schedules   []string  `json:"schedules"`
	Pruned      time.Time `json:"pruned,omitzero"`
	PruneError  string    `json:"prune_error,omitempty"`
	Verified    time.Time `json:"verified,omitzero"`
	VerifyError string    `json:"verify_error,omitempty"`
}

func newRepository(r views.RegisteredRepository) BackupRepository {
	return BackupRepository{Name: r.Name, ID: r.ID, Location: r.Location, Endpoint: r.Endpoint, Region: r.Region, AppendOnly: r.AppendOnly,
		Schedules: r.Schedules, Pruned: r.Pruned, PruneError: r.PruneError, Verified: r.Verified, VerifyError: r.VerifyError}
}

// RepositoryPath names a registered repository in a URL.
type RepositoryPath struct {
	Repository string `path:"repository" doc:"The name under which it is registered."`
}

func (c *caller) listRepositories(ctx context.Context, in *struct{ Paging }) (*reply[Page[BackupRepository]], error) {
	all, err := c.admin.Repositories(ctx)
	if err != nil {
		return nil, err
	}
	return pageOf(views.Map(all, newRepository), in.Paging, func(r BackupRepository) string { return r.Name })
}

func (c *caller) getRepository(ctx context.Context, in *struct{ RepositoryPath }) (*reply[BackupRepository], error) {
	r, err := c.repository(ctx, in.Repository)
	return &reply[BackupRepository]{newRepository(r)}, err
}

func (c *caller) repository(ctx context.Context, name string) (views.RegisteredRepository, error) {
	r, err := c.admin.RegisteredRepository(ctx, name)
	return r, missing(err, "backup repository", name)
}

// Backup is a backup in a repository. Its texts come from the repository.
type Backup struct {
	ID         string            `json:"id"`
	Volume     string            `json:"volume" doc:"The name that the volume had."`
	VolumeUUID string            `json:"volume_uuid,omitempty"`
	Cluster    string            `json:"cluster,omitempty"`
	ClusterID  string            `json:"cluster_id,omitempty"`
	Schedule   string            `json:"schedule,omitempty" doc:"Absent for a manual backup."`
	Sequence   uint64            `json:"sequence" doc:"The order among the backups of this volume name."`
	Group      string            `json:"group,omitempty" doc:"Shared by the backups that were taken at one moment."`
	Created    time.Time         `json:"created,omitzero"`
	Size       int64             `json:"size" doc:"The size of the volume."`
	Data       int64             `json:"data" doc:"The bytes in blocks that are not all zeros."`
	Uploaded   int64             `json:"uploaded" doc:"The bytes that it added to the repository."`
	Labels     map[string]string `json:"labels,omitempty"`
	Directory  bool              `json:"directory,omitempty" doc:"It is the listing of a directory, and its name ends with a slash."`
	PartOf     string            `json:"part_of,omitempty" doc:"The directory whose backup this file belongs to."`
	Damage     string            `json:"damage,omitempty" doc:"Why its description cannot be read."`
}

func newBackup(b views.Backup) Backup {
	return Backup{ID: b.ID, Volume: b.Volume, VolumeUUID: b.VolumeUUID, Cluster: b.Cluster, ClusterID: b.ClusterID, Schedule: b.Schedule,
		Sequence: b.Sequence, Group: b.Group, Created: b.Created, Size: b.Size, Data: b.Data, Uploaded: b.Uploaded, Labels: b.Labels, Damage: b.Error,
		Directory: b.Directory, PartOf: b.PartOf}
}

func (c *caller) listBackups(ctx context.Context, in *struct {
	RepositoryPath
	Volume string `query:"volume" doc:"Only the backups of this name. A name that ends with a slash stands for a directory."`
	Paging
}) (*reply[Page[Backup]], error) {
	if _, err := c.repository(ctx, in.Repository); err != nil {
		return nil, err
	}
	r, err := c.admin.OpenRegistered(ctx, in.Repository)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	var names []string
	if in.Volume != "" {
		names = append(names, in.Volume)
	}
	all, err := r.Backups(ctx, names...)
	if err != nil {
		return nil, err
	}
	return pageOf(views.Map(all, newBackup), in.Paging, func(b Backup) string {
		return fmt.Sprintf("%s\x00%020d%s", strings.ToValidUTF8(b.Volume, "?"), b.Sequence, b.ID)
	})
}

// CreateBackupRequest says what to back up.
type CreateBackupRequest struct {
	Source string `json:"source" minLength:"1" doc:"The UUID or name of a volume, or the name of a directory. / stands for the whole cluster."`
}

func (c *caller) createBackup(ctx context.Context, in *struct {
	RepositoryPath
	Body CreateBackupRequest
}) (*located[Task], error) {
	if _, err := c.repository(ctx, in.Repository); err != nil {
		return nil, err
	}
	source, err := once(ctx, c, "source", func() (string, error) { return c.sourceName(ctx, in.Body.Source) })
	if err != nil {
		return nil, err
	}
	t, err := c.admin.StartBackup(ctx, in.Repository, source)
	return c.accepted(t), missing(err, "volume or directory", in.Body.Source)
}

// sourceName returns the name of a volume or directory that a backup or a mirror is to read. It
// keeps a trailing slash.
func (c *caller) sourceName(ctx context.Context, given string) (string, error) {
	if isUUID(given) {
		v, err := c.volume(ctx, given)
		return v.Name, err
	}
	if given != "/" {
		if _, err := c.scope.name(strings.TrimSuffix(given, "/")); err != nil {
			return "", err
		}
	}
	return given, nil
}

func (c *caller) sourceNames(ctx context.Context, given []string) (names []string, _ error) {
	for _, text := range given {
		name, err := c.sourceName(ctx, text)
		if err != nil {
			return nil, err
		}
		names = append(names, name)
	}
	return names, nil
}

// backupName lets an ID stand for @ID.
func backupName(given string) string {
	if !backupops.IsIDPrefix(given) {
		return given
	}
	return "@" + given
}

func (c *caller) deleteBackup(ctx context.Context, in *struct {
	RepositoryPath
	Backup string `path:"backup" pattern:"^(.*@)?[0-9a-f]{8,}$" doc:"An ID, or VOLUME@ID, which is faster."`
}) (*struct{}, error) {
	registered, err := c.repository(ctx, in.Repository)
	if err != nil {
		return nil, err
	}
	if registered.AppendOnly {
		return nil, problem(admin.Refused, "repository %s is append-only, so the cluster deletes none of its backups", registered.Name)
	}
	r, err := c.admin.OpenRegistered(ctx, in.Repository)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	plan, err := r.PlanDeleteBackups(ctx, backupName(in.Backup))
	if err != nil {
		return nil, missing(err, "backup", in.Backup)
	}
	if err = r.DeleteBackups(ctx, plan); err == nil {
		r.RecordDeletion(ctx, c.admin, plan)
	}
	return nil, err
}

// RestoreBackupRequest says what to restore.
type RestoreBackupRequest struct {
	Backup  string `json:"backup" minLength:"1" doc:"An ID, NAME@ID or NAME@latest, where NAME is a volume or directory."`
	Name    string `json:"name,omitempty" doc:"The name of the new volume or directory. The default is that of the original."`
	Cluster string `json:"cluster,omitempty" doc:"The name or ID of the cluster whose latest backup is meant, if several have backed up that name."`
}

func (c *caller) restoreBackup(ctx context.Context, in *struct {
	RepositoryPath
	Body RestoreBackupRequest
}) (*located[Task], error) {
	_, err := c.repository(ctx, in.Repository)
	o := admin.StartRestoreOptions{Cluster: in.Body.Cluster}
	if err == nil && in.Body.Name != "" {
		o.To, err = c.scope.newVolumeName(in.Body.Name)
	}
	if err != nil {
		return nil, err
	}
	t, err := c.admin.StartRestore(ctx, in.Repository, backupName(in.Body.Backup), o)
	return c.accepted(t), err
}
