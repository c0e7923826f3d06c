package print

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/internal/english"
)

// BackupTable writes backups as a table.
func BackupTable(w io.Writer, backups []views.Backup) error {
	header := []string{"VOLUME", "ID", "CREATED (UTC)", ">SIZE", ">DATA", ">ADDED", "CLUSTER", "GROUP", "SCHEDULE"}
	return List(w, header, backups, func(b views.Backup) []string {
		if b.Error != "" {
			return []string{orDash(b.Volume), views.ShortID(b.ID), "damaged", "-", "-", "-", "-", "-", "-"}
		}
		return []string{b.Volume, views.ShortID(b.ID), utcText(b.CreatedUnix),
			size.Format(uint64(b.Size)), size.Format(uint64(b.Data)), size.Format(uint64(b.Uploaded)),
			orDash(cmp.Or(b.Cluster, views.ShortID(b.ClusterID))), yesNo(b.GroupSize > 1, views.ShortID(b.Group), "-"), orDash(b.Schedule)}
	})
}

// BackupCheckText writes the result of the verification of a repository.
func BackupCheckText(w io.Writer, c views.BackupCheck) error {
	var text strings.Builder
	fmt.Fprintf(&text, "Checked %s and read %d of %s (%s).\n", english.Count(c.Backups, "backup"), c.PacksRead,
		english.Count(c.Packs, "pack"), size.Format(uint64(c.BytesRead)))
	for _, problem := range c.Problems {
		fmt.Fprintln(&text, views.Printable(problem))
	}
	switch {
	case len(c.Problems)+len(c.Damaged) == 0:
		text.WriteString("No damage was found.\n")
	case c.Recorded:
		text.WriteString("The next backup of each affected volume uploads the damaged blocks again.\n")
	}
	if _, err := io.WriteString(w, text.String()); err != nil || len(c.Damaged) == 0 {
		return err
	}
	if _, err := io.WriteString(w, "\nDamaged backups:\n"); err != nil {
		return err
	}
	return BackupTable(w, c.Damaged)
}

// BackupPruneText writes the result of pruning a repository with a grace period.
func BackupPruneText(w io.Writer, p views.BackupPrune, grace time.Duration) error {
	if len(p.Deleted) > 0 {
		if err := BackupTable(w, p.Deleted); err != nil {
			return err
		}
	}
	text := fmt.Sprintf(yesNo(p.DryRun, "Would delete %s, and free %s of backups deleted earlier.\n", "Deleted %s and freed %s.\n"),
		english.Count(len(p.Deleted), "backup"), size.Format(uint64(max(p.Freed, 0))))
	if p.Waiting > 0 && grace <= 0 { // an interrupted backup has a grace period of its own
		text += fmt.Sprintf("The space of %s is freed by the first prune after a grace period of 1 hour.\n",
			english.Count(p.Waiting, "interrupted backup"))
	} else if p.Waiting > 0 {
		text += fmt.Sprintf("The space of %s is freed by the first prune after the grace period of %s.\n",
			english.Count(p.Waiting, "deleted backup"), english.Duration(grace))
	}
	if p.Locked > 0 {
		text += fmt.Sprintf("The store refused to delete %s. Check the credentials, or prune again after the object lock has expired.\n",
			english.Count(p.Locked, "object"))
	}
	_, err := io.WriteString(w, text)
	return err
}
