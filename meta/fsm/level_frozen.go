package fsm

import (
	"slices"

	"google.golang.org/protobuf/reflect/protoreflect"

	"pstorage/meta/fsm/fsmpb"
)

// This file has the levels of the released commands and fields whose numbers are below
// firstNumbered. Nothing is added to it, and nothing in it may change: all versions must refuse the
// same entries of a log.

// provisioningLevel: volumes have the attributes of Serving, labels and UUIDs chosen by their
// creators, and can be cloned in one step (SetLabels, and the fields in usesProvisioning).
const provisioningLevel = 12

// newer has the commands of a level above the first, by their number in the Command message.
var newer = map[protoreflect.FieldNumber]uint64{80: hostLevel, 90: generationLevel, 240: requestLevel,
	110: trustLevel, 111: trustLevel, 112: trustLevel, 113: trustLevel, 114: trustLevel, 115: trustLevel,
	116: machineLevel, 117: rotationLevel, 230: accessLevel,
	130: fileLevel, 131: fileLevel, 132: fileLevel, 133: fileLevel, 134: fileLevel, 135: fileLevel,
	150: servingLevel, 151: servingLevel, 152: servingLevel, 153: servingLevel, 154: servingLevel,
	440: mirrorLevel, 441: mirrorLevel,
	170: eventLevel, 180: sampleLevel, 190: consoleLevel, 191: consoleLevel, 200: licenseLevel,
	420: backupLevel, 421: backupLevel, 422: backupLevel, 423: backupLevel, 424: backupLevel, 425: backupLevel, 426: backupLevel,
	320: attachmentLevel}

// frozenLevel returns the level of a command that has no field from firstNumbered on.
func frozenLevel(c *fsmpb.Command) uint64 {
	if usesTenants(c) {
		return tenantLevel
	}
	if usesCompaction(c) {
		return compactionLevel
	}
	if len(c.GetSetAttributes().GetInherit()) > 0 {
		return InheritLevel
	}
	if usesScrubbing(c) {
		return scrubLevel
	}
	if usesAutomation(c) {
		return automationLevel
	}
	if usesProvisioning(c) {
		return provisioningLevel
	}
	if usesDeferral(c) {
		return deferralLevel
	}
	if usesAccessFields(c) {
		return accessLevel
	}
	if slices.ContainsFunc(c.GetTakeSnapshots().GetFiles(), func(f *fsmpb.TakeSnapshot) bool { return f.Snapshot.GetGroup() != 0 }) {
		return groupLevel
	}
	if c.GetRequest() != nil {
		return max(requestLevel, commandLevel(c))
	}
	return commandLevel(c)
}

func commandLevel(c *fsmpb.Command) uint64 {
	if u := c.GetUpdateServer(); u != nil && (u.Location != nil || u.Generation != nil) {
		return generationLevel
	}
	if slices.ContainsFunc(c.GetServersChanged().GetServers(), func(s *fsmpb.ServerChanged) bool { return s.Beats > 0 }) {
		return beatsLevel
	}
	if c.GetGrant().GetHolder().GetHostId() != "" {
		return attachmentLevel
	}
	if g := c.GetGrant(); g.GetReadOnly() || g.GetResumes() != 0 || c.GetClose().GetUnchanged() {
		return dataEpochLevel
	}
	if c.GetGrant().GetHolder().GetLengths() || slices.ContainsFunc(c.GetTakeSnapshots().GetFiles(), func(f *fsmpb.TakeSnapshot) bool { return f.Length != nil }) {
		return fileLevel
	}
	if len(c.GetSetServingNode().GetAttendance().GetConnections()) > 0 {
		return connectionLevel
	}
	if c.GetAddLun().GetVolume() != nil {
		return keptLevel
	}
	if c.GetAddLun().GetDisk() != "" {
		return diskLevel
	}
	if c.GetGrant().GetInitiators() || c.GetSaveReservations().GetKnown() != nil {
		return initiatorLevel
	}
	if c.GetSaveReservations().GetOutsiders() != nil {
		return outsiderLevel
	}
	if c.GetSetExport().GetExport().GetAddress() != "" {
		return servingLevel
	}
	if c.GetAdmitNode().GetNode().GetGeneration() > 0 {
		return rotationLevel
	}
	if field := commandField(c); field != nil && newer[field.Number()] > 0 {
		return newer[field.Number()]
	}
	return FirstLevel
}

// usesTenants reports whether a command needs tenantLevel.
func usesTenants(c *fsmpb.Command) bool {
	return c.GetSetTenantLimits() != nil || c.GetSetExport().GetExport().GetByTenant() || c.GetDeleteExport().GetByTenant() ||
		slices.ContainsFunc(c.GetRecordEvents().GetEvents(), func(e *fsmpb.Event) bool { return e.GetTenant() != "" })
}

// usesCompaction reports whether a command needs compactionLevel.
func usesCompaction(c *fsmpb.Command) bool {
	temporary := func(f *fsmpb.TakeSnapshot) bool { return f.Snapshot.GetImplicit() && f.Snapshot.Clone == nil }
	return slices.ContainsFunc(c.GetTakeSnapshots().GetFiles(), temporary) || c.GetGrant().GetHolder().GetChecksDeletion()
}

func usesScrubbing(c *fsmpb.Command) bool {
	m := c.GetChangeMirror()
	return c.GetSetScrubState() != nil || c.GetSetDivergence() != nil || m.GetGeneration() != 0 || m.GetStamp() != nil
}

// usesAutomation reports whether a command needs automationLevel.
func usesAutomation(c *fsmpb.Command) bool {
	switch c.Command.(type) {
	case *fsmpb.Command_CreateApiToken, *fsmpb.Command_RevokeApiToken, *fsmpb.Command_ClaimKey, *fsmpb.Command_CompleteKey,
		*fsmpb.Command_StartTask, *fsmpb.Command_UpdateTask:
		return true
	}
	token := c.GetAddToken().GetToken()
	return c.Precondition != nil || len(c.GetRequest().GetClaim()) > 0 || token.GetReusable() || token.GetUses() > 0
}

// usesProvisioning reports whether a command needs provisioningLevel.
func usesProvisioning(c *fsmpb.Command) bool {
	switch c := c.Command.(type) {
	case *fsmpb.Command_SetLabels:
		return true
	case *fsmpb.Command_SetAttributes:
		return setsServing(c.SetAttributes.GetAttributes())
	case *fsmpb.Command_AddLun:
		return setsServing(c.AddLun.GetAttributes())
	case *fsmpb.Command_Create:
		return setsServing(c.Create.GetAttributes()) || c.Create.GetCreation() != nil || len(c.Create.GetLabels()) > 0
	case *fsmpb.Command_Clone:
		return setsServing(c.Clone.GetAttributes()) || c.Clone.GetCreation() != nil || len(c.Clone.GetLabels()) > 0 || c.Clone.GetSize() != 0
	case *fsmpb.Command_TakeSnapshots:
		return slices.ContainsFunc(c.TakeSnapshots.GetFiles(), func(f *fsmpb.TakeSnapshot) bool {
			s := f.GetSnapshot()
			return len(s.GetLabels()) > 0 || s.GetLabelsDigest() != 0 || s.GetImplicit() || s.GetClone() != nil
		})
	}
	return false
}

// usesDeferral reports whether a command needs deferralLevel.
func usesDeferral(c *fsmpb.Command) bool {
	return c.GetRemove().GetDeferred() != 0 || c.GetRemove().GetKeepSnapshots() || c.GetDeleteSnapshot().GetDeferred() != 0 ||
		c.GetBeginCopy() != nil || c.GetEndCopy() != nil || c.GetGrant().GetHolder().GetFollowsCopies()
}

// usesAccessFields reports whether an older command has a field of accessLevel.
func usesAccessFields(c *fsmpb.Command) bool {
	token := c.GetAddToken().GetToken()
	return isRestricted(c) || len(c.GetSetHost().GetHost().GetNode()) > 0 ||
		c.GetSetServingNode().GetSettings().GetUnapproved() ||
		len(token.GetIssuer()) > 0 || token.GetCreated() != 0 || c.GetRevokeNode().GetUnattributedTokens()
}
