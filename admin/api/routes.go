package api

// routes lists every operation with the right that it needs. A route that is open to confined
// tokens must keep to the caller's scope, and needs an entry in tenantBounds (tenants_test.go).
func routes() []route {
	return append([]route{
		{"GET /token", "getToken", viewers, 200, "Describe the token of the request", by((*caller).getToken)},
		{"GET /status", "getStatus", clusterViewers, 200, "Get the health of the cluster", by((*caller).getStatus)},
		{"GET /recovery", "getRecovery", clusterViewers, 200, "List the volumes that are doubtful after mds-recover", by((*caller).getRecovery)},
		{"POST /recovery/accept", "acceptRecovery", clusterAdmins, 200, "Accept the result of mds-recover", by((*caller).acceptRecovery)},
		{"GET /capacity", "getCapacity", viewers, 200, "Get quotas and free space", by((*caller).getCapacity)},
		{"GET /events", "listEvents", viewers, 200, "List events, the oldest first", by((*caller).listEvents)},

		{"GET /directories", "listDirectories", viewers, 200, "List directories", by((*caller).listDirectories)},
		{"POST /directories", "createDirectory", provisioners, 201, "Create a directory", by((*caller).createDirectory)},
		{"GET /directories/{directory}", "getDirectory", viewers, 200, "Get a directory", by((*caller).getDirectory)},
		{"PATCH /directories/{directory}", "updateDirectory", admins, 200, "Set the quota and attributes of a directory", by((*caller).updateDirectory)},
		{"DELETE /directories/{directory}", "deleteDirectory", provisioners, 204, "Delete an empty directory", by((*caller).deleteDirectory)},
		{"PATCH /directories/{directory}/tenant-limits", "setTenantLimits", clusterAdmins, 200, "Set tenant limits", by((*caller).setTenantLimits)},

		{"GET /volumes", "listVolumes", viewers, 200, "List volumes", by((*caller).listVolumes)},
		{"POST /volumes", "createVolume", provisioners, 201, "Create a volume", by((*caller).createVolume)},
		{"GET /volumes/{volume}", "getVolume", viewers, 200, "Get a volume", by((*caller).getVolume)},
		{"PATCH /volumes/{volume}", "updateVolume", provisioners, 200, "Set the attributes and labels of a volume", by((*caller).updateVolume)},
		{"DELETE /volumes/{volume}", "deleteVolume", provisioners, 204, "Delete a volume with its data and snapshots", by((*caller).deleteVolume)},
		{"POST /volumes/{volume}/resize", "resizeVolume", provisioners, 200, "Enlarge a volume", by((*caller).resizeVolume)},
		{"POST /volumes/{volume}/rename", "renameVolume", provisioners, 200, "Rename or move a volume", by((*caller).renameVolume)},
		{"POST /volumes/{volume}/clone", "cloneVolume", provisioners, 201, "Clone the current data of a volume", by((*caller).cloneVolume)},
		{"POST /volumes/{volume}/rollback", "rollBackVolume", provisioners, 200, "Roll a volume back to a snapshot", by((*caller).rollBackVolume)},
		{"POST /volumes/{volume}/flatten", "flattenVolume", provisioners, 202, "Make a clone independent of its source", by((*caller).flattenVolume)},
		{"POST /volumes/{volume}/acknowledge-loss", "acknowledgeLoss", clusterAdmins, 200, "Accept the loss of data", by((*caller).acknowledgeLoss)},
		{"POST /volumes/{volume}/recover-packed", "recoverPacked", clusterAdmins, 200, "Start to recover lost blocks as they were packed",
			by((*caller).recoverPacked)},
		{"POST /volumes/{volume}/recover-outdated", "recoverOutdated", clusterAdmins, 200, "Continue from outdated replicas, and list what remains",
			by((*caller).recoverOutdated)},
		{"GET /volumes/{volume}/usage", "getVolumeUsage", viewers, 200, "Measure the exact space of a volume", byScan((*caller).getVolumeUsage)},
		{"GET /volumes/{volume}/snapshot-usage", "listSnapshotUsage", viewers, 200, "Measure the exact space of each snapshot of a volume",
			byScan((*caller).listSnapshotUsage)},

		{"GET /trash", "listTrash", viewers, 200, "List the trash, the oldest first", by((*caller).listTrash)},
		{"GET /trash/{entry}", "getTrashEntry", viewers, 200, "Get an entry of the trash", by((*caller).getTrashEntry)},
		{"POST /trash/{entry}/restore", "restoreTrashEntry", provisioners, 200, "Restore a volume from the trash", by((*caller).restoreTrashEntry)},
		{"DELETE /trash/{entry}", "purgeTrashEntry", admins, 204, "Delete an entry of the trash permanently", by((*caller).purgeTrashEntry)},

		{"GET /schedules", "listSchedules", viewers, 200, "List snapshot schedules", by((*caller).listSchedules)},
		{"GET /schedules/{volume}", "getSchedule", viewers, 200, "Get the snapshot schedule of a volume", by((*caller).getSchedule)},
		{"PUT /schedules/{volume}", "setSchedule", provisioners, 200, "Schedule snapshots and set their retention", by((*caller).setSchedule)},
		{"DELETE /schedules/{volume}", "deleteSchedule", provisioners, 204, "Stop taking scheduled snapshots", by((*caller).deleteSchedule)},

		{"GET /snapshots", "listSnapshots", viewers, 200, "List snapshots", by((*caller).listSnapshots)},
		{"POST /snapshots", "createSnapshot", provisioners, 201, "Take a snapshot", by((*caller).createSnapshot)},
		{"GET /snapshots/{snapshot}", "getSnapshot", viewers, 200, "Get a snapshot", by((*caller).getSnapshot)},
		{"PATCH /snapshots/{snapshot}", "updateSnapshot", provisioners, 200, "Set the protection and labels of a snapshot", by((*caller).updateSnapshot)},
		{"DELETE /snapshots/{snapshot}", "deleteSnapshot", provisioners, 204, "Delete a snapshot", by((*caller).deleteSnapshot)},
		{"POST /snapshots/{snapshot}/clone", "cloneSnapshot", provisioners, 201, "Create a volume from a snapshot", by((*caller).cloneSnapshot)},

		{"GET /snapshot-groups", "listSnapshotGroups", viewers, 200, "List snapshot groups", by((*caller).listGroups)},
		{"POST /snapshot-groups", "createSnapshotGroup", provisioners, 201, "Take snapshots of several volumes at one moment", by((*caller).createGroup)},
		{"GET /snapshot-groups/{group}", "getSnapshotGroup", viewers, 200, "Get a snapshot group", by((*caller).getGroup)},
		{"DELETE /snapshot-groups/{group}", "deleteSnapshotGroup", provisioners, 204, "Delete the snapshots of a group", by((*caller).deleteGroup)},

		{"GET /attachments", "listAttachments", viewers, 200, "List attachments", by((*caller).listAttachments)},
		{"POST /attachments", "attachVolume", provisioners, 201, "Attach a volume to a host", by((*caller).attachVolume)},
		{"DELETE /attachments/{volume}/{host}", "detachVolume", provisioners, 200, "Detach a volume and fence the host", by((*caller).detachVolume)},

		{"GET /exports", "listExports", viewers, 200, "List NBD exports", by((*caller).listExports)},
		{"POST /exports", "createExport", provisioners, 201, "Export a volume or snapshot over NBD", by((*caller).createExport)},
		{"GET /exports/{export}", "getExport", viewers, 200, "Get an NBD export", by((*caller).getExport)},
		{"PUT /exports/{export}", "replaceExport", provisioners, 200, "Replace the settings of an NBD export", by((*caller).replaceExport)},
		{"DELETE /exports/{export}", "deleteExport", provisioners, 204, "Delete an NBD export and its restrictions", by((*caller).deleteExport)},
		{"DELETE /exports/{export}/blocked/{client}", "unblockNBDClient", clusterAdmins, 204, "Unblock the NBD clients of an address", by((*caller).unblockClient)},

		{"GET /claims", "listClaims", viewers, 200, "List the claims of NBD, iSCSI and NVMe clients", by((*caller).listClaims)},
		{"DELETE /claims/{name}/{client}", "clearClaims", provisioners, 204, "Clear the claims of a client that has stopped", by((*caller).clearClaims)},

		{"GET /targets", "listTargets", clusterViewers, 200, "List iSCSI targets and NVMe subsystems", by((*caller).listTargets)},
		{"POST /targets", "createTarget", clusterAdmins, 201, "Create a target or subsystem on this server's host", by((*caller).createTarget)},
		{"GET /targets/{target}", "getTarget", clusterViewers, 200, "Get a target or subsystem", by((*caller).getTarget)},
		{"PATCH /targets/{target}", "updateTarget", clusterAdmins, 200, "Change a target or subsystem", by((*caller).updateTarget)},
		{"DELETE /targets/{target}", "deleteTarget", clusterAdmins, 204, "Delete a target and the volumes that are not kept", by((*caller).deleteTarget)},
		{"POST /targets/{target}/start", "startTarget", clusterAdmins, 200, "Start a target or subsystem", by((*caller).startTarget)},
		{"POST /targets/{target}/stop", "stopTarget", clusterAdmins, 200, "Stop a target or subsystem", by((*caller).stopTarget)},
		{"POST /targets/{target}/move", "moveTarget", clusterAdmins, 200, "Move a target or subsystem to another host", by((*caller).moveTarget)},
		{"POST /targets/{target}/luns", "addLUN", clusterAdmins, 201, "Add a volume to a target as a LUN", by((*caller).addLUN)},
		{"DELETE /targets/{target}/luns/{lun}", "removeLUN", clusterAdmins, 200, "Remove a LUN, and delete its volume unless it is kept", by((*caller).removeLUN)},

		{"GET /chap-accounts", "listCHAPAccounts", clusterViewers, 200, "List CHAP accounts", by((*caller).listCHAPAccounts)},
		{"POST /chap-accounts", "createCHAPAccount", clusterAdmins, 201, "Create a CHAP account", by((*caller).createCHAPAccount)},
		{"GET /chap-accounts/{account}", "getCHAPAccount", clusterViewers, 200, "Get a CHAP account", by((*caller).getCHAPAccount)},
		{"PATCH /chap-accounts/{account}", "updateCHAPAccount", clusterAdmins, 200, "Change a CHAP password", by((*caller).updateCHAPAccount)},
		{"DELETE /chap-accounts/{account}", "deleteCHAPAccount", clusterAdmins, 204, "Delete an unused CHAP account", by((*caller).deleteCHAPAccount)},

		{"GET /hosts", "listHosts", clusterViewers, 200, "List the hosts that store or serve volumes", by((*caller).listHosts)},
		{"GET /hosts/{host}", "getHost", clusterViewers, 200, "Get a host", by((*caller).getHost)},
		{"POST /hosts/{host}/drain", "drainHost", clusterAdmins, 202, "Move all targets and exports off a host", by((*caller).drainHost)},
		{"POST /hosts/{host}/undrain", "undrainHost", clusterAdmins, 200, "Let a host serve targets and exports again", by((*caller).undrainHost)},
		{"GET /hosts/{host}/status", "getHostStatus", clusterViewers, 200, "Get a host's daemons, maintenance and removal", by((*caller).getHostStatus)},
		{"PUT /hosts/{host}/maintenance", "startMaintenance", clusterAdmins, 202, "Put a host into maintenance", by((*caller).startMaintenance)},
		{"DELETE /hosts/{host}/maintenance", "endMaintenance", clusterAdmins, 202, "Return a host to service", by((*caller).endMaintenance)},
		{"PUT /hosts/{host}/removal", "removeHost", clusterAdmins, 202, "Remove a host permanently", by((*caller).removeHost)},
		{"DELETE /hosts/{host}/removal", "cancelHostRemoval", clusterAdmins, 200, "Cancel the removal of a host", by((*caller).cancelHostRemoval)},
		{"POST /hosts/{host}/disks/{disk}/acknowledge", "acknowledgeDisk", clusterAdmins, 200, "Accept a disk's S.M.A.R.T. warning",
			by((*caller).acknowledgeDisk)},

		{"GET /tasks", "listTasks", viewers, 200, "List tasks, the oldest first", by((*caller).listTasks)},
		{"GET /tasks/{task}", "getTask", viewers, 200, "Get a task", by((*caller).getTask)},
		{"POST /tasks/{task}/cancel", "cancelTask", provisioners, 200, "Cancel a task", by((*caller).cancelTask)},
	}, append(hostGroupRoutes(), protectionRoutes()...)...)
}
