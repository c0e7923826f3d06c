package api

// protectionRoutes lists the operations on backups and mirrors. None of them takes a location, a
// network address or a secret: repositories are registered, and peers paired, with commands.
func protectionRoutes() []route {
	const repository = " /backup-repositories/{repository}"
	return []route{
		{"GET /backup-repositories", "listBackupRepositories", clusterViewers, 200, "List registered backup repositories", by((*caller).listRepositories)},
		{"GET" + repository, "getBackupRepository", clusterViewers, 200, "Get a registered backup repository", by((*caller).getRepository)},
		{"GET" + repository + "/backups", "listBackups", clusterViewers, 200, "List backups, by volume and oldest first", byOpening((*caller).listBackups)},
		{"POST" + repository + "/backups", "createBackup", clusterAdmins, 202, "Back up a volume or directory", by((*caller).createBackup)},
		{"DELETE" + repository + "/backups/{backup}", "deleteBackup", clusterAdmins, 204, "Delete a backup", byOpening((*caller).deleteBackup)},
		{"POST" + repository + "/restore", "restoreBackup", clusterAdmins, 202, "Restore a backup to a new volume", byOpening((*caller).restoreBackup)},

		{"GET /backup-schedules", "listBackupSchedules", clusterViewers, 200, "List backup schedules", by((*caller).listBackupSchedules)},
		{"GET /backup-schedules/{schedule}", "getBackupSchedule", clusterViewers, 200, "Get a backup schedule", by((*caller).getBackupSchedule)},
		{"PUT /backup-schedules/{schedule}", "setBackupSchedule", clusterAdmins, 200, "Create or replace a backup schedule", by((*caller).setBackupSchedule)},
		{"DELETE /backup-schedules/{schedule}", "deleteBackupSchedule", clusterAdmins, 204, "Remove a backup schedule, and keep its backups",
			by((*caller).deleteBackupSchedule)},
		{"POST /backup-schedules/{schedule}/run", "runBackupSchedule", clusterAdmins, 202, "Back up all volumes of a schedule now",
			by((*caller).runBackupSchedule)},

		{"GET /mirror-peers", "listMirrorPeers", clusterViewers, 200, "List paired and invited clusters", by((*caller).listMirrorPeers)},
		{"GET /mirror-peers/{peer}", "getMirrorPeer", clusterViewers, 200, "Get a paired or invited cluster", by((*caller).getMirrorPeer)},
		{"GET /mirrors", "listMirrors", clusterViewers, 200, "List mirrors", by((*caller).listMirrors)},
		{"POST /mirrors", "createMirror", clusterAdmins, 201, "Replicate volumes to a peer", by((*caller).createMirror)},
		{"GET /mirrors/{mirror}", "getMirror", clusterViewers, 200, "Get a mirror", by((*caller).getMirror)},
		{"PATCH /mirrors/{mirror}", "updateMirror", clusterAdmins, 200, "Change the interval or bandwidth limit of a mirror", by((*caller).updateMirror)},
		{"DELETE /mirrors/{mirror}", "deleteMirror", clusterAdmins, 204, "Remove a mirror at this site", by((*caller).deleteMirror)},
		{"POST /mirrors/{mirror}/sync", "syncMirror", clusterAdmins, 202, "Replicate all earlier writes now", by((*caller).syncMirror)},
		{"POST /mirrors/{mirror}/demote", "demoteMirror", clusterAdmins, 202, "Close the volumes and send their last writes", by((*caller).demoteMirror)},
		{"POST /mirrors/{mirror}/promote", "promoteMirror", clusterAdmins, 200, "Make this site primary", by((*caller).promoteMirror)},
		{"POST /mirrors/{mirror}/resync", "resyncMirror", clusterAdmins, 200, "Let the peer replace the volumes of this demoted site",
			by((*caller).resyncMirror)},
		{"POST /mirrors/{mirror}/clone", "cloneMirror", clusterAdmins, 200, "Clone the replicated state into a directory", by((*caller).cloneMirror)},
	}
}
