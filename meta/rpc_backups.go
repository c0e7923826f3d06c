package meta

import (
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/events"
)

// isBackupSnapshot reports whether a request takes or deletes a snapshot that only backups use.
// Hourly backups of many volumes would push all other events out of the log.
func (s *Server) isBackupSnapshot(req any) (is bool) {
	switch in := req.(type) {
	case *metapb.SnapshotRequest:
		return in.Name == "" && in.Labels[metapb.BackupLabel] != ""
	case *metapb.DeleteSnapshotRequest:
		_ = s.View(func(v *fsm.View) error { // without the snapshot, the request fails
			snapshot, err := v.Snapshot(in.Id)
			is = metapb.IsBackupSnapshot(snapshot)
			return err
		})
	}
	return is
}

func backupEvent(req any) (none events.Event) {
	const code = "backup-configured"
	switch in := req.(type) {
	case *metapb.SetBackupRepositoryRequest:
		return event(code, "backup repository "+in.Repository.GetName()+" was "+either(in.Repository.GetRevision() == 0, "registered", "changed"))
	case *metapb.DeleteBackupRepositoryRequest:
		return event(code, "backup repository "+in.Name+" was removed")
	case *metapb.SetBackupScheduleRequest:
		return event(code, "backup schedule "+in.Schedule.GetName()+" was set")
	case *metapb.DeleteBackupScheduleRequest:
		return event(code, "backup schedule "+in.Name+" was removed")
	case *metapb.RunBackupScheduleRequest:
		return event(code, "backup schedule "+in.Name+" was started manually")
	case *metapb.RecordBackupsRequest:
		if in.Run != nil || len(in.Outcomes) != 1 { // conditions report scheduled backups
			return none
		}
		o, repository := in.Outcomes[0], fsm.BackupText(in.Repository)
		if o.Error != "" {
			return event("backup-error", "the backup to "+repository+" failed: "+fsm.BackupText(o.Error), o.Volume)
		}
		return event("backup-created", "{was|were} backed up to "+repository, o.Volume)
	}
	return none
}
