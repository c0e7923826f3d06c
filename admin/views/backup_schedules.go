package views

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"pstorage/meta/metapb"
)

// LastBackup is the newest backup of a volume, and the failure of the last attempt. Either may be
// absent. The backup may since have been deleted from the repository.
type LastBackup struct {
	ID         string    `json:"id,omitempty"`
	Repository string    `json:"repository,omitempty"` // its name, or the location of one that is not registered
	Volume     string    `json:"volume,omitempty"`     // the name under which the volume was backed up
	Time       time.Time `json:"time,omitzero"`        // of the snapshot that was read
	Error      string    `json:"error,omitempty"`
	Failed     time.Time `json:"failed,omitzero"`
	// Verified is when the structure of the volume's last backup was last found intact, and
	// DataVerified when a check last finished reading all data.
	Verified     time.Time `json:"verified,omitzero"`
	DataVerified time.Time `json:"data_verified,omitzero"`
	Damage       string    `json:"damage,omitempty"` // why this backup cannot be restored
}

// IsRegistered reports whether Repository is a name rather than a location.
func (b LastBackup) IsRegistered() bool { return !strings.Contains(b.Repository, "/") }

func newLastBackup(b *metapb.LastBackup) *LastBackup {
	if b == nil {
		return nil
	}
	return &LastBackup{ID: b.Id, Repository: b.Repository, Volume: b.Volume, Time: Time(b.TimeUnix), Error: b.Error, Failed: Time(b.FailedUnix),
		Verified: Time(b.VerifiedUnix), DataVerified: Time(b.DataVerifiedUnix), Damage: b.Damage}
}

// RegisteredRepository is a backup repository that the cluster knows by name. It has no secrets.
type RegisteredRepository struct {
	Name       string    `json:"name"`
	ID         string    `json:"id"`
	Location   string    `json:"location"`
	Endpoint   string    `json:"endpoint,omitempty"`
	Region     string    `json:"region,omitempty"`
	AppendOnly bool      `json:"append_only"` // the cluster applies no retention and does not prune
	Schedules  []string  `json:"schedules"`
	Changed    time.Time `json:"changed"`
	Pruned     time.Time `json:"pruned,omitzero"` // by the cluster
	PruneError string    `json:"prune_error,omitempty"`

	Addressing     string    `json:"addressing,omitempty"`
	Verified       time.Time `json:"verified,omitzero"` // by the cluster
	VerifyError    string    `json:"verify_error,omitempty"`
	DataVerified   float64   `json:"data_verified_share"` // of the present pass over all data, from 0 to 1
	DamagedBackups uint32    `json:"damaged_backups"`
	Problem        string    `json:"problem,omitempty"`     // the first one that the last verification found
	LockedUntil    time.Time `json:"locked_until,omitzero"` // by the cluster's last renewal of object locks
	NoObjectLock   bool      `json:"no_object_lock,omitempty"`
}

// NewRegisteredRepository converts a repository to its view.
func NewRegisteredRepository(r *metapb.BackupRepository) RegisteredRepository {
	v := r.Verification
	return RegisteredRepository{Name: r.Name, ID: r.Id, Location: r.Location, Endpoint: r.Endpoint, Region: r.Region, AppendOnly: r.AppendOnly,
		Schedules: append([]string{}, r.Schedules...), Changed: Time(r.ChangedUnix), Pruned: Time(r.PrunedUnix), PruneError: r.PruneError,
		Addressing: r.Addressing, Verified: Time(v.GetTimeUnix()), VerifyError: v.GetError(), DataVerified: v.GetDataDone(),
		DamagedBackups: v.GetDamaged(), Problem: v.GetProblem(), LockedUntil: Time(v.GetLockedUntilUnix()), NoObjectLock: r.NoObjectLock}
}

// BackupRetention says how many backups a schedule keeps of each volume.
type BackupRetention struct {
	Hourly  uint32 `json:"hourly"`
	Daily   uint32 `json:"daily"`
	Weekly  uint32 `json:"weekly"`
	Monthly uint32 `json:"monthly"`
}

// String returns the retention as the command line takes it.
func (r BackupRetention) String() string {
	var words []string
	for i, n := range []uint32{r.Hourly, r.Daily, r.Weekly, r.Monthly} {
		if n > 0 {
			words = append(words, fmt.Sprintf("%s=%d", []string{"hourly", "daily", "weekly", "monthly"}[i], n))
		}
	}
	return strings.Join(words, " ")
}

// BackupSchedule is a schedule and the state of its volumes.
type BackupSchedule struct {
	Name       string          `json:"name"`
	Repository string          `json:"repository"`
	Paths      []string        `json:"paths"` // volumes and directories; "/" is the whole cluster
	Labels     []string        `json:"labels"`
	Retention  BackupRetention `json:"retention"`
	At         string          `json:"at"` // HH:MM in UTC
	Group      bool            `json:"group"`
	Bandwidth  uint64          `json:"bandwidth_limit"` // bytes per second; 0: unlimited
	Verify     bool            `json:"verify"`

	State    string          `json:"state"` // ok, due, late, failed, damaged or invalid
	Volumes  uint64          `json:"volumes"`
	Due      uint64          `json:"due"` // includes late and failed volumes
	Late     uint64          `json:"late"`
	Failed   uint64          `json:"failed"`
	Oldest   time.Time       `json:"oldest,omitzero"` // of the volumes' last backups; absent if a volume has none
	Next     time.Time       `json:"next"`
	Problem  string          `json:"problem,omitempty"`  // with the selection, such as "selects no volumes"
	Failures []BackupFailure `json:"failures,omitempty"` // at most 20

	Damaged             uint64    `json:"damaged"`               // volumes whose last backup is damaged or missing; they are due
	Verified            time.Time `json:"verified,omitzero"`     // the oldest of the volumes' last verifications; absent if a volume has none
	DamagedInRepository uint32    `json:"damaged_in_repository"` // backups of any volume and age
}

// BackupFailure is the error of a volume's last scheduled backup.
type BackupFailure struct {
	Volume string `json:"volume"`
	Error  string `json:"error"`
}

// NewBackupSchedule converts the status of a schedule to its view.
func NewBackupSchedule(status *metapb.BackupScheduleStatus) BackupSchedule {
	s := status.Schedule
	view := BackupSchedule{Name: s.Name, Repository: s.Repository, Labels: append([]string{}, s.Labels...),
		Paths:     Map(s.Paths, func(path string) string { return cmp.Or(strings.TrimPrefix(path, "/"), "/") }),
		Retention: BackupRetention{s.Hourly, s.Daily, s.Weekly, s.Monthly}, At: fmt.Sprintf("%02d:%02d", s.StartMinute/60, s.StartMinute%60),
		Group: s.Group, Bandwidth: s.Bandwidth, State: "ok", Volumes: status.Volumes, Due: status.Due, Late: status.Late, Failed: status.Failed,
		Oldest: Time(status.OldestUnix), Next: Time(status.NextUnix), Problem: status.Problem,
		Verify: !s.NoVerify, Damaged: status.Damaged, Verified: Time(status.VerifiedUnix), DamagedInRepository: status.DamagedInRepository}
	for _, f := range status.Failures {
		view.Failures = append(view.Failures, BackupFailure{f.Volume, f.Error})
	}
	switch {
	case view.Failed > 0:
		view.State = "failed"
	case view.Late > 0:
		view.State = "late"
	case view.Damaged > 0:
		view.State = "damaged"
	case view.Problem != "":
		view.State = "invalid"
	case view.Due > 0:
		view.State = "due"
	}
	return view
}
