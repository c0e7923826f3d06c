package fsm

import (
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/scrubpb"
)

// executors has the function that executes each command, by the command's field in fsmpb.Command.
var executors = map[protoreflect.Name]executor{
	// The cluster, its servers, volumes, chunks and snapshots.
	"init":              does((*txn).init),
	"pack":              tableReturns(packTable.apply),
	"reply":             returns(func(_ *txn, c *fsmpb.Reply) (*fsmpb.Reply, error) { return c, nil }),
	"create":            returns((*txn).create),
	"remove":            returns((*txn).remove),
	"set_attributes":    returns((*txn).setAttributes),
	"resize":            returns((*txn).resize),
	"grant":             returns((*txn).grant),
	"reconciled":        returns((*txn).reconciled),
	"close":             returns((*txn).closeFile),
	"allocate":          returns((*txn).allocate),
	"alter":             returns((*txn).alter),
	"create_server":     returns((*txn).createServer),
	"update_server":     does((*txn).updateServer),
	"servers_changed":   does((*txn).serversChanged),
	"set_config":        does((*txn).setConfig),
	"swept":             does((*txn).swept),
	"forget":            does((*txn).forget),
	"set_member":        does((*txn).setMember),
	"join_member":       returns((*txn).joinMember),
	"remove_member":     does((*txn).removeMember),
	"recovered":         does((*txn).recovered),
	"change_review":     tableDoes(Review.change),
	"raise_level":       does((*txn).raiseLevel),
	"release_server":    does((*txn).releaseServer),
	"drop_server":       does((*txn).dropServer),
	"take_snapshots":    returns((*txn).takeSnapshots),
	"snapshot_flushed":  does((*txn).snapshotFlushed),
	"give_up_snapshots": does((*txn).giveUpSnapshots),
	"delete_snapshot":   returns((*txn).deleteUnmirrored),
	"protect_snapshot":  returns((*txn).protectSnapshot),
	"merged":            returns((*txn).merged),
	"clone":             returns((*txn).clone),
	"switch_snapshot":   returns((*txn).switchUnmirrored),
	"begin_copy":        returns((*txn).beginCopy),
	"end_copy":          does((*txn).endCopy),
	"emptied":           returns((*txn).emptied),
	"flatten":           returns((*txn).flatten),
	"flattened":         returns((*txn).flattened),
	"set_incoming":      returns((*txn).setIncoming),
	"set_schedule":      returns((*txn).setSchedule),
	"set_quota":         returns((*txn).setQuota),
	"set_labels":        returns((*txn).setLabels),

	// iSCSI targets and NBD exports.
	"create_target":     returns((*txn).createTarget),
	"set_target":        returns((*txn).setTarget),
	"delete_target":     does((*txn).deleteTarget),
	"add_lun":           returns((*txn).addLun),
	"remove_lun":        returns((*txn).removeLun),
	"grow_lun":          returns((*txn).growLun),
	"set_lun":           tableReturns(hostGroupTable.setLun),
	"set_host_group":    tableReturns(hostGroupTable.set),
	"delete_host_group": tableDoes(hostGroupTable.delete),
	"set_account":       tableReturns(accountTable.set),
	"delete_account":    tableDoes(accountTable.delete),
	"save_reservations": tableReturns(reservationTable.save),
	"set_export":        returns((*txn).setExport),
	"delete_export":     does((*txn).deleteExport),
	"bind_nbd_client":   tableReturns(clientClaimTable.bind),
	"unbind_nbd_client": tableDoes(clientClaimTable.unbind),
	"set_key":           tableReturns(accountTable.setKey),
	"set_host":          tableDoes(hostTable.set),

	// Nodes and their certificates.
	"set_authority":    tableDoes(protectionRecord.setAuthority),
	"set_protection":   tableDoes(protectionRecord.set),
	"admit_node":       tableDoes(certificateTable.admit),
	"revoke_node":      tableDoes(certificateTable.revoke),
	"add_token":        tableDoes(joinTokenTable.add),
	"revoke_token":     tableDoes(joinTokenTable.revoke),
	"bind_server":      tableDoes(certificateTable.bindServer),
	"rotate_authority": tableDoes(protectionRecord.rotateAuthority),
	"bind_member":      does((*txn).bindMember),

	// Mounts and the trash.
	"make_inode":    returns((*txn).makeInode),
	"change_inode":  returns((*txn).changeInode),
	"remove_name":   returns((*txn).removeName),
	"rename":        returns((*txn).rename),
	"write_content": returns((*txn).writeContent),
	"set_length":    returns((*txn).setLength),
	"restore_trash": returns((*txn).restoreTrash),
	"purge_trash":   returns((*txn).purgeTrash),

	// Attachments, high availability, events, mirrors, scrubs, the license and the console.
	"set_attachment":         returns((*txn).setAttachment),
	"set_serving_node":       tableDoes(servingNodeTable.set),
	"remove_serving_node":    tableDoes(servingNodeTable.remove),
	"set_resource":           tableReturns(resourceTable.set),
	"delete_resource":        tableDoes(resourceTable.delete),
	"place_resource":         tableReturns(resourceTable.place),
	"record_events":          tableDoes(eventTable.record),
	"record_sample":          tableDoes(sampleTable.record),
	"change_peer":            tableDoes(peerTable.change),
	"change_mirror":          returns((*txn).changeMirror),
	"set_scrub_state":        does(func(tx *txn, c *scrubpb.State) error { tx.setScrubState(c); return nil }),
	"set_divergence":         does((*txn).setDivergence),
	"change_losses":          tableDoes(func(l LostChunks, c *scrubpb.LossChange) error { l.change(c); return nil }),
	"set_license":            does((*txn).setLicense),
	"set_console_account":    tableReturns(consoleAccountTable.set),
	"delete_console_account": tableDoes(consoleAccountTable.delete),

	// Whole hosts.
	"set_absences": tableDoes(absenceList.set),
	"forget_hosts": tableDoes(hostTable.forget),
	"name_member":  does((*txn).nameMember),
	"set_password": does((*txn).setPassword),

	"record_disk_key":  tableDoes(diskKeyList.record),
	"set_disk_warning": tableDoes(diskWarningTable.set),
	"set_votes":        tableDoes(voteRecord.set),
	"set_shutdown":     tableDoes(shutdownRecord.set),

	// Backups.
	"set_backup_repository":    tableDoes(repositoryTable.set),
	"delete_backup_repository": tableDoes(repositoryTable.delete),
	"set_backup_schedule":      tableDoes(backupScheduleTable.set),
	"delete_backup_schedule":   tableDoes(backupScheduleTable.delete),
	"run_backup_schedule":      tableDoes(backupScheduleTable.run),
	"record_backups":           tableDoes(backupScheduleTable.recordBackups),
	"record_prune":             tableDoes(repositoryTable.recordPrune),

	// API tokens, idempotency keys, tasks and tenants.
	"create_api_token":  tableReturns(apiTokenTable.create),
	"revoke_api_token":  tableDoes(apiTokenTable.revoke),
	"claim_key":         tableReturns(claimTable.claim),
	"complete_key":      tableReturns(claimTable.complete),
	"start_task":        tableReturns(taskTable.start),
	"update_task":       tableReturns(taskTable.update),
	"set_tenant_limits": does((*txn).setTenantLimits),
}

// executor executes the message of a command, and returns its result (results.go).
type executor func(tx *txn, c proto.Message) (any, error)

// returns makes an executor of a method of txn that has a result.
func returns[C proto.Message, R any](method func(*txn, C) (R, error)) executor {
	return func(tx *txn, c proto.Message) (any, error) { return method(tx, c.(C)) }
}

// does makes an executor of a method of txn that has no result.
func does[C proto.Message](method func(*txn, C) error) executor {
	return func(tx *txn, c proto.Message) (any, error) { return nil, method(tx, c.(C)) }
}

// recordTable is the type of one kind of records in a transaction, such as packTable.
type recordTable interface{ ~struct{ tx *txn } }

// tableReturns is returns for a method of a recordTable.
func tableReturns[T recordTable, C proto.Message, R any](method func(T, C) (R, error)) executor {
	return func(tx *txn, c proto.Message) (any, error) { return method(T{tx}, c.(C)) }
}

// tableDoes is does for a method of a recordTable.
func tableDoes[T recordTable, C proto.Message](method func(T, C) error) executor {
	return func(tx *txn, c proto.Message) (any, error) { return nil, method(T{tx}, c.(C)) }
}

// commandField returns the field of the oneof that a command has set, or nil.
func commandField(c *fsmpb.Command) protoreflect.FieldDescriptor {
	m := c.ProtoReflect()
	return m.WhichOneof(m.Descriptor().Oneofs().Get(0))
}

// execute executes a command that is not empty.
func (tx *txn) execute(c *fsmpb.Command) (any, error) {
	field := commandField(c)
	run := executors[field.Name()]
	if run == nil {
		tx.err = ErrNewer
		return nil, tx.err
	}
	return run(tx, c.ProtoReflect().Get(field).Message().Interface())
}
