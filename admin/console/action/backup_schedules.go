package action

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/internal/english"
)

var (
	scheduleName   = Field{Name: "name", Kind: Given}
	scheduleFields = []Field{
		{Name: "paths", Label: "Volumes and directories", List: true, Quoted: true, Default: "/",
			Hint: "Space-separated. A directory includes its future volumes, and / is the whole cluster. Put a name with spaces in double quotes."},
		repository,
		keep("hourly", "Hourly backups to keep", ""), withDefault(keep("daily", "Daily backups to keep", ""), "7"),
		withDefault(keep("weekly", "Weekly backups to keep", ""), "4"), keep("monthly", "Monthly backups to keep", ""),
		{Name: "at", Label: "Start time in UTC", Flag: "--at", Example: "22:00", Optional: true, Hint: "Defaults to 00:00. An hourly schedule uses the minutes."},
		{Name: "labels", Label: "Only volumes with these labels", Flag: "--label", Example: "env=prod", List: true, Quoted: true, Optional: true, More: true},
		bandwidth,
		{Name: "group", Label: "Back up all volumes at the same instant", Flag: "--group", Kind: Check, Optional: true, More: true},
		{Name: "no-verify", Label: "Do not verify the repository", Flag: "--no-verify", Kind: Check, Optional: true, More: true},
	}
)

var backupScheduleActions = []*Action{
	{ID: "create-backup-schedule", run: setBackupSchedule, prepare: prepareNewSchedule, Title: "Create a backup schedule", Button: "Create",
		Words: words("backup schedule set"), Next: backupsPage,
		About:  "Backups run once in the shortest period that you fill in, and the first ones start at once.",
		Fields: append([]Field{{Name: "name", Label: "Name", Example: "nightly"}}, scheduleFields...)},
	{ID: "edit-backup-schedule", run: setBackupSchedule, prepare: prepareSchedule, Title: "Edit backup schedule {name}", Button: "Save",
		Words: words("backup schedule set"), Next: backupsPage, Fields: append([]Field{scheduleName, prepared("was")}, scheduleFields...),
		About: "If you keep fewer backups, the schedule deletes the older ones. You are asked first."},
	{ID: "run-backup-schedule", run: runBackupSchedule, Title: "Run backup schedule {name}", Button: "Back up now",
		Words: words("backup schedule run --no-wait"), Next: backupsPage, Fields: []Field{scheduleName},
		About: "All volumes of the schedule are backed up now. The backups replace no earlier ones."},
	{ID: "remove-backup-schedule", run: removeBackupSchedule, Title: "Remove backup schedule {name}", Button: "Remove",
		Words: words("backup schedule remove"), Next: backupsPage, Fields: []Field{scheduleName}, Destroys: true,
		About: "Running backups are stopped. Existing backups are kept, and no longer expire."},
}

func findBackupSchedule(ctx context.Context, c *admin.Client, name string) (s views.BackupSchedule, _ error) {
	all, err := c.BackupSchedules(ctx)
	if i := slices.IndexFunc(all, func(s views.BackupSchedule) bool { return s.Name == name }); i >= 0 {
		return all[i], nil
	}
	return s, cmp.Or(err, admin.Errorf(admin.NotFound, "backup schedule %s does not exist", name))
}

// scheduleValues returns a schedule's settings as the fields of its form. "was" is their checksum.
func scheduleValues(s views.BackupSchedule) url.Values {
	values := url.Values{"paths": {quoted(s.Paths...)}, "repository": {s.Repository}, "at": {s.At}, "labels": {quoted(s.Labels...)},
		bandwidth.Name: {bandwidthText(s.Bandwidth)}}
	for period, count := range periods(&s.Retention) {
		if values.Set(period, ""); *count > 0 {
			values.Set(period, fmt.Sprint(*count))
		}
	}
	for name, on := range map[string]bool{"group": s.Group, "no-verify": !s.Verify} {
		if on {
			values.Set(name, "on")
		}
	}
	values.Set("was", checksum(values.Encode()))
	return values
}

func periods(r *views.BackupRetention) map[string]*uint32 {
	return map[string]*uint32{"hourly": &r.Hourly, "daily": &r.Daily, "weekly": &r.Weekly, "monthly": &r.Monthly}
}

func prepareNewSchedule(ctx context.Context, c *admin.Client, f *Form) error {
	if name := f.Values.Get("volume"); name != "" {
		f.suggest("paths", quoted(name))
	}
	return offerRepositories(ctx, c, f)
}

func prepareSchedule(ctx context.Context, c *admin.Client, f *Form) error {
	s, err := findBackupSchedule(ctx, c, f.Values.Get("name"))
	if err != nil {
		f.suggest("was", "unknown") // the defaults must not replace the settings
		return err
	}
	f.suggestAll(scheduleValues(s))
	return offerRepositories(ctx, c, f)
}

// checkReplaceable keeps a form from replacing a schedule that it has not shown, whose backups a
// shorter retention would delete.
func checkReplaceable(ctx context.Context, t *task) error {
	old, err := findBackupSchedule(ctx, t.admin, t.text("name"))
	switch creates := t.Action.ID == "create-backup-schedule"; {
	case creates && err == nil:
		return admin.Errorf(admin.Exists, "backup schedule %s already exists; edit it, or choose another name", old.Name)
	case creates && admin.CodeOf(err) == admin.NotFound:
		return nil
	case err == nil && t.text("was") != scheduleValues(old).Get("was"):
		return admin.Errorf(admin.Refused, "backup schedule %s was modified after this form was opened; open the Backups page and edit it again", old.Name)
	}
	return err
}

func setBackupSchedule(ctx context.Context, t *task) (err error) {
	o := admin.BackupScheduleOptions{Repository: t.text(repository.Name), Paths: t.list("paths"), Labels: t.list("labels"), At: t.text("at"),
		Group: t.text("group") != "", NoVerify: t.text("no-verify") != ""}
	for period, count := range periods(&o.Retention) {
		n, err := t.number(period, 16)
		if err != nil {
			return err
		}
		*count = uint32(n)
	}
	if o.Retention == (views.BackupRetention{}) {
		return admin.Errorf(admin.Invalid, "specify how many backups to keep for at least one period")
	}
	if o.Bandwidth, err = t.bandwidth(); err != nil {
		return err
	}
	if err := checkReplaceable(ctx, t); err != nil {
		return err
	}
	plan, err := t.admin.PlanBackupSchedule(ctx, t.text("name"), o)
	if err := t.confirm(ctx, plan, err); err != nil {
		return err
	}
	s, err := t.admin.SetBackupSchedule(ctx, t.text("name"), o)
	return t.result(err, "schedule %s backs up %s to %s: %s", s.Name, english.Count(s.Volumes, "volume"), s.Repository, s.Retention)
}

func runBackupSchedule(ctx context.Context, t *task) error {
	s, err := t.admin.RunBackupSchedule(ctx, t.text("name"), admin.RunScheduleOptions{NoWait: true})
	return t.result(err, "started the backup of %s", english.Count(s.Volumes, "volume"))
}

func removeBackupSchedule(ctx context.Context, t *task) error {
	return t.result(t.admin.RemoveBackupSchedule(ctx, t.text("name")), "removed schedule %s", t.text("name"))
}
