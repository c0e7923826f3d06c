package views

import (
	"time"

	"pstorage/meta/metapb"
)

// Labels that backups and restores store in the cluster. They are part of the format.
const (
	// BackupLabel marks a snapshot that a backup has taken. Its value is the ID of the repository.
	BackupLabel = metapb.BackupLabel
	// BackupVolumeLabel is added to that snapshot when its backup is complete. Its value is the name
	// of the volume in the repository, or empty if the name does not fit in a label.
	BackupVolumeLabel = metapb.BackupVolumeLabel
	// RestoredLabel marks a restored volume. Its value is the ID of the backup.
	RestoredLabel = "pstorage.io/restored-from"
)

// ShortIDLength is how many digits of the ID of a backup or a cluster are shown.
const ShortIDLength = 8

// ShortID abbreviates the ID of a backup or a cluster.
func ShortID(id string) string { return id[:min(len(id), ShortIDLength)] }

// Backup is a backup in a repository. Its texts come from the repository, and are untrusted.
type Backup struct {
	ID          string    `json:"id"`
	Volume      string    `json:"volume"`
	VolumeUUID  string    `json:"volume_uuid,omitempty"`
	Cluster     string    `json:"cluster,omitempty"`
	ClusterID   string    `json:"cluster_id,omitempty"`
	Schedule    string    `json:"schedule,omitempty"` // empty: it was made manually
	Sequence    uint64    `json:"sequence"`           // order among the backups of this volume name
	Group       string    `json:"group,omitempty"`    // shared by backups that were taken at one moment
	GroupSize   int       `json:"group_size,omitempty"`
	Created     time.Time `json:"created,omitzero"` // of the snapshot
	CreatedUnix int64     `json:"created_unix,omitempty"`
	Size        int64     `json:"size"`     // of the volume
	Data        int64     `json:"data"`     // bytes in blocks that are not all zeros
	Read        int64     `json:"read"`     // bytes that were read from the cluster
	Uploaded    int64     `json:"uploaded"` // bytes that were added to the repository
	Labels      Labels    `json:"labels,omitempty"`
	Directory   bool      `json:"directory,omitempty"` // it is the listing of a directory, and its name ends with a slash
	PartOf      string    `json:"part_of,omitempty"`   // the directory whose backup this file belongs to
	Error       string    `json:"error,omitempty"`     // why its description cannot be read
}

// At returns the backup's name on the command line.
func (b Backup) At() string { return Printable(b.Volume) + "@" + ShortID(b.ID) }

// Restored is the outcome of the restore of one backup.
type Restored struct {
	Backup  Backup `json:"backup"`
	Volume  string `json:"volume,omitempty"`
	File    string `json:"file,omitempty"`
	Existed bool   `json:"existed,omitempty"` // an earlier run has restored it
	Error   string `json:"error,omitempty"`
	// Members are the other backups that were restored as part of a directory.
	Members []Restored  `json:"members,omitempty"`
	Lost    []LostRange `json:"lost,omitempty"` // what a salvage has replaced with zeros
}

// BackupCheck is the result of the verification of a repository.
type BackupCheck struct {
	Backups   int      `json:"backups"`
	Packs     int      `json:"packs"`
	PacksRead int      `json:"packs_read"`
	BytesRead int64    `json:"bytes_read"`
	Problems  []string `json:"problems"`
	Damaged   []Backup `json:"damaged"`
	Recorded  bool     `json:"recorded"` // the next backup uploads the damaged blocks again
}

// BackupPrune is the result of pruning a repository.
type BackupPrune struct {
	DryRun         bool     `json:"dry_run,omitempty"`
	Deleted        []Backup `json:"deleted"` // by the retention policy
	DeletedPacks   int      `json:"deleted_packs"`
	RewrittenPacks int      `json:"rewritten_packs"`
	Freed          int64    `json:"freed"`
	Waiting        int      `json:"waiting"` // deleted backups that are within the grace period
	Locked         int      `json:"locked"`  // objects that the store refused to delete
	Damaged        int      `json:"damaged"` // backups that reference a missing or truncated pack
}
