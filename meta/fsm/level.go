package fsm

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"pstorage/meta/fsm/fsmpb"
)

// # Levels
//
// While a cluster is upgraded server by server, its metadata servers have two versions. They must
// come to the same state from the same log. So the state has a level: that of the newest commands
// which all members know. It rises when the last member reports that it knows more. The leader
// proposes no command of a higher level, and the state machine refuses one all the same.
//
// The number of a new command or field gives its level (numberedLevel). Those from before this rule
// have their levels in level_frozen.go.
//
// A server never skips an entry that it does not know. It stops before its state could differ from
// the others'.
const (
	// Level is that of the newest commands, and fields of commands, that this version knows. It rises
	// with the first of them in each released version.
	Level = 16
	// FirstLevel is the lowest level of a cluster or a member: that of the first release.
	FirstLevel = 7
	// requestLevel: the state remembers the results of calls (Command.request, Reply).
	requestLevel = 12
	// hostLevel: hosts that serve targets have identities (SetHost).
	hostLevel = 8
	// generationLevel: chunk servers' folders have generations, by which copies are found, and places
	// (UpdateServer.location and generation, ServersChanged).
	generationLevel = 8
	// outsiderLevel: a volume's reservations list the initiators that take it for another volume
	// (SaveReservations.outsiders).
	outsiderLevel = 8
	// beatsLevel: records of chunk servers count their processes' heartbeats (ServerChanged.beats).
	beatsLevel = 9
	// initiatorLevel: a volume's reservations list the initiators that have identified it
	// (Grant.initiators, SaveReservations.known).
	initiatorLevel = 9
	// accessLevel: hosts and tokens record their machines, and clients are restricted (RevokeToken,
	// and the fields in usesAccessFields).
	accessLevel = 12
	// trustLevel: machines have certificates (SetAuthority, SetProtection, AdmitNode, RevokeNode,
	// AddToken, BindServer).
	trustLevel = 9
	// machineLevel: it is known on which machines metadata servers run (BindMember).
	machineLevel = 10
	// fileLevel: volumes are files of mounts, with a length, an owner and names of their own
	// (MakeInode, ChangeInode, RemoveName, Rename, WriteContent, SetLength, Holder.lengths,
	// TakeSnapshot.length).
	fileLevel = 10
	// servingLevel: nodes serve resources in turn (SetServingNode, RemoveServingNode, SetResource,
	// DeleteResource, PlaceResource, Export.address).
	servingLevel = 10
	// rotationLevel: the certificate authority can be changed (RotateAuthority, and generations).
	rotationLevel = 10
	// manyLevel: maxCertified machines can join.
	manyLevel = 10
	// eventLevel: the state keeps the cluster's events (RecordEvents).
	eventLevel = 11
	// sampleLevel: the state keeps the last day's figures (RecordSample).
	sampleLevel = 11
	// diskLevel: LUNs show ploop disks (AddLun.disk).
	diskLevel = 11
	// dataEpochLevel: files have data epochs (Grant.read_only and resumes, CloseFile.unchanged).
	dataEpochLevel = 11
	// connectionLevel: records of nodes have the connections of their clients
	// (Attendance.connections).
	connectionLevel = 11
	// consoleLevel: the web console has accounts (SetConsoleAccount, DeleteConsoleAccount).
	consoleLevel = 11
	// licenseLevel: the cluster may have a license (SetLicense).
	licenseLevel = 11
	// identityLevel: a directory, target or mirrored volume passes nothing on to the next one of its
	// name (Mirror.vacated, Trash.deleted_target).
	identityLevel = 14
	// DowntimeLevel: the offline timers of chunk servers outlast a leader (ServersChanged.downtimes).
	DowntimeLevel = 14
	// ContentsLevel: snapshots with chosen IDs have random ones for exports (Snapshot.contents).
	ContentsLevel = 14
	// NetworkFaultLevel: failovers record that a network caused them (ResourceEvent.network_fault).
	NetworkFaultLevel = 14
	// BindingLevel: the state records the claims of clients (NbdBinding).
	BindingLevel = 14
	// SANLevel: targets span hosts, LUNs have masks, and new volumes have marked serial numbers.
	SANLevel = 14
	// PromiseLevel: files record whether their holders have promised durable writes (Node.promise).
	PromiseLevel = 15
	// OutdatedLevel: a loss says whether durable writes may be among it (Change.outdated).
	OutdatedLevel = 15
	// AliasLevel: imports and NBD exports record how users know their snapshots (origin_uuid,
	// snapshot_name).
	AliasLevel = 15
	// ClaimLevel: claims record their names, and refusals have an index (clientClaimTable). A forced
	// promotion marks its volumes and blocks their writers (Node.taken_over, Tree.writers).
	ClaimLevel = 15
	// TemporaryOfflineLevel: a LUN can be offline until a deadline (Lun.offline_until).
	TemporaryOfflineLevel = 15
	// NVMeLevel: a target whose name is an NQN is an NVMe subsystem.
	NVMeLevel = 15
	// DegradedScrubLevel: scrubs count the chunks that lacked a replica (Run.degraded).
	DegradedScrubLevel = 15
	// RenewLevel: a chunk's version can rise while its members stay (Change.renew).
	RenewLevel = 16
)

// LevelOf returns the level that a cluster needs for a command. Recovered.skip needs none: the
// server that writes it is the only member.
func LevelOf(c *fsmpb.Command) uint64 {
	if level := max(levelByNumbers(c), levelOfAttributes(c.GetSetAttributes().GetInherit())); level > 0 {
		return level
	}
	return frozenLevel(c)
}

// From numberedLevel on, a field's number gives its level, in whichever message of a command it is:
// 600 to 699 need level 13, 700 to 799 need level 14, and so on.
const (
	numberedLevel   = 13
	firstNumbered   = 600
	numbersPerLevel = 100
)

// fieldLevel returns the level that a field's number gives, or 0.
func fieldLevel(field protoreflect.FieldDescriptor) uint64 {
	if n := field.Number(); n >= firstNumbered {
		return numberedLevel + uint64(n-firstNumbered)/numbersPerLevel
	}
	return 0
}

// levelOfAttributes returns the level that the fields of the named attributes need, or 0.
func levelOfAttributes(names []string) (level uint64) {
	if len(names) == 0 {
		return 0
	}
	fields := (*fsmpb.Attributes)(nil).ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		if field := fields.Get(i); slices.Contains(names, strings.ReplaceAll(string(field.Name()), "_", "-")) {
			level = max(level, fieldLevel(field))
		}
	}
	return level
}

// levelByNumbers returns the level that a command's field numbers need, or 0. It skips the commands
// about chunks, which are large and frequent.
func levelByNumbers(c *fsmpb.Command) uint64 {
	switch c.Command.(type) {
	case *fsmpb.Command_Alter:
		return alterLevel(c.GetAlter())
	case *fsmpb.Command_Allocate, *fsmpb.Command_Swept, *fsmpb.Command_Forget:
		return 0
	}
	return messageLevel(c.ProtoReflect())
}

// alterLevel checks the few numbered fields of the command without reflection.
func alterLevel(c *fsmpb.Alter) (level uint64) {
	for _, f := range c.GetFiles() {
		for _, ch := range f.GetChanges() {
			if ch.GetRevived() != 0 || ch.GetKeptLayer() != 0 {
				return RevivalLevel
			}
			if ch.GetRenew() {
				return RenewLevel
			}
			if ch.GetOutdated() {
				level = OutdatedLevel
			}
		}
	}
	return level
}

func messageLevel(m protoreflect.Message) (level uint64) {
	m.Range(func(field protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		level = max(level, fieldLevel(field))
		switch {
		case field.IsMap(), field.Message() == nil:
		case field.IsList():
			for i := range v.List().Len() {
				level = max(level, messageLevel(v.List().Get(i).Message()))
			}
		default:
			level = max(level, messageLevel(v.Message()))
		}
		return true
	})
	return level
}

// Level is the level of the cluster.
func (v *View) Level() uint64 { return v.level() }

func (tx *txn) level() uint64 { return max(FirstLevel, number(tx.cluster.Get(levelKey))) }

func memberLevel(m *fsmpb.Member) uint64 { return max(FirstLevel, m.Level) }

// CommonLevel is the highest level that all members know.
func (v *View) CommonLevel() uint64 { return v.commonLevel() }

func (tx *txn) commonLevel() uint64 {
	all := tx.memberList()
	if len(all) == 0 {
		return tx.level()
	}
	common := memberLevel(all[0])
	for _, m := range all[1:] {
		common = min(common, memberLevel(m))
	}
	return common
}

// raiseLevel raises the cluster's level. It checks again that all members know the level, since one
// may have joined after the leader has checked it.
func (tx *txn) raiseLevel(c *fsmpb.RaiseLevel) error {
	if common := tx.commonLevel(); c.Level > common {
		return fmt.Errorf("level %d: a metadata server supports only level %d: %w", c.Level, common, ErrConflict)
	}
	if tx.level() < scrubLevel && c.Level >= scrubLevel {
		tx.distrustOldData()
	}
	LostChunks{tx}.upgrade(c.Level)
	if before := tx.level(); c.Level > before {
		tx.setLevel(c.Level)
		if before < ParityLevel && c.Level >= ParityLevel {
			addParityReplicas(tx)
		}
	}
	return nil
}

func (tx *txn) setLevel(level uint64) { tx.put(tx.cluster, levelKey, nodeKey(level)) }

// CheckLevel returns ErrLevel for a command that some metadata server, which is not upgraded yet,
// may not know.
func (m *Machine) CheckLevel(c *fsmpb.Command) error {
	if LevelOf(c) <= FirstLevel {
		return nil // most commands are, and need not wait for the state
	}
	return m.View(func(v *View) error { return v.checkLevel(c) })
}

func (tx *txn) checkLevel(c *fsmpb.Command) error {
	need := LevelOf(c)
	if need <= FirstLevel {
		return nil
	}
	if have := tx.level(); need > have {
		return fmt.Errorf("this feature requires metadata level %d, but the cluster is at level %d: %w", need, have, ErrLevel)
	}
	return nil
}

// checkKnown fails if this version does not understand the state.
func (tx *txn) checkKnown(knows uint64) error {
	if have := tx.level(); have > knows {
		return fmt.Errorf("the cluster metadata is at level %d, but this version supports only level %d: %w", have, knows, ErrNewer)
	}
	return nil
}

// known tells whether this version knows all fields of a message.
func known(m protoreflect.Message) bool {
	if len(m.GetUnknown()) > 0 {
		return false
	}
	all := true
	m.Range(func(field protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case field.IsMap(), field.Message() == nil: // maps are of strings
		case field.IsList():
			for i := range v.List().Len() {
				all = all && known(v.List().Get(i).Message())
			}
		default:
			all = known(v.Message())
		}
		return all
	})
	return all
}
