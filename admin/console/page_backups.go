package console

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"pstorage/admin/console/view"
	"pstorage/admin/views"
	"pstorage/internal/english"
)

// repositoryTimeout limits the listing of a repository.
const repositoryTimeout = 25 * time.Second

type backupsData struct {
	Restores     listing[*view.Volume]
	Jobs         listing[views.Job]
	Schedules    listing[views.BackupSchedule]
	Mirrors      listing[views.Mirror]
	Repositories []views.RegisteredRepository
	Problem      string
}

// backups shows what the cluster knows. It sends no request to a repository.
func (c *Console) backups(p *page) {
	const rows = pageRows / 5
	data := backupsData{Restores: paged(p, view.Restoring(p.Picture.Volumes), rows, "restores")}
	data.Problem = p.ask(func(ctx context.Context) (err error) {
		if data.Repositories, err = c.cluster.Repositories(ctx); err != nil {
			return err
		}
		jobs, jobsErr := c.cluster.Jobs(ctx)
		schedules, schedulesErr := c.cluster.BackupSchedules(ctx)
		mirrors, mirrorsErr := c.cluster.Mirrors(ctx)
		data.Jobs, data.Schedules, data.Mirrors = paged(p, jobs.Jobs, rows, "jobs"), paged(p, schedules, rows, "schedules"), paged(p, mirrors, rows, "mirrors")
		return cmp.Or(jobsErr, schedulesErr, mirrorsErr)
	})
	p.show("backups", "backups", "Backups", data)
}

type repositoryData struct {
	listing[views.Backup]
	Name, Volume string
}

// repository lists the backups in a registered repository, the newest first. The page does not
// update itself, since stores charge for requests.
func (c *Console) repository(p *page) {
	ctx, cancel := context.WithTimeout(p.request.Context(), repositoryTimeout)
	defer cancel()
	data := repositoryData{Name: p.Query.Get("name"), Volume: p.Query.Get("volume")}
	all, err := c.listRepository(ctx, data.Name, data.Volume)
	slices.SortStableFunc(all, func(a, b views.Backup) int { return b.Created.Compare(a.Created) })
	data.listing = paged(p, all, pageRows, "page")
	if err != nil && ctx.Err() != nil {
		data.Problem = "The repository did not respond in time. Enter a volume's name to list fewer backups."
	} else if err != nil {
		data.Problem = english.Sentence(err.Error())
	}
	p.Section = "backups"
	p.render(http.StatusOK, "repository", "Repository", data)
}

func (c *Console) listRepository(ctx context.Context, name, volume string) ([]views.Backup, error) {
	r, err := c.cluster.OpenRegistered(ctx, name)
	if err != nil {
		return nil, err
	}
	if volume == "" {
		return r.Backups(ctx)
	}
	return r.Backups(ctx, volume)
}
