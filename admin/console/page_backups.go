package console

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"pstorage/admin"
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
	Peers        []views.MirrorPeer
	Token        string // for the peer that the user has just invited
	Problem      string
}

// backups shows what the cluster knows. It sends no request to a repository.
func (c *Console) backups(p *page) {
	if name := p.Query.Get("mirror"); name != "" {
		c.mirror(p, name)
		return
	}
	const rows = pageRows / 5
	data := backupsData{Restores: paged(p, view.Restoring(p.Picture.Volumes), rows, "restores")}
	data.Problem = p.ask(func(ctx context.Context) (err error) {
		if data.Repositories, err = c.cluster.Repositories(ctx); err != nil {
			return err
		}
		jobs, jobsErr := c.cluster.Jobs(ctx)
		schedules, schedulesErr := c.cluster.BackupSchedules(ctx)
		mirrors, mirrorsErr := c.cluster.Mirrors(ctx)
		peers, peersErr := c.cluster.MirrorPeers(ctx)
		data.Peers = first(peers, pageRows)
		data.Jobs, data.Schedules, data.Mirrors = paged(p, jobs.Jobs, rows, "jobs"), paged(p, schedules, rows, "schedules"), paged(p, mirrors, rows, "mirrors")
		return cmp.Or(jobsErr, schedulesErr, mirrorsErr, peersErr)
	})
	data.Token = c.takeSecret(p)
	p.Section, p.Live = "backups", data.Token == "" // an update would remove the token
	p.render(http.StatusOK, "backups", "Backups", data)
}

type mirrorData struct {
	views.Mirror
	Members listing[string]
	Problem string
}

func (c *Console) mirror(p *page, name string) {
	data, unknown := mirrorData{}, false
	data.Problem = p.ask(func(ctx context.Context) (err error) {
		data.Mirror, err = c.cluster.Mirror(ctx, name)
		unknown = admin.CodeOf(err) == admin.NotFound
		return err
	})
	if unknown {
		p.missing("Mirror " + name + " does not exist.")
		return
	}
	data.Name, data.Members = name, paged(p, data.Volumes, pageRows, "page")
	p.show("backups", "mirror", "Mirror "+name, data)
}

// RestoredName suggests a name for a restored volume or directory: its own, if no volume has that
// or is below it, as in a new cluster.
func (p *page) RestoredName(original string) string {
	name := strings.TrimSuffix(original, "/")
	i, _ := slices.BinarySearchFunc(p.Picture.Volumes, name+"/", func(v *view.Volume, name string) int { return strings.Compare(v.Name, name) })
	if p.Picture.volume(name) != nil || i < len(p.Picture.Volumes) && strings.HasPrefix(p.Picture.Volumes[i].Name, name+"/") {
		return name + "-restored"
	}
	return name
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
	defer r.Close()
	if volume == "" {
		return r.Backups(ctx)
	}
	return r.Backups(ctx, volume)
}
