package requestid

import (
	"pstorage/meta/hapb"
	"pstorage/meta/metapb"
	"pstorage/meta/targetpb"
)

// converges stands for the command of a method that takes any number of commands. Each of them
// leads towards the requested state, so a repeat continues where the first attempt stopped. The
// reply is recorded after the last one.
const converges = "reply"

// commands maps each method that carries a request ID to the command that completes it, by the
// command's field name in fsmpb.Command.
var commands = map[string]string{
	metapb.Meta_Create_FullMethodName:          "create",
	metapb.Meta_Remove_FullMethodName:          "remove",
	metapb.Meta_SetAttributes_FullMethodName:   "set_attributes",
	metapb.Meta_Resize_FullMethodName:          "resize",
	metapb.Meta_SetQuota_FullMethodName:        "set_quota",
	metapb.Meta_SetSchedule_FullMethodName:     "set_schedule",
	metapb.Meta_SetIncoming_FullMethodName:     "set_incoming",
	metapb.Meta_SetLength_FullMethodName:       "set_length",
	metapb.Meta_CloseFile_FullMethodName:       "close",
	metapb.Meta_Snapshot_FullMethodName:        converges,
	metapb.Meta_DeleteSnapshot_FullMethodName:  "delete_snapshot",
	metapb.Meta_ProtectSnapshot_FullMethodName: "protect_snapshot",
	metapb.Meta_SwitchSnapshot_FullMethodName:  "switch_snapshot",
	metapb.Meta_Clone_FullMethodName:           "clone",
	metapb.Meta_CloneVolume_FullMethodName:     converges,
	metapb.Meta_SetLabels_FullMethodName:       "set_labels",
	metapb.Meta_Flatten_FullMethodName:         "flatten",
	metapb.Meta_Flattened_FullMethodName:       "flattened",
	metapb.Meta_SetExport_FullMethodName:       "set_export",
	metapb.Meta_DeleteExport_FullMethodName:    "delete_export",

	metapb.Attachments_AttachVolume_FullMethodName: converges,
	metapb.Attachments_DetachVolume_FullMethodName: converges,

	metapb.Hosts_SetMaintenance_FullMethodName: converges,
	metapb.Hosts_RemoveHost_FullMethodName:     converges,
	metapb.Hosts_SetPassword_FullMethodName:    "set_password",

	metapb.Trash_RestoreTrash_FullMethodName: "restore_trash",

	metapb.Files_MakeInode_FullMethodName:    "make_inode",
	metapb.Files_ChangeInode_FullMethodName:  "change_inode",
	metapb.Files_RemoveName_FullMethodName:   "remove_name",
	metapb.Files_Rename_FullMethodName:       "rename",
	metapb.Files_WriteContent_FullMethodName: "write_content",

	metapb.Meta_SetConfig_FullMethodName:       "set_config",
	metapb.Meta_CreateServer_FullMethodName:    "create_server",
	metapb.Meta_RemoveServers_FullMethodName:   converges,
	metapb.Meta_RemoveMds_FullMethodName:       "remove_member",
	metapb.Meta_RevokeNode_FullMethodName:      "revoke_node",
	metapb.Meta_CreateToken_FullMethodName:     "add_token",
	metapb.Meta_RevokeToken_FullMethodName:     "revoke_token",
	metapb.Meta_SetProtection_FullMethodName:   converges,
	metapb.Meta_RotateAuthority_FullMethodName: "rotate_authority",
	metapb.Licenses_SetLicense_FullMethodName:  "set_license",

	metapb.Console_SetConsoleAccount_FullMethodName:    "set_console_account",
	metapb.Console_DeleteConsoleAccount_FullMethodName: "delete_console_account",

	metapb.Automation_CreateApiToken_FullMethodName: "create_api_token",
	metapb.Automation_RevokeApiToken_FullMethodName: "revoke_api_token",
	metapb.Automation_StartTask_FullMethodName:      "start_task",

	metapb.Automation_SetTenantLimits_FullMethodName: "set_tenant_limits",

	metapb.Backups_SetBackupRepository_FullMethodName:    "set_backup_repository",
	metapb.Backups_DeleteBackupRepository_FullMethodName: "delete_backup_repository",
	metapb.Backups_SetBackupSchedule_FullMethodName:      "set_backup_schedule",
	metapb.Backups_DeleteBackupSchedule_FullMethodName:   "delete_backup_schedule",
	metapb.Backups_RunBackupSchedule_FullMethodName:      "run_backup_schedule",
	metapb.Backups_RecordBackups_FullMethodName:          "record_backups",
	metapb.Backups_RecordPrune_FullMethodName:            "record_prune",

	targetpb.Targets_CreateTarget_FullMethodName:     "create_target",
	targetpb.Targets_SetTarget_FullMethodName:        "set_target",
	targetpb.Targets_RegisterTarget_FullMethodName:   "set_target",
	targetpb.Targets_StartTarget_FullMethodName:      "set_target",
	targetpb.Targets_StopTarget_FullMethodName:       "set_target",
	targetpb.Targets_DeleteTarget_FullMethodName:     "delete_target",
	targetpb.Targets_AddLun_FullMethodName:           "add_lun",
	targetpb.Targets_GrowLun_FullMethodName:          "grow_lun",
	targetpb.Targets_RemoveLun_FullMethodName:        "remove_lun",
	targetpb.Targets_CreateAccount_FullMethodName:    "set_account",
	targetpb.Targets_SetAccount_FullMethodName:       "set_account",
	targetpb.Targets_DeleteAccount_FullMethodName:    "delete_account",
	targetpb.Targets_SaveReservations_FullMethodName: "save_reservations",

	hapb.HA_Join_FullMethodName:           "set_serving_node",
	hapb.HA_Drain_FullMethodName:          "set_serving_node",
	hapb.HA_Leave_FullMethodName:          "remove_serving_node",
	hapb.HA_SetResource_FullMethodName:    "set_resource",
	hapb.HA_DeleteResource_FullMethodName: "delete_resource",
	hapb.HA_Move_FullMethodName:           converges,
	hapb.HA_CleanupBroken_FullMethodName:  converges,
}

// Covers tells whether calls of a gRPC method carry a request ID.
func Covers(method string) bool { return commands[method] != "" }

// Converges tells whether a method takes several commands, and is safe to repeat after any of them.
func Converges(method string) bool { return commands[method] == converges }

// Command returns the field name, in fsmpb.Command, of the command that completes a call.
func Command(method string) string { return commands[method] }
