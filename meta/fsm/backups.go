package fsm

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"pstorage/internal/reason"
	"pstorage/meta/fsm/fsmpb"
)

// # Backups
//
// The state has the registered repositories, the schedules, and in each volume's node the result of
// its last backups. The repository is the authority on which backups exist: these results serve
// only to plan jobs and to report.

// backupLevel: the state has backup repositories, backup schedules and Node.backups.
const backupLevel = 12

// ScheduleIdentityLevel: a new schedule does not take over the backups of a removed one.
const ScheduleIdentityLevel = 16

// Limits of backups. Part of the format.
const (
	MaxBackupRepositories = 64
	MaxBackupSchedules    = 256
	MaxSchedulePaths      = 256
	MaxRetainedBackups    = 1000 // for each period
	MaxBackupResults      = 256  // in one command
	maxScheduleLabels     = 16
	maxBackupLocation     = 1024
	maxBackupCA           = 512 << 10
	maxBackupSecrets      = 32 << 10
	maxBackupError        = 500
	maxBackupID           = 64
	minutesPerDay         = 24 * 60
)

// Keys in the bucket "cluster". Part of the format.
const (
	repositoryPrefix     = "backup-repository/"
	backupSchedulePrefix = "backup-schedule/"
	lastBackupKey        = "last-backup" // a counter for revisions and IDs
)

// Errors of backup commands.
var (
	ErrUnknownRepository = reason.New(codes.NotFound, "UNKNOWN_REPOSITORY", "no such backup repository")
	ErrUnknownSchedule   = reason.New(codes.NotFound, "UNKNOWN_SCHEDULE", "no such backup schedule")
)

var backupName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)

// repositoryTable has the backup repositories, in the bucket "cluster".
type repositoryTable struct{ tx *txn }

// BackupRepository returns a registered repository.
func (v *View) BackupRepository(name string) (*fsmpb.BackupRepository, error) {
	return repositoryTable{v.txn}.get(name)
}

func (repositories repositoryTable) get(name string) (*fsmpb.BackupRepository, error) {
	r := &fsmpb.BackupRepository{}
	if !repositories.tx.getMessage(repositories.tx.cluster, []byte(repositoryPrefix+name), r) {
		return nil, fmt.Errorf("%q: %w", shorten(name), ErrUnknownRepository)
	}
	return r, nil
}

// BackupRepositories returns the registered repositories, by name.
func (v *View) BackupRepositories() []*fsmpb.BackupRepository { return repositoryTable{v.txn}.list() }

func (repositories repositoryTable) list() (all []*fsmpb.BackupRepository) {
	for _, key := range keysWith(repositories.tx.cluster, []byte(repositoryPrefix)) {
		if r := (&fsmpb.BackupRepository{}); repositories.tx.getMessage(repositories.tx.cluster, key, r) {
			all = append(all, r)
		}
	}
	return all
}

func (repositories repositoryTable) put(r *fsmpb.BackupRepository) {
	repositories.tx.putMessage(repositories.tx.cluster, []byte(repositoryPrefix+r.Name), r)
}

func checkBackupName(what, name string) error {
	if !backupName.MatchString(name) {
		return fmt.Errorf("%s name %q: must be 1 to 64 letters, digits or characters of \"._-\", and begin with a letter or digit: %w",
			what, shorten(name), ErrInvalid)
	}
	return nil
}

// CheckBackupRepository checks the name and the limits of a repository.
func CheckBackupRepository(r *fsmpb.BackupRepository) error {
	if err := checkBackupName("repository", r.GetName()); err != nil {
		return err
	}
	for _, text := range []string{r.Location, r.Endpoint, r.Region, r.Addressing} {
		if r.Location == "" || len(text) > maxBackupLocation || strings.ContainsFunc(text, unicode.IsControl) {
			return fmt.Errorf("repository %s: the location, endpoint and region must be at most %d bytes of printable text: %w",
				r.Name, maxBackupLocation, ErrInvalid)
		}
	}
	if r.Id == "" || len(r.Id) > maxBackupID || len(r.Sealed) == 0 || len(r.Sealed) > maxBackupSecrets || len(r.Ca) > maxBackupCA {
		return fmt.Errorf("repository %s: it needs an ID, and at most %d KiB of secrets and %d KiB of CA certificates: %w",
			r.Name, maxBackupSecrets>>10, maxBackupCA>>10, ErrInvalid)
	}
	return nil
}

// set registers a repository or replaces its settings. A name stays with one repository, because
// the volumes' records say that their backups are there.
func (repositories repositoryTable) set(c *fsmpb.SetBackupRepository) error {
	if err := CheckBackupRepository(c.Repository); err != nil {
		return err
	}
	r, all := proto.CloneOf(c.Repository), repositories.list()
	have, missing := repositories.get(r.Name)
	twin := slices.IndexFunc(all, func(other *fsmpb.BackupRepository) bool { return other.Id == r.Id })
	switch {
	case c.Revision == 0 && have != nil:
		return fmt.Errorf("repository %s %w", r.Name, ErrExists)
	case c.Revision == 0 && twin >= 0:
		return fmt.Errorf("the repository at %s %w under the name %s", r.Location, ErrExists, all[twin].Name)
	case c.Revision == 0 && len(all) >= MaxBackupRepositories:
		return fmt.Errorf("the maximum of %d backup repositories has been reached: %w", MaxBackupRepositories, ErrInvalid)
	case c.Revision == 0:
	case have == nil:
		return missing
	case have.Revision != c.Revision:
		return fmt.Errorf("repository %s: %w", r.Name, ErrRevision)
	case have.Id != r.Id:
		return fmt.Errorf("%s holds a different repository than %s; add it under a new name: %w", r.Location, r.Name, ErrInvalid)
	}
	r.Revision, r.Pruning, r.Verification = repositories.tx.count([]byte(lastBackupKey)), have.GetPruning(), have.GetVerification()
	repositories.put(r)
	return nil
}

func (repositories repositoryTable) delete(c *fsmpb.DeleteBackupRepository) error {
	name := c.Name
	if _, err := repositories.get(name); err != nil {
		return err
	}
	for _, s := range backupScheduleTable(repositories).list() {
		if s.Repository == name {
			return fmt.Errorf("repository %s is %w by backup schedule %s; remove the schedule first", name, ErrInUse, s.Name)
		}
	}
	repositories.tx.delete(repositories.tx.cluster, []byte(repositoryPrefix+name))
	return nil
}

// backupScheduleTable has the backup schedules, in the bucket "cluster".
type backupScheduleTable struct{ tx *txn }

// BackupSchedule returns a schedule.
func (v *View) BackupSchedule(name string) (*fsmpb.BackupSchedule, error) {
	return backupScheduleTable{v.txn}.get(name)
}

func (table backupScheduleTable) get(name string) (*fsmpb.BackupSchedule, error) {
	s := &fsmpb.BackupSchedule{}
	if !table.tx.getMessage(table.tx.cluster, []byte(backupSchedulePrefix+name), s) {
		return nil, fmt.Errorf("%q: %w", shorten(name), ErrUnknownSchedule)
	}
	return s, nil
}

// BackupSchedules returns all schedules, by name.
func (v *View) BackupSchedules() []*fsmpb.BackupSchedule { return backupScheduleTable{v.txn}.list() }

func (table backupScheduleTable) list() (all []*fsmpb.BackupSchedule) {
	for _, key := range keysWith(table.tx.cluster, []byte(backupSchedulePrefix)) {
		if s := (&fsmpb.BackupSchedule{}); table.tx.getMessage(table.tx.cluster, key, s) {
			all = append(all, s)
		}
	}
	return all
}

// BackupSelector returns the selector for a schedule's labels.
func BackupSelector(s *fsmpb.BackupSchedule) (selector Selector) {
	for _, label := range s.Labels {
		key, value, hasValue := strings.Cut(label, "=")
		if selector = append(selector, Requirement{Key: key}); hasValue {
			selector[len(selector)-1].Value = &value
		}
	}
	return selector
}

// CheckBackupSchedule checks what does not depend on the state.
func CheckBackupSchedule(s *fsmpb.BackupSchedule) error {
	if err := checkBackupName("schedule", s.GetName()); err != nil {
		return err
	}
	switch most := max(s.Hourly, s.Daily, s.Weekly, s.Monthly); {
	case most == 0 || most > MaxRetainedBackups:
		return fmt.Errorf("a schedule must keep 1 to %d hourly, daily, weekly or monthly backups: %w", MaxRetainedBackups, ErrInvalid)
	case len(s.Paths) == 0 || len(s.Paths) > MaxSchedulePaths || len(s.Labels) > maxScheduleLabels:
		return fmt.Errorf("a schedule must name 1 to %d volumes or directories, and at most %d labels: %w", MaxSchedulePaths, maxScheduleLabels, ErrInvalid)
	case s.StartMinute >= minutesPerDay || int64(s.Bandwidth) < 0:
		return fmt.Errorf("the schedule's start time or bandwidth limit is out of range: %w", ErrInvalid)
	}
	for _, label := range s.Labels {
		key, value, _ := strings.Cut(label, "=")
		if err := CheckLabels(map[string]string{key: value}); err != nil {
			return err
		}
	}
	return nil
}

// set creates or replaces a schedule. A path must exist when it is added. It may disappear later,
// which the leader reports.
func (table backupScheduleTable) set(c *fsmpb.SetBackupSchedule) error {
	s := c.Schedule
	if err := CheckBackupSchedule(s); err != nil {
		return err
	}
	if _, err := repositoryTable(table).get(s.Repository); err != nil {
		return err
	}
	have, _ := table.get(s.Name)
	if have == nil && len(keysWith(table.tx.cluster, []byte(backupSchedulePrefix))) >= MaxBackupSchedules {
		return fmt.Errorf("the maximum of %d backup schedules has been reached: %w", MaxBackupSchedules, ErrInvalid)
	}
	s = proto.CloneOf(s)
	for i, path := range s.Paths {
		id, _, err := table.tx.find(path)
		if err == nil {
			s.Paths[i] = table.tx.pathOf(id)
		} else if !slices.Contains(have.GetPaths(), path) {
			return err
		}
	}
	slices.Sort(s.Paths)
	s.Paths, s.Id, s.Requested = slices.Compact(s.Paths), have.GetId(), have.GetRequested()
	if s.OwnsById = have.GetOwnsById(); have.GetRepository() != s.Repository {
		s.Id, s.OwnsById = table.tx.count([]byte(lastBackupKey)), table.tx.level() >= ScheduleIdentityLevel
	}
	table.tx.putMessage(table.tx.cluster, []byte(backupSchedulePrefix+s.Name), s)
	return nil
}

func (table backupScheduleTable) delete(c *fsmpb.DeleteBackupSchedule) error {
	_, err := table.get(c.Name)
	if err == nil {
		table.tx.delete(table.tx.cluster, []byte(backupSchedulePrefix+c.Name))
	}
	return err
}

func (table backupScheduleTable) run(c *fsmpb.RunBackupSchedule) error {
	s, err := table.get(c.Name)
	if err == nil {
		s.Requested = max(s.Requested, c.Position)
		table.tx.putMessage(table.tx.cluster, []byte(backupSchedulePrefix+s.Name), s)
	}
	return err
}
