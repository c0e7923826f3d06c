package print

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/internal/english"
)

// minuteText returns a time in UTC, or a dash for the zero time.
func minuteText(t time.Time) string {
	return yesNo(t.IsZero(), "-", t.UTC().Format("2006-01-02 15:04"))
}

// RepositoryTable writes registered backup repositories as a table.
func RepositoryTable(w io.Writer, all []views.RegisteredRepository) error {
	var notes []string
	header := []string{"NAME", "LOCATION", "ENDPOINT", "SCHEDULES", "PRUNED (UTC)", "VERIFIED (UTC)", "LOCKED UNTIL (UTC)"}
	err := List(w, header, all, func(r views.RegisteredRepository) []string {
		notes = noteDamage(notes, r.Name, r.DamagedBackups)
		pruned := yesNo(r.AppendOnly, "append-only", yesNo(r.PruneError != "", "failed", minuteText(r.Pruned)))
		return []string{r.Name, r.Location, orDash(r.Endpoint), orDash(strings.Join(r.Schedules, ",")), pruned,
			yesNo(r.VerifyError != "", "failed", minuteText(r.Verified)), minuteText(r.LockedUntil)}
	})
	return writeNotes(w, notes, err)
}

// noteDamage adds a note about a repository's damaged backups, unless there is one.
func noteDamage(notes []string, repository string, damaged uint32) []string {
	note := fmt.Sprintf("Repository %s has %s. For details, run backup check --repo %[1]s.", repository, english.Count(damaged, "damaged backup"))
	if damaged == 0 || slices.Contains(notes, note) {
		return notes
	}
	return append(notes, note)
}

// BackupScheduleTable writes backup schedules as a table, followed by their problems.
func BackupScheduleTable(w io.Writer, all []views.BackupSchedule) error {
	var notes []string
	header := []string{"NAME", "REPO", "SELECTS", "SETTINGS", ">VOLUMES", "STATE", "OLDEST (UTC)", "NEXT (UTC)", "VERIFIED (UTC)"}
	err := List(w, header, all, func(s views.BackupSchedule) []string {
		if s.Problem != "" {
			notes = append(notes, "Schedule "+s.Name+" "+s.Problem)
		}
		for _, f := range s.Failures {
			notes = append(notes, fmt.Sprintf("Schedule %s, volume %s: %s", s.Name, f.Volume, f.Error))
		}
		notes = noteDamage(notes, s.Repository, s.DamagedInRepository)
		state := s.State
		if n := map[string]uint64{"failed": s.Failed, "late": s.Late, "damaged": s.Damaged, "due": s.Due}[state]; n > 0 {
			state = fmt.Sprintf("%d %s", n, state)
		}
		settings := s.Retention.String() + yesNo(s.Group, " group", "") + yesNo(s.Bandwidth > 0, " "+size.Format(s.Bandwidth)+"/s", "")
		return []string{s.Name, s.Repository, strings.Join(slices.Concat(s.Paths, s.Labels), " "), settings,
			fmt.Sprint(s.Volumes), state, minuteText(s.Oldest), minuteText(s.Next), yesNo(s.Verify || !s.Verified.IsZero(), minuteText(s.Verified), "off")}
	})
	return writeNotes(w, notes, err)
}

// JobTable writes background jobs as a table, followed by their errors.
func JobTable(w io.Writer, all views.Jobs) error {
	var notes []string
	unlisted := all.Waiting
	err := List(w, []string{"JOB", "STATE", "HOST", ">DONE", "STARTED (UTC)", "RETRY (UTC)"}, all.Jobs, func(j views.Job) []string {
		if j.State != "running" {
			unlisted--
		}
		if j.Error != "" {
			notes = append(notes, fmt.Sprintf("%s failed %s: %s", english.Capital(j.Title), english.Count(j.Failures, "time"), j.Error))
		}
		done := yesNo(j.Total > 0, fmt.Sprintf("%d%%", int(100*float64(j.Done)/float64(max(j.Total, 1)))), "-")
		return []string{j.Title, j.State, orDash(j.Host), done, minuteText(j.Started), minuteText(j.Retry)}
	})
	if unlisted > 0 {
		notes = append(notes, fmt.Sprintf(english.Agree(unlisted, "%d more {job is|jobs are} waiting."), unlisted))
	}
	return writeNotes(w, notes, err)
}

// writeNotes writes lines below a table, unless writing the table has failed.
func writeNotes(w io.Writer, notes []string, err error) error {
	if err == nil && len(notes) > 0 {
		_, err = fmt.Fprintf(w, "\n%s\n", strings.Join(views.Map(notes, views.Printable), "\n"))
	}
	return err
}

// lastBackupLines describes a volume's last backup, which may be nil.
func lastBackupLines(b *views.LastBackup) (text string) {
	if b != nil && b.ID != "" {
		text = fmt.Sprintf("Last backup: %s UTC, %s@%s in %s\n", minuteText(b.Time), views.Printable(b.Volume),
			views.Printable(views.ShortID(b.ID)), views.Printable(b.Repository)) + verificationLine(b)
	}
	if b != nil && b.Error != "" {
		text += fmt.Sprintf("Backup failed: %s UTC, %s\n", minuteText(b.Failed), views.Printable(b.Error))
	}
	return text
}

func verificationLine(b *views.LastBackup) string {
	switch {
	case b.Damage != "":
		return "Backup damaged: " + views.Printable(b.Damage) + "\n"
	case b.Verified.IsZero():
		return "Last verified: never\n"
	}
	return fmt.Sprintf("Last verified: structure %s UTC, all data %s\n", minuteText(b.Verified),
		yesNo(b.DataVerified.IsZero(), "not yet", minuteText(b.DataVerified)+" UTC"))
}
