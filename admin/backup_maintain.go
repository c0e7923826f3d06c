package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"pstorage/admin/internal/backupops"
	"pstorage/admin/views"
	"pstorage/backup/repo"
	"pstorage/backup/retention"
	"pstorage/internal/english"
)

// DeleteBackupsPlan is the deletion of backups.
type DeleteBackupsPlan struct {
	backups []*repo.Backup
}

// Backups returns the backups that would be deleted.
func (p *DeleteBackupsPlan) Backups() []views.Backup { return views.Map(p.backups, backupops.View) }

// Question returns what to ask before the deletion.
func (p *DeleteBackupsPlan) Question() string {
	return backupLines(p.Backups()) + "Delete " + english.Count(len(p.backups), "backup") + "?"
}

// backupLines describes backups, one to a line.
func backupLines(backups []views.Backup) string {
	var text strings.Builder
	for _, b := range backups {
		switch fmt.Fprintf(&text, "  %s", b.At()); {
		case b.Error != "":
			text.WriteString(", damaged\n")
		case b.GroupSize > 1:
			fmt.Fprintf(&text, " of %s UTC, one of a group of %d\n", b.Created.Format(time.DateTime), b.GroupSize)
		default:
			fmt.Fprintf(&text, " of %s UTC\n", b.Created.Format(time.DateTime))
		}
	}
	return text.String()
}

// PlanDeleteBackups finds backups, each once. A name is VOLUME@ID, VOLUME@latest or @ID.
func (r *Repository) PlanDeleteBackups(ctx context.Context, names ...string) (*DeleteBackupsPlan, error) {
	p := &DeleteBackupsPlan{}
	for _, name := range names {
		if _, id := backupops.SplitName(name); id == "" {
			return nil, Errorf(Invalid, "specify the backup to delete as %s@ID (run %q to list the backups)", name, "pstorage backup list")
		}
		b, err := r.catalog().Find(ctx, name, "")
		if err != nil {
			return nil, backupError(err)
		}
		if !slices.ContainsFunc(p.backups, func(other *repo.Backup) bool { return other.ID == b.ID }) {
			p.backups = append(p.backups, b)
		}
	}
	return p, nil
}

// RetentionOptions say which backups a policy applies to. An empty field selects all.
type RetentionOptions struct {
	Policy   retention.Policy
	Schedule string   // name of the schedule that has made them
	Cluster  string   // name or ID of the cluster that they are from
	Volumes  []string // a name that ends with a slash stands for the volumes below that directory
}

// PlanRetention finds the backups that a policy does not keep. Volumes of the same name in
// different clusters count separately. Backups whose description cannot be read are kept.
func (r *Repository) PlanRetention(ctx context.Context, o RetentionOptions) (*DeleteBackupsPlan, error) {
	if p := o.Policy; min(p.Last, p.Hourly, p.Daily, p.Weekly, p.Monthly) < 0 {
		return nil, Errorf(Invalid, "the number of backups to keep must not be negative")
	}
	if o.Policy.IsZero() {
		return &DeleteBackupsPlan{}, nil
	}
	all, err := r.catalog().Inventory(ctx)
	if err != nil {
		return nil, backupError(err)
	}
	expired, err := all.Expired(backupops.RetentionOptions{Policy: o.Policy, Schedule: o.Schedule, Cluster: o.Cluster, Volumes: o.Volumes})
	if err != nil {
		return nil, backupError(err)
	}
	return &DeleteBackupsPlan{expired}, nil
}

// DeleteBackups deletes the planned backups. It stops at the first error. Prune frees their space.
func (r *Repository) DeleteBackups(ctx context.Context, p *DeleteBackupsPlan) error {
	if p == nil {
		return errNoPlan
	}
	for i, b := range p.backups {
		err := r.repo.Delete(ctx, b)
		if err == nil || errors.Is(err, repo.ErrNoBackup) {
			continue
		}
		if err = fmt.Errorf("cannot delete backup %s: %w", backupops.Name(b), err); i > 0 {
			err = fmt.Errorf("%w (deleted %d of %d backups before this error)", err, i, len(p.backups))
		}
		return backupError(err)
	}
	return nil
}

// Prune frees the space of the backups that were deleted before the grace period. It is safe while
// backups and restores run.
func (r *Repository) Prune(ctx context.Context, o repo.PruneOptions) (views.BackupPrune, error) {
	if o.Grace < 0 {
		return views.BackupPrune{}, Errorf(Invalid, "the grace period must not be negative")
	}
	p, err := r.repo.Prune(ctx, o)
	return views.BackupPrune{DryRun: o.DryRun, Deleted: []views.Backup{}, DeletedPacks: p.DeletedPacks, RewrittenPacks: p.RewrittenPacks,
		Freed: p.Freed, Waiting: p.Waiting, Locked: p.Locked, Damaged: p.Damaged}, backupError(err)
}

// Check verifies the repository. Damage is reported in the result, not as an error.
func (r *Repository) Check(ctx context.Context, o repo.CheckOptions) (views.BackupCheck, error) {
	c, err := r.repo.Check(ctx, o)
	if err != nil {
		return views.BackupCheck{}, backupError(err)
	}
	err = r.decode(ctx, &c, true)
	return checkView(c), err
}

// decode counts the backups as damaged that a restore would fail on although their data is intact.
func (r *Repository) decode(ctx context.Context, c *repo.CheckResult, everyListing bool) error {
	unusable, err := r.catalog().Decode(ctx, c.Intact, everyListing)
	for _, u := range unusable {
		c.Problems, c.Damaged = append(c.Problems, u.Problem), append(c.Damaged, u.Backup)
		c.Intact = slices.DeleteFunc(c.Intact, func(b *repo.Backup) bool { return b == u.Backup })
	}
	return backupError(err)
}

func checkView(c repo.CheckResult) views.BackupCheck {
	return views.BackupCheck{Backups: c.Backups, Packs: c.Packs, PacksRead: c.PacksRead, BytesRead: c.BytesRead, Problems: append([]string{}, c.Problems...),
		Damaged: views.Map(c.Damaged, backupops.View), Recorded: c.Recorded}
}

// RenewLocks extends the object locks of everything that the backups need, by the bucket's default
// retention period and a margin.
func (r *Repository) RenewLocks(ctx context.Context) (views.BackupLocks, error) {
	renewal, err := r.repo.RenewLocks(ctx)
	return views.BackupLocks(renewal), backupError(err)
}
