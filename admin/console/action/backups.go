package action

import (
	"context"

	"golang.org/x/sync/semaphore"

	"pstorage/admin"
	"pstorage/admin/views"
)

// transfers limits the actions that have a repository open, since its key derivation and buffers
// take memory from a metadata server.
var transfers = semaphore.NewWeighted(2)

// repository is optional, since a cluster's only repository needs no name.
var repository = Field{Name: "repository", Label: "Repository", Flag: "--repo", Kind: Choice, Optional: true}

const resumeRestore = "To resume an interrupted restore, submit the same form again."

var backupActions = []*Action{
	{ID: "backup", run: backUp, prepare: offerRepositories, Title: "Back up {volume}", Button: "Back up",
		Words: words("backup create"), Next: volumePage, Fields: []Field{volume, repository},
		About: "Only blocks that have changed since the last backup are read."},
	{ID: "restore", run: restore, prepare: offerRepositories, Title: "Restore {backup}", Button: "Restore",
		Words: words("backup restore"), Next: "/volume?name={name}",
		Fields: []Field{{Name: "backup", Kind: Given}, {Name: "name", Label: "New volume", Flag: "--to"}, repository},
		About:  "The backup is restored to a new volume, which can be used once it is complete. " + resumeRestore},
	{ID: "restore-directory", run: restore, prepare: offerRepositories, Title: "Restore a directory", Button: "Restore",
		Words: words("backup restore"), Next: "/volumes",
		About: "The latest backup of each volume in the directory is restored. Existing volumes are never overwritten. " + resumeRestore,
		Fields: []Field{{Name: "backup", Label: "Directory in the backups", Example: "vms"},
			{Name: "name", Label: "Restore to", Flag: "--to", Optional: true, Hint: "Leave empty to use the original name."}, repository,
			{Name: "cluster", Label: "Original cluster", Flag: "--from-cluster", Optional: true, More: true,
				Hint: "Its name or ID, if several clusters have backed up this directory."}}},
}

func offerRepositories(ctx context.Context, c *admin.Client, f *Form) error {
	all, err := c.Repositories(ctx)
	if err != nil {
		return err
	}
	if len(all) == 0 {
		return admin.Errorf(admin.NotFound, "no backup repository is registered; create one on the Backups page first")
	}
	f.offer(repository.Name, views.Map(all, func(r views.RegisteredRepository) string { return r.Name }))
	f.suggest(repository.Name, all[0].Name)
	return nil
}

func backUp(ctx context.Context, t *task) error {
	started, err := t.admin.StartBackup(ctx, t.text(repository.Name), t.text("volume"))
	return t.handOver(started.ID, err)
}

func restore(ctx context.Context, t *task) error {
	if err := transfers.Acquire(ctx, 1); err != nil {
		return err
	}
	to, cluster := t.text("name"), t.text("cluster")
	started, err := t.admin.StartRestore(ctx, t.text(repository.Name), t.text("backup"), admin.StartRestoreOptions{To: to, Cluster: cluster})
	transfers.Release(1)
	return t.handOver(started.ID, err)
}
