package meta

import (
	"pstorage/meta/hapb"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/mirrorpb"
	"pstorage/meta/scrubpb"
	"pstorage/meta/services/ha"
	"pstorage/meta/services/targets"
	"pstorage/meta/targetpb"
	"pstorage/meta/trust"
)

// callTable has a row for every call that this server answers, by its gRPC method. The columns are
// roles, command, replay, event and tenant check (callRow).
var callTable = byMethod(map[string]map[string]callRow{
	metapb.Meta_ServiceDesc.ServiceName: {
		"List":          reads(mayLook),
		"Lookup":        reads(mayLook),
		"ReadContent":   reads(mayUse),
		"GetChunks":     reads(mayUse),
		"GetPack":       reads(mayUse),
		"Space":         reads(mayLook),
		"ListSnapshots": reads(mayLook),
		"OpenSnapshot":  reads(mayUse),
		"ListPending":   reads(mayLook),
		"Orders":        reads(mayUse),
		"Status":        reads(mayLook),
		"ListExports":   reads(mayLook),
		"Members":       reads(mayLook),
		"ListNodes":     reads(mayLook),
		"ListTokens":    reads(mayChange),

		"Create":          {mayChange, "create", byLeader(leader.ReplayFile), logs(createEvent), leader.TenantCreate},
		"Remove":          {mayChange, "remove", emptyReply, logs(removeEvent), leader.TenantRemove},
		"SetAttributes":   {mayChange, "set_attributes", byLeader(leader.ReplayFile), logs(setAttributesEvent), leader.TenantAttributes},
		"SetLabels":       {mayUse, "set_labels", byLeader(leader.ReplayLabels), noEvent, unchecked},
		"Resize":          {mayChange, "resize", byLeader(leader.ReplayFile), logs(resizeEvent), leader.TenantResize},
		"Open":            {mayUse, versioned, noReplay, noEvent, unchecked},
		"Renew":           {mayUse, versioned, noReplay, noEvent, unchecked},
		"Settled":         {mayUse, versioned, noReplay, noEvent, unchecked},
		"CloseFile":       {mayUse, "close", emptyReply, noEvent, unchecked},
		"SetLength":       {mayUse, "set_length", byLeader(leader.ReplayFile), noEvent, unchecked},
		"RecoverPacked":   {mayChange, converges, storedReply, noEvent, unchecked},
		"Allocate":        {mayUse, versioned, noReplay, noEvent, unchecked},
		"Drop":            {mayUse, versioned, noReplay, noEvent, unchecked},
		"Snapshot":        {mayChange, converges, storedReply, logs(snapshotEvent), leader.TenantSnapshot},
		"DeleteSnapshot":  {mayChange, "delete_snapshot", emptyReply, logs(deleteSnapshotEvent), unchecked},
		"ProtectSnapshot": {mayChange, "protect_snapshot", byLeader(leader.ReplayProtection), noEvent, leader.TenantProtect},
		"Clone":           {mayChange, "clone", byLeader(leader.ReplayFile), logs(cloneEvent), leader.TenantClone},
		"CloneVolume":     {mayChange, converges, storedReply, logs(cloneEvent), leader.TenantClone},
		"SwitchSnapshot":  {mayChange, "switch_snapshot", byLeader(leader.ReplayFile), logs(switchSnapshotEvent), leader.TenantRollback},
		"Flatten":         {mayChange, "flatten", byLeader(leader.ReplayFile), noEvent, unchecked},
		"Flattened":       {mayUse, "flattened", emptyReply, noEvent, unchecked},
		"SetIncoming":     {mayChange, "set_incoming", byLeader(leader.ReplayFile), noEvent, unchecked},
		"SetSchedule":     {mayChange, "set_schedule", byLeader(leader.ReplayFile), noEvent, leader.TenantSchedule},
		"SetQuota":        {mayChange, "set_quota", byLeader(leader.ReplayFile), logs(setQuotaEvent), unchecked},
		"Hold":            {mayUse, versioned, noReplay, noEvent, unchecked},
		"SnapshotFlushed": {mayUse, versioned, noReplay, noEvent, unchecked},
		"SetExport":       {mayChange, "set_export", byLeader(leader.ReplayExport), noEvent, leader.TenantExport},
		"DeleteExport":    {mayChange, "delete_export", emptyReply, noEvent, unchecked},
		"SetConfig":       {mayChange, "set_config", byLeader(leader.ReplayConfig), noEvent, unchecked},
		"CreateServer":    {mayAddServers, "create_server", byLeader(leader.ReplayServer), logs(createServerEvent), unchecked},
		// The replies to these two contain the cluster's key. JoinMds has a nonce of its own.
		"JoinMds":         {trust.Metadata, idempotent, noReplay, logs(joinMdsEvent), unchecked},
		"PresentMds":      {trust.Metadata, report, noReplay, noEvent, unchecked},
		"RemoveMds":       {mayChange, "remove_member", replayRemoveMds, logs(removeMdsEvent), unchecked},
		"RevokeNode":      {mayChange, "revoke_node", replayRevokeNode, logs(revokeNodeEvent), unchecked},
		"CreateToken":     {mayChange, "add_token", emptyReply, logs(createTokenEvent), unchecked},
		"RevokeToken":     {mayChange, "revoke_token", emptyReply, logs(revokeTokenEvent), unchecked},
		"RotateAuthority": {mayChange, "rotate_authority", emptyReply, noEvent, unchecked},
		"SetProtection":   {mayChange, converges, storedReply, logs(setProtectionEvent), unchecked},
		"RemoveServers":   {mayChange, converges, storedReply, logs(removeServersEvent), unchecked},

		"BindNbdClient":    {mayUse, idempotent, noReplay, noEvent, unchecked},
		"UnbindNbdClient":  {mayUse, idempotent, noReplay, noEvent, unchecked},
		"ListClaims":       reads(mayLook),
		"ClearClaims":      {mayChange, idempotent, noReplay, logs(clearClaimsEvent), unchecked},
		"UnblockNbdClient": {mayChange, "unbind_nbd_client", emptyReply, logs(unblockNbdClientEvent), unchecked},
	},
	metapb.Attachments_ServiceDesc.ServiceName: {
		"ListAttachments": reads(mayLook),
		"AttachVolume":    {mayChange, converges, storedReply, logs(attachVolumeEvent), unchecked},
		"DetachVolume":    {mayChange, converges, storedReply, logs(detachVolumeEvent), unchecked},
	},
	metapb.Automation_ServiceDesc.ServiceName: {
		"ListApiTokens":    reads(mayChange),
		"VerifyApiToken":   reads(mayChange),
		"ListTasks":        reads(mayLook),
		"ListTenantLimits": reads(mayLook),

		"CreateApiToken":  {mayChange, "create_api_token", replayAPIToken, logs(createAPITokenEvent), unchecked},
		"RevokeApiToken":  {mayChange, "revoke_api_token", emptyReply, logs(revokeAPITokenEvent), unchecked},
		"ClaimKey":        {mayChange, idempotent, noReplay, noEvent, unchecked},
		"CompleteKey":     {mayChange, idempotent, noReplay, noEvent, unchecked},
		"StartTask":       {mayChange, "start_task", byLeader(leader.ReplayTask), logs(startTaskEvent), leader.TenantTask},
		"UpdateTask":      {mayChange, idempotent, noReplay, noEvent, unchecked},
		"CancelTask":      {mayChange, idempotent, noReplay, logs(cancelTaskEvent), unchecked},
		"SetTenantLimits": {mayChange, "set_tenant_limits", emptyReply, logs(setTenantLimitsEvent), unchecked},
	},
	metapb.Backups_ServiceDesc.ServiceName: {
		"ListBackupRepositories": reads(mayLook),
		"GetBackupAccess":        reads(mayChange),
		"ListBackupSchedules":    reads(mayLook),
		"ListRecordedBackups":    reads(mayLook),

		"SetBackupRepository":    {mayChange, "set_backup_repository", emptyReply, logs(setBackupRepositoryEvent), unchecked},
		"DeleteBackupRepository": {mayChange, "delete_backup_repository", emptyReply, logs(deleteBackupRepositoryEvent), unchecked},
		"SetBackupSchedule":      {mayChange, "set_backup_schedule", emptyReply, logs(setBackupScheduleEvent), unchecked},
		"DeleteBackupSchedule":   {mayChange, "delete_backup_schedule", emptyReply, logs(deleteBackupScheduleEvent), unchecked},
		"RunBackupSchedule":      {mayChange, "run_backup_schedule", emptyReply, logs(runBackupScheduleEvent), unchecked},
		"RecordBackups":          {mayChange, "record_backups", emptyReply, logs(recordBackupsEvent), unchecked},
		"RecordPrune":            {mayChange, "record_prune", emptyReply, noEvent, unchecked},
		"RecordVerification":     {mayChange, idempotent, noReplay, noEvent, unchecked},
	},
	metapb.Captures_ServiceDesc.ServiceName: {
		// A repeat takes new snapshots, and its caller deletes those of earlier calls.
		"Capture": {mayChange, idempotent, noReplay, noEvent, unchecked},
	},
	metapb.ChunkServers_ServiceDesc.ServiceName: {
		"LocatePack": reads(trust.Chunks),
		"Attach":     {trust.Chunks, report, noReplay, noEvent, unchecked},
		"Starting":   {trust.Chunks, report, noReplay, noEvent, unchecked},
	},
	metapb.Console_ServiceDesc.ServiceName: {
		"ListConsoleAccounts":  reads(mayChange),
		"SetConsoleAccount":    {mayChange, "set_console_account", byLeader(leader.ReplayConsoleAccount), logs(setConsoleAccountEvent), unchecked},
		"DeleteConsoleAccount": {mayChange, "delete_console_account", emptyReply, logs(deleteConsoleAccountEvent), unchecked},
		"MakeLink":             {mayChange, noChange, noReplay, logs(makeLinkEvent), unchecked},
	},
	metapb.Daemons_ServiceDesc.ServiceName: {
		"ListDaemons": reads(mayLook),

		"CheckRepository": reads(mayChange),
		"ConfirmStop":     {runsDaemons, report, noReplay, noEvent, unchecked},

		"Report": reads(mayChange),
		"Attend": {runsDaemons, report, noReplay, noEvent, unchecked},
	},
	metapb.Disks_ServiceDesc.ServiceName: {
		"AcknowledgeDisk": {mayChange, converges, storedReply, logs(acknowledgeDiskEvent), unchecked},
		"ReportDisks":     {runsDaemons, report, noReplay, noEvent, unchecked},
	},
	metapb.Events_ServiceDesc.ServiceName: {
		"ListEvents": reads(mayLook),
	},
	metapb.Files_ServiceDesc.ServiceName: {
		"FindInode":    reads(mayLook),
		"ListInodes":   reads(mayLook),
		"MakeInode":    {mayUse, "make_inode", byLeader(leader.ReplayInode), noEvent, unchecked},
		"ChangeInode":  {mayUse, "change_inode", byLeader(leader.ReplayInode), noEvent, unchecked},
		"RemoveName":   {mayUse, "remove_name", emptyReply, logs(removeNameEvent), unchecked},
		"Rename":       {mayUse, "rename", emptyReply, logs(renameEvent), leader.TenantRename},
		"WriteContent": {mayUse, "write_content", byLeader(leader.ReplayInode), noEvent, unchecked},
		"OpenInode":    {mayUse, inMemory, noReplay, noEvent, unchecked},
		"RenewOpens":   {mayUse, inMemory, noReplay, noEvent, unchecked},
		"Recall":       {mayUse, inMemory, noReplay, noEvent, unchecked},
	},
	hapb.HA_ServiceDesc.ServiceName: {
		"Status":         reads(mayLook),
		"Attend":         {mayUse, report, noReplay, noEvent, unchecked},
		"Join":           {mayUse, "set_serving_node", byHA(ha.ReplayJoin), logs(joinNodeEvent), unchecked},
		"Leave":          {mayChange, "remove_serving_node", emptyReply, logs(leaveNodeEvent), unchecked},
		"Drain":          {mayChange, "set_serving_node", byHA(ha.ReplayDrain), logs(drainNodeEvent), unchecked},
		"SetResource":    {mayChange, "set_resource", byHA(ha.ReplayResource), logs(setResourceEvent), unchecked},
		"DeleteResource": {mayChange, "delete_resource", emptyReply, logs(deleteResourceEvent), unchecked},
		"Move":           {mayChange, converges, storedReply, noEvent, unchecked},
		"CleanupBroken":  {mayChange, converges, storedReply, noEvent, unchecked},
	},
	metapb.History_ServiceDesc.ServiceName: {
		"GetHistory": reads(mayLook),
	},
	metapb.Hosts_ServiceDesc.ServiceName: {
		"ListHosts":      reads(mayLook),
		"SetMaintenance": {mayChange, converges, storedReply, logs(setMaintenanceEvent), unchecked},
		"RemoveHost":     {mayChange, converges, storedReply, logs(removeHostEvent), unchecked},
		"SetPassword":    {mayChange, "set_password", emptyReply, logs(setPasswordEvent), unchecked},
		"ListDiskKeys":   reads(mayLook),
		"RecordDiskKey":  {mayChange, idempotent, noReplay, noEvent, unchecked},
		"CheckPort":      reads(mayChange | runsDaemons),
		"ShutDown":       {mayChange, idempotent, noReplay, noEvent, unchecked},
	},
	metapb.Jobs_ServiceDesc.ServiceName: {
		"ListJobs": reads(mayLook),
		// Only admin hosts get jobs.
		"Poll":       {mayUse, inMemory, noReplay, noEvent, unchecked},
		"GetCopy":    {mayChange, inMemory, noReplay, noEvent, unchecked},
		"OpenCopy":   {mayChange, versioned, noReplay, noEvent, unchecked},
		"ReportCopy": {mayChange, inMemory, noReplay, noEvent, unchecked},
	},
	metapb.Licenses_ServiceDesc.ServiceName: {
		"GetLicense": reads(mayLook),
		"SetLicense": {mayChange, "set_license", byLeader(leader.ReplayLicense), logs(setLicenseEvent), unchecked},
	},
	mirrorpb.Mirrors_ServiceDesc.ServiceName: {
		"ListPeers":    reads(mayLook),
		"ListPeerKeys": reads(mayChange),
		"ListMirrors":  reads(mayLook),
		"ChangePeer":   {mayChange, versioned, noReplay, logs(changePeerEvent), unchecked},
		"ChangeMirror": {mayChange, versioned, noReplay, logs(changeMirrorEvent), unchecked},
	},
	metapb.Reviews_ServiceDesc.ServiceName: {
		"GetReview":    reads(mayLook),
		"AcceptReview": {mayChange, idempotent, noReplay, noEvent, unchecked},
	},
	scrubpb.Scrubs_ServiceDesc.ServiceName: {
		"ListScrubs":        reads(mayLook),
		"ListDivergences":   reads(mayLook),
		"GetDivergence":     reads(mayChange),
		"StartScrub":        {mayChange, idempotent, noReplay, noEvent, unchecked},
		"CancelScrub":       {mayChange, idempotent, noReplay, noEvent, unchecked},
		"ResolveDivergence": {mayChange, idempotent, noReplay, noEvent, unchecked},
		"AcknowledgeLoss":   {mayChange, converges, storedReply, noEvent, unchecked},
	},
	targetpb.Targets_ServiceDesc.ServiceName: {
		"ListTargets":      reads(mayLook),
		"ListAccounts":     reads(mayLook),
		"LoadReservations": reads(mayUse),
		"CreateTarget":     {mayChange, "create_target", byTargets(targets.ReplayTarget), logs(createTargetEvent), unchecked},
		"SetTarget":        {mayChange, "set_target", byTargets(targets.ReplayTarget), logs(setTargetEvent), unchecked},
		"DeleteTarget":     {mayChange, "delete_target", emptyReply, logs(deleteTargetEvent), unchecked},
		"AddLun":           {mayChange, "add_lun", byTargets(targets.ReplayTarget), logs(addLunEvent), unchecked},
		"RemoveLun":        {mayChange, "remove_lun", byTargets(targets.ReplayTarget), logs(removeLunEvent), unchecked},
		"GrowLun":          {mayChange, "grow_lun", byTargets(targets.ReplayTarget), noEvent, unchecked},
		"SetLun":           {mayChange, "set_lun", byTargets(targets.ReplayTarget), logs(setLunEvent), unchecked},
		"ListHostGroups":   reads(mayLook),
		"SetHostGroup":     {mayChange, "set_host_group", byTargets(targets.ReplayHostGroup), logs(setHostGroupEvent), unchecked},
		"DeleteHostGroup":  {mayChange, "delete_host_group", emptyReply, logs(deleteHostGroupEvent), unchecked},
		"RegisterTarget":   {mayChange, "set_target", byTargets(targets.ReplayTarget), logs(registerTargetEvent), unchecked},
		"StartTarget":      {mayChange, "set_target", byTargets(targets.ReplayTarget), logs(startTargetEvent), unchecked},
		"StopTarget":       {mayChange, "set_target", byTargets(targets.ReplayStop), logs(stopTargetEvent), unchecked},
		"CreateAccount":    {mayChange, "set_account", byTargets(targets.ReplayAccount), logs(accountEvent), unchecked},
		"SetAccount":       {mayChange, "set_account", byTargets(targets.ReplayAccount), logs(accountEvent), unchecked},
		"DeleteAccount":    {mayChange, "delete_account", emptyReply, logs(deleteAccountEvent), unchecked},
		"Sync":             {mayUse, report, noReplay, noEvent, unchecked},
		"SaveReservations": {mayUse, "save_reservations", byTargets(targets.ReplayReservations), noEvent, unchecked},
	},
	metapb.Trash_ServiceDesc.ServiceName: {
		"ListTrash":    reads(mayLook),
		"RestoreTrash": {mayChange, "restore_trash", byLeader(leader.ReplayFile), logs(restoreTrashEvent), leader.TenantRestore},
		"PurgeTrash":   {mayChange, idempotent, noReplay, logs(purgeTrashEvent), unchecked},
	},
})
