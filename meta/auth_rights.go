package meta

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	grpcpeer "google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"pstorage/meta/hapb"
	"pstorage/meta/metapb"
	"pstorage/meta/mirrorpb"
	"pstorage/meta/scrubpb"
	"pstorage/meta/targetpb"
	"pstorage/meta/trust"
	"pstorage/meta/trust/transport"
)

// The roles that may send a request. One of them is enough.
const (
	mayLook       = trust.Everything
	mayUse        = trust.Client | trust.Admin
	mayChange     = trust.Admin
	mayAddServers = trust.Chunks | trust.Admin
	runsDaemons   = trust.Metadata | trust.Chunks | trust.Client
)

// rights has every request that this server answers. It refuses all others.
var rights = map[string]trust.Roles{
	metapb.Attachments_ListAttachments_FullMethodName: mayLook,
	metapb.Attachments_AttachVolume_FullMethodName:    mayChange,
	metapb.Attachments_DetachVolume_FullMethodName:    mayChange,

	metapb.Meta_List_FullMethodName:              mayLook,
	metapb.Files_FindInode_FullMethodName:        mayLook,
	metapb.Files_ListInodes_FullMethodName:       mayLook,
	metapb.Meta_Lookup_FullMethodName:            mayLook,
	metapb.Meta_Space_FullMethodName:             mayLook,
	metapb.Meta_ListSnapshots_FullMethodName:     mayLook,
	metapb.Meta_ListPending_FullMethodName:       mayLook,
	metapb.Meta_Status_FullMethodName:            mayLook,
	metapb.Meta_ListExports_FullMethodName:       mayLook,
	metapb.Meta_Members_FullMethodName:           mayLook,
	metapb.Meta_ListNodes_FullMethodName:         mayLook,
	metapb.Events_ListEvents_FullMethodName:      mayLook,
	metapb.Licenses_GetLicense_FullMethodName:    mayLook,
	metapb.History_GetHistory_FullMethodName:     mayLook,
	targetpb.Targets_ListTargets_FullMethodName:  mayLook,
	targetpb.Targets_ListAccounts_FullMethodName: mayLook,
	hapb.HA_Status_FullMethodName:                mayLook,
	metapb.Daemons_ListDaemons_FullMethodName:    mayLook,

	metapb.Meta_Open_FullMethodName:                  mayUse,
	metapb.Meta_Renew_FullMethodName:                 mayUse,
	metapb.Meta_Settled_FullMethodName:               mayUse,
	metapb.Meta_CloseFile_FullMethodName:             mayUse,
	metapb.Meta_SetLength_FullMethodName:             mayUse,
	metapb.Meta_SetLabels_FullMethodName:             mayUse,
	metapb.Meta_ReadContent_FullMethodName:           mayUse,
	metapb.Files_OpenInode_FullMethodName:            mayUse,
	metapb.Files_Recall_FullMethodName:               mayUse,
	metapb.Files_RenewOpens_FullMethodName:           mayUse,
	metapb.Files_MakeInode_FullMethodName:            mayUse,
	metapb.Files_ChangeInode_FullMethodName:          mayUse,
	metapb.Files_RemoveName_FullMethodName:           mayUse,
	metapb.Files_Rename_FullMethodName:               mayUse,
	metapb.Files_WriteContent_FullMethodName:         mayUse,
	metapb.Meta_GetPack_FullMethodName:               mayUse,
	metapb.Meta_RecoverPacked_FullMethodName:         mayChange,
	metapb.Meta_GetChunks_FullMethodName:             mayUse,
	metapb.Meta_Allocate_FullMethodName:              mayUse,
	metapb.Meta_Drop_FullMethodName:                  mayUse,
	metapb.Meta_OpenSnapshot_FullMethodName:          mayUse,
	metapb.Meta_Flattened_FullMethodName:             mayUse,
	metapb.Meta_Orders_FullMethodName:                mayUse,
	metapb.Meta_Hold_FullMethodName:                  mayUse,
	metapb.Meta_SnapshotFlushed_FullMethodName:       mayUse,
	targetpb.Targets_Sync_FullMethodName:             mayUse,
	targetpb.Targets_LoadReservations_FullMethodName: mayUse,
	targetpb.Targets_SaveReservations_FullMethodName: mayUse,
	hapb.HA_Attend_FullMethodName:                    mayUse,
	hapb.HA_Join_FullMethodName:                      mayUse,

	metapb.Meta_Create_FullMethodName:              mayChange,
	metapb.Meta_Remove_FullMethodName:              mayChange,
	metapb.Meta_SetAttributes_FullMethodName:       mayChange,
	metapb.Meta_Resize_FullMethodName:              mayChange,
	metapb.Meta_Snapshot_FullMethodName:            mayChange,
	metapb.Captures_Capture_FullMethodName:         mayChange,
	metapb.Meta_DeleteSnapshot_FullMethodName:      mayChange,
	metapb.Meta_ProtectSnapshot_FullMethodName:     mayChange,
	metapb.Meta_CloneVolume_FullMethodName:         mayChange,
	metapb.Meta_Clone_FullMethodName:               mayChange,
	metapb.Meta_SwitchSnapshot_FullMethodName:      mayChange,
	metapb.Meta_Flatten_FullMethodName:             mayChange,
	metapb.Meta_SetIncoming_FullMethodName:         mayChange,
	metapb.Meta_SetSchedule_FullMethodName:         mayChange,
	metapb.Licenses_SetLicense_FullMethodName:      mayChange,
	metapb.Meta_SetQuota_FullMethodName:            mayChange,
	metapb.Meta_SetExport_FullMethodName:           mayChange,
	metapb.Meta_DeleteExport_FullMethodName:        mayChange,
	metapb.Meta_SetConfig_FullMethodName:           mayChange,
	metapb.Meta_RemoveMds_FullMethodName:           mayChange,
	metapb.Meta_RemoveServers_FullMethodName:       mayChange,
	metapb.Meta_RevokeNode_FullMethodName:          mayChange,
	metapb.Meta_CreateToken_FullMethodName:         mayChange,
	metapb.Meta_ListTokens_FullMethodName:          mayChange,
	metapb.Meta_RevokeToken_FullMethodName:         mayChange,
	metapb.Meta_SetProtection_FullMethodName:       mayChange,
	metapb.Meta_RotateAuthority_FullMethodName:     mayChange,
	targetpb.Targets_CreateTarget_FullMethodName:   mayChange,
	targetpb.Targets_SetTarget_FullMethodName:      mayChange,
	targetpb.Targets_DeleteTarget_FullMethodName:   mayChange,
	targetpb.Targets_AddLun_FullMethodName:         mayChange,
	targetpb.Targets_RemoveLun_FullMethodName:      mayChange,
	targetpb.Targets_GrowLun_FullMethodName:        mayChange,
	targetpb.Targets_RegisterTarget_FullMethodName: mayChange,
	targetpb.Targets_StartTarget_FullMethodName:    mayChange,
	targetpb.Targets_StopTarget_FullMethodName:     mayChange,
	targetpb.Targets_CreateAccount_FullMethodName:  mayChange,
	targetpb.Targets_SetAccount_FullMethodName:     mayChange,
	targetpb.Targets_DeleteAccount_FullMethodName:  mayChange,
	hapb.HA_Leave_FullMethodName:                   mayChange,
	hapb.HA_Drain_FullMethodName:                   mayChange,
	hapb.HA_SetResource_FullMethodName:             mayChange,
	hapb.HA_DeleteResource_FullMethodName:          mayChange,
	hapb.HA_Move_FullMethodName:                    mayChange,
	hapb.HA_CleanupBroken_FullMethodName:           mayChange,
	metapb.Daemons_Report_FullMethodName:           mayChange,

	metapb.Console_SetConsoleAccount_FullMethodName:    mayChange,
	metapb.Console_DeleteConsoleAccount_FullMethodName: mayChange,
	metapb.Console_ListConsoleAccounts_FullMethodName:  mayChange,
	metapb.Console_MakeLink_FullMethodName:             mayChange,

	metapb.Automation_ListTasks_FullMethodName:      mayLook,
	metapb.Automation_CreateApiToken_FullMethodName: mayChange,
	metapb.Automation_ListApiTokens_FullMethodName:  mayChange,
	metapb.Automation_RevokeApiToken_FullMethodName: mayChange,
	metapb.Automation_VerifyApiToken_FullMethodName: mayChange,
	metapb.Automation_ClaimKey_FullMethodName:       mayChange,
	metapb.Automation_CompleteKey_FullMethodName:    mayChange,
	metapb.Automation_StartTask_FullMethodName:      mayChange,
	metapb.Automation_UpdateTask_FullMethodName:     mayChange,
	metapb.Automation_CancelTask_FullMethodName:     mayChange,

	metapb.Automation_ListTenantLimits_FullMethodName: mayLook,
	metapb.Automation_SetTenantLimits_FullMethodName:  mayChange,

	metapb.Backups_ListBackupRepositories_FullMethodName: mayLook,
	metapb.Backups_ListBackupSchedules_FullMethodName:    mayLook,
	metapb.Backups_GetBackupAccess_FullMethodName:        mayChange,
	metapb.Backups_SetBackupRepository_FullMethodName:    mayChange,
	metapb.Backups_DeleteBackupRepository_FullMethodName: mayChange,
	metapb.Backups_SetBackupSchedule_FullMethodName:      mayChange,
	metapb.Backups_DeleteBackupSchedule_FullMethodName:   mayChange,
	metapb.Backups_RunBackupSchedule_FullMethodName:      mayChange,
	metapb.Backups_RecordBackups_FullMethodName:          mayChange,
	metapb.Backups_RecordPrune_FullMethodName:            mayChange,
	metapb.Backups_ListRecordedBackups_FullMethodName:    mayLook,
	metapb.Backups_RecordVerification_FullMethodName:     mayChange,

	metapb.Hosts_ListHosts_FullMethodName:      mayLook,
	metapb.Hosts_SetMaintenance_FullMethodName: mayChange,
	metapb.Hosts_RemoveHost_FullMethodName:     mayChange,
	metapb.Hosts_SetPassword_FullMethodName:    mayChange,

	metapb.Trash_ListTrash_FullMethodName:    mayLook,
	metapb.Trash_RestoreTrash_FullMethodName: mayChange,
	metapb.Trash_PurgeTrash_FullMethodName:   mayChange,

	metapb.Jobs_ListJobs_FullMethodName: mayLook,
	metapb.Jobs_Poll_FullMethodName:     mayUse, // only admin hosts get jobs

	metapb.Jobs_GetCopy_FullMethodName:    mayChange,
	metapb.Jobs_OpenCopy_FullMethodName:   mayChange,
	metapb.Jobs_ReportCopy_FullMethodName: mayChange,

	mirrorpb.Mirrors_ListPeers_FullMethodName:    mayLook,
	mirrorpb.Mirrors_ListMirrors_FullMethodName:  mayLook,
	mirrorpb.Mirrors_ListPeerKeys_FullMethodName: mayChange,
	mirrorpb.Mirrors_ChangePeer_FullMethodName:   mayChange,
	mirrorpb.Mirrors_ChangeMirror_FullMethodName: mayChange,

	scrubpb.Scrubs_ListScrubs_FullMethodName:        mayLook,
	scrubpb.Scrubs_ListDivergences_FullMethodName:   mayLook,
	scrubpb.Scrubs_StartScrub_FullMethodName:        mayChange,
	scrubpb.Scrubs_CancelScrub_FullMethodName:       mayChange,
	scrubpb.Scrubs_AcknowledgeLoss_FullMethodName:   mayChange,
	scrubpb.Scrubs_GetDivergence_FullMethodName:     mayChange,
	scrubpb.Scrubs_ResolveDivergence_FullMethodName: mayChange,

	metapb.Meta_CreateServer_FullMethodName:       mayAddServers,
	metapb.ChunkServers_Attach_FullMethodName:     trust.Chunks,
	metapb.ChunkServers_LocatePack_FullMethodName: trust.Chunks,
	metapb.ChunkServers_Starting_FullMethodName:   trust.Chunks,
	metapb.Disks_ReportDisks_FullMethodName:       runsDaemons,
	metapb.Daemons_Attend_FullMethodName:          runsDaemons,

	// The answers to these contain the cluster's key.
	metapb.Meta_JoinMds_FullMethodName:    trust.Metadata,
	metapb.Meta_PresentMds_FullMethodName: trust.Metadata,
}

// permitted checks whether the caller may send a request. A caller on a plain connection has not
// proved its identity, and may send all requests; there are plain connections only as long as the
// cluster is not closed.
func permitted(ctx context.Context, method string) error {
	peer, proven := transport.PeerOf(ctx)
	if !proven {
		return nil
	}
	need, served := rights[method]
	switch {
	case !served:
		return status.Errorf(codes.PermissionDenied, "no role is permitted to call %s", method)
	case !peer.Roles.Any(need):
		return status.Errorf(codes.PermissionDenied,
			"%v is not permitted to do this: it has the roles %v and needs one of %v (list-nodes shows the roles of all hosts)", peer, peer.Roles, need)
	}
	return nil
}

// permitted logs who may not send a request.
func (s *Server) permitted(ctx context.Context, method string) error {
	return s.logRefusal(ctx, permitted(ctx, method))
}

func (s *Server) logRefusal(ctx context.Context, err error) error {
	if caller, known := grpcpeer.FromContext(ctx); status.Code(err) == codes.PermissionDenied && known {
		s.refusals.Say("request refused", caller.Addr, err)
	}
	return err
}

func (s *Server) authorize(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	if err := s.permitted(ctx, info.FullMethod); err != nil {
		return nil, err
	}
	s.copies.tracker(ctx)()
	if err := s.checkClaims(ctx, req); err != nil {
		return nil, err
	}
	return handler(ctx, req)
}

func (s *Server) authorizeStream(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	if err := s.permitted(stream.Context(), info.FullMethod); err != nil {
		return err
	}
	defer s.unauthenticated.enter(stream.Context())()
	markSeen := s.copies.tracker(stream.Context())
	markSeen()
	return handler(srv, &claimStream{ServerStream: &trackedStream{stream, markSeen}, server: s})
}
