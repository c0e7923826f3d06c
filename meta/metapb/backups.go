package metapb

// BackupLabel marks the snapshots that backups take. Its value is the ID of the repository.
const BackupLabel = "pstorage.io/backup"
