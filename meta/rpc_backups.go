package meta

import (
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/events"
)

// isBackupSnapshot reports whether only backups use a snapshot.
func (s *Server) isBackupSnapshot(id []byte) (is bool) {
	_ = s.View(func(v *fsm.View) error { // without the snapshot, the request fails
		snapshot, err := v.Snapshot(id)
		is = metapb.IsBackupSnapshot(snapshot)
		return err
	})
	return is
}

func setBackupRepositoryEvent(_ *Server, in *metapb.SetBackupRepositoryRequest) events.Event {
	return event("backup-configured", "backup repository "+in.Repository.GetName()+" was "+either(in.Repository.GetRevision() == 0, "registered", "changed"))
}

func deleteBackupRepositoryEvent(_ *Server, in *metapb.DeleteBackupRepositoryRequest) events.Event {
	return event("backup-configured", "backup repository "+in.Name+" was removed")
}

func setBackupScheduleEvent(_ *Server, in *metapb.SetBackupScheduleRequest) events.Event {
	return event("backup-configured", "backup schedule "+in.Schedule.GetName()+" was set")
}

func deleteBackupScheduleEvent(_ *Server, in *metapb.DeleteBackupScheduleRequest) events.Event {
	return event("backup-configured", "backup schedule "+in.Name+" was removed")
}

func runBackupScheduleEvent(_ *Server, in *metapb.RunBackupScheduleRequest) events.Event {
	return event("backup-configured", "backup schedule "+in.Name+" was started manually")
}

func recordBackupsEvent(_ *Server, in *metapb.RecordBackupsRequest) events.Event {
	if in.Run != nil || len(in.Outcomes) != 1 { // conditions report scheduled backups
		return events.Event{}
	}
	o, repository := in.Outcomes[0], fsm.BackupText(in.Repository)
	if o.Error != "" {
		return event("backup-error", "the backup to "+repository+" failed: "+fsm.BackupText(o.Error), o.Volume)
	}
	return event("backup-created", "{was|were} backed up to "+repository, o.Volume)
}
