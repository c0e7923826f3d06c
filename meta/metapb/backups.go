package metapb

// BackupLabel marks the snapshots that backups take. Its value is the ID of the repository.
const BackupLabel = "pstorage.io/backup"

// BackupVolumeLabel is added to such a snapshot when its backup is complete.
const BackupVolumeLabel = "pstorage.io/backup-volume"

// ScheduleLabel marks a volume that a restore or a mirror has brought from a cluster in which a
// schedule backed it up. Its value is the name of that schedule.
const ScheduleLabel = "pstorage.io/backup-schedule"
