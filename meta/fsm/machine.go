package fsm

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/hashicorp/raft"
	bolt "go.etcd.io/bbolt"
	"google.golang.org/protobuf/proto"

	"pstorage/internal/spare"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/rules"
)

// mapBytes is the address space that is reserved for the database at first; that uses no memory.
// When the database outgrows it, writers wait for all readers, and that may be a snapshot being
// streamed out.
const mapBytes int64 = 16 << 30

// Machine is the state machine. Apply, ApplyBatch, Snapshot and Restore are Raft's to call.
type Machine struct {
	path   string
	knows  uint64                   // Level, except in tests
	broken atomic.Pointer[error]    // the reason, if it is broken
	begun  atomic.Pointer[snapshot] // the last one
	left   rules.Set

	mu *databaseLock
	db *bolt.DB
	// sum is the boltsum.Sum of the state. Damage to the database never enters it.
	sum atomic.Uint64
}

// New makes an empty machine with its database at the path. It removes an old database there.
func New(path string) (*Machine, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return nil, fmt.Errorf("metadata database: %w", err)
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("metadata database: %w", err)
	}
	db, err := openDatabase(path)
	if err != nil {
		return nil, err
	}
	m := &Machine{path: path, mu: newDatabaseLock(), db: db, knows: Level}
	if err := errors.Join(db.Update(format), m.resetSum()); err != nil {
		return nil, errors.Join(fmt.Errorf("metadata database %s: %w", path, err), db.Close())
	}
	return m, nil
}

func openDatabase(path string) (*bolt.DB, error) {
	db, err := bolt.Open(path, 0o600, &bolt.Options{
		NoSync:          true,
		NoFreelistSync:  true,
		FreelistType:    bolt.FreelistMapType,
		InitialMmapSize: int(min(mapBytes, math.MaxInt)),
	})
	if err != nil {
		return nil, fmt.Errorf("open metadata database %s: %w", path, err)
	}
	return db, nil
}

// format makes the buckets and the root directory.
func format(btx *bolt.Tx) error {
	for _, name := range allBuckets {
		if _, err := btx.CreateBucket(name); err != nil {
			return err
		}
	}
	tx := open(btx)
	tx.put(tx.cluster, versionKey, nodeKey(FormatVersion))
	tx.put(tx.cluster, appliedKey, nodeKey(0))
	tx.put(tx.cluster, lastNodeKey, nodeKey(firstNode-1))
	tx.put(tx.cluster, lastServerKey, nodeKey(firstServer-1))
	tx.putNode(Root, &fsmpb.Node{Directory: true})
	tx.storeIndex()
	return tx.err
}

// Close closes the database. Nothing may be applied or read afterwards.
func (m *Machine) Close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.db.Close()
}

// Broken returns the reason why the machine can apply no more entries: the database has failed, or
// the log has an entry of a newer version. nil if it works.
func (m *Machine) Broken() error {
	if why := m.broken.Load(); why != nil {
		return *why
	}
	return nil
}

func (m *Machine) breakDown(why error) error {
	why = fmt.Errorf("%w: %w", ErrBroken, why)
	m.broken.Store(&why)
	return why
}

// View calls read with the state as it is between two entries. The view is valid only until read
// returns.
func (m *Machine) View(read func(*View) error) error {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.db.View(func(btx *bolt.Tx) error {
		v := &View{open(btx).without(m.left)}
		if err := read(v); err != nil {
			return err
		}
		return v.err
	})
}

// LeaveOut switches safety rules off, for a test of the whole system, which does so on all metadata
// servers.
func (m *Machine) LeaveOut(left rules.Set) { m.left = left }

// Know sets the level that the machine knows, for a test of upgrades.
func (m *Machine) Know(level uint64) { m.knows = level }

// Apply applies one entry.
func (m *Machine) Apply(l *raft.Log) any { return m.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch applies entries in one transaction. Each response is the command's result
// (results.go), or an error.
func (m *Machine) ApplyBatch(logs []*raft.Log) []any {
	responses := make([]any, len(logs))
	m.mu.RLock()
	defer m.mu.RUnlock()
	why := m.Broken()
	if why == nil {
		var tx *txn
		err := spare.Update(m.db, spare.Name, func(btx *bolt.Tx) error {
			tx = open(btx).without(m.left)
			return tx.applyAll(logs, responses, m.knows)
		})
		if err != nil {
			why = m.breakDown(err)
		} else {
			m.sum.Add(uint64(tx.sum))
		}
	}
	for i := range responses {
		if why != nil {
			responses[i] = why
		}
	}
	return responses
}

func (tx *txn) applyAll(logs []*raft.Log, responses []any, knows uint64) error {
	applied := number(tx.cluster.Get(appliedKey))
	for i, l := range logs {
		if l.Index <= applied {
			return fmt.Errorf("entry %d follows entry %d: %w", l.Index, applied, ErrCorrupt)
		}
		applied = l.Index
		if l.Type != raft.LogCommand {
			continue
		}
		response, err := tx.apply(l)
		if tx.err != nil {
			return fmt.Errorf("entry %d: %w", l.Index, tx.err)
		}
		if responses[i] = response; err != nil {
			responses[i] = err
		}
	}
	tx.storeCounts()
	tx.storeBlocks()
	tx.put(tx.cluster, appliedKey, nodeKey(applied))
	tx.storeIndex()
	return errors.Join(tx.err, tx.checkKnown(knows))
}

func (tx *txn) apply(l *raft.Log) (any, error) {
	var c fsmpb.Command
	if err := proto.Unmarshal(l.Data, &c); err != nil || c.Command == nil || !known(c.ProtoReflect()) {
		tx.err = errors.Join(ErrNewer, err)
		return nil, tx.err
	}
	if err := tx.checkLevel(&c); err != nil {
		return nil, err
	}
	if c.Term != 0 && c.Term != l.Term {
		return nil, fmt.Errorf("validated in term %d, proposed in term %d: %w", c.Term, l.Term, ErrTerm)
	}
	if c.Request != nil {
		return tx.applyOnce(&c, l.Index)
	}
	return tx.executeIf(&c)
}

// executeIf executes a command if its precondition holds.
func (tx *txn) executeIf(c *fsmpb.Command) (any, error) {
	if err := tx.checkPrecondition(c.Precondition); err != nil {
		return nil, err
	}
	tx.command = c
	if err := tx.checkMirrorCommand(c); err != nil {
		return nil, err
	}
	return tx.execute(c)
}

func (tx *txn) execute(c *fsmpb.Command) (any, error) {
	switch c := c.Command.(type) {
	case *fsmpb.Command_Init:
		return nil, tx.init(c.Init)
	case *fsmpb.Command_Pack:
		return packTable{tx}.apply(c.Pack)
	case *fsmpb.Command_Reply:
		return c.Reply, nil
	case *fsmpb.Command_Create:
		return tx.create(c.Create)
	case *fsmpb.Command_Remove:
		return tx.remove(c.Remove)
	case *fsmpb.Command_SetAttributes:
		return tx.setAttributes(c.SetAttributes)
	case *fsmpb.Command_Resize:
		return tx.resize(c.Resize)
	case *fsmpb.Command_Grant:
		return tx.grant(c.Grant)
	case *fsmpb.Command_Reconciled:
		return tx.reconciled(c.Reconciled)
	case *fsmpb.Command_Close:
		return tx.closeFile(c.Close)
	case *fsmpb.Command_Allocate:
		return tx.allocate(c.Allocate)
	case *fsmpb.Command_Alter:
		return tx.alter(c.Alter)
	case *fsmpb.Command_CreateServer:
		return tx.createServer(c.CreateServer)
	case *fsmpb.Command_UpdateServer:
		return nil, tx.updateServer(c.UpdateServer)
	case *fsmpb.Command_ServersChanged:
		return nil, tx.serversChanged(c.ServersChanged)
	case *fsmpb.Command_SetConfig:
		return nil, tx.setConfig(c.SetConfig)
	case *fsmpb.Command_Swept:
		return nil, tx.swept(c.Swept)
	case *fsmpb.Command_Forget:
		return nil, tx.forget(c.Forget)
	case *fsmpb.Command_SetMember:
		return nil, tx.setMember(c.SetMember)
	case *fsmpb.Command_JoinMember:
		return tx.joinMember(c.JoinMember)
	case *fsmpb.Command_RemoveMember:
		return nil, tx.removeMember(c.RemoveMember)
	case *fsmpb.Command_Recovered:
		return nil, tx.recovered(c.Recovered)
	case *fsmpb.Command_RaiseLevel:
		return nil, tx.raiseLevel(c.RaiseLevel)
	case *fsmpb.Command_ReleaseServer:
		return nil, tx.releaseServer(c.ReleaseServer)
	case *fsmpb.Command_DropServer:
		return nil, tx.dropServer(c.DropServer)
	case *fsmpb.Command_TakeSnapshots:
		return tx.takeSnapshots(c.TakeSnapshots)
	case *fsmpb.Command_SnapshotFlushed:
		return nil, tx.snapshotFlushed(c.SnapshotFlushed)
	case *fsmpb.Command_GiveUpSnapshots:
		return nil, tx.giveUpSnapshots(c.GiveUpSnapshots)
	case *fsmpb.Command_DeleteSnapshot:
		return tx.deleteUnmirrored(c.DeleteSnapshot)
	case *fsmpb.Command_ProtectSnapshot:
		return tx.protectSnapshot(c.ProtectSnapshot)
	case *fsmpb.Command_Merged:
		return tx.merged(c.Merged)
	case *fsmpb.Command_Clone:
		return tx.clone(c.Clone)
	case *fsmpb.Command_SwitchSnapshot:
		return tx.switchUnmirrored(c.SwitchSnapshot)
	case *fsmpb.Command_BeginCopy:
		return tx.beginCopy(c.BeginCopy)
	case *fsmpb.Command_EndCopy:
		return nil, tx.endCopy(c.EndCopy)
	case *fsmpb.Command_Emptied:
		return tx.emptied(c.Emptied)
	case *fsmpb.Command_Flatten:
		return tx.flatten(c.Flatten)
	case *fsmpb.Command_Flattened:
		return tx.flattened(c.Flattened)
	case *fsmpb.Command_SetIncoming:
		return tx.setIncoming(c.SetIncoming)
	case *fsmpb.Command_SetSchedule:
		return tx.setSchedule(c.SetSchedule)
	case *fsmpb.Command_SetQuota:
		return tx.setQuota(c.SetQuota)
	case *fsmpb.Command_SetLabels:
		return tx.setLabels(c.SetLabels)
	}
	return tx.applyTargets(c)
}

// applyTargets executes the commands for iSCSI targets and NBD exports.
func (tx *txn) applyTargets(c *fsmpb.Command) (any, error) {
	switch c := c.Command.(type) {
	case *fsmpb.Command_CreateTarget:
		return tx.createTarget(c.CreateTarget)
	case *fsmpb.Command_SetTarget:
		return tx.setTarget(c.SetTarget)
	case *fsmpb.Command_DeleteTarget:
		return nil, tx.deleteTarget(c.DeleteTarget)
	case *fsmpb.Command_AddLun:
		return tx.addLun(c.AddLun)
	case *fsmpb.Command_RemoveLun:
		return tx.removeLun(c.RemoveLun)
	case *fsmpb.Command_GrowLun:
		return tx.growLun(c.GrowLun)
	case *fsmpb.Command_SetAccount:
		return tx.setAccount(c.SetAccount)
	case *fsmpb.Command_DeleteAccount:
		return nil, tx.deleteAccount(c.DeleteAccount)
	case *fsmpb.Command_SaveReservations:
		return tx.saveReservations(c.SaveReservations)
	case *fsmpb.Command_SetExport:
		return tx.setExport(c.SetExport)
	case *fsmpb.Command_DeleteExport:
		return nil, tx.deleteExport(c.DeleteExport)
	case *fsmpb.Command_SetKey:
		return tx.setKey(c.SetKey)
	case *fsmpb.Command_SetHost:
		return nil, tx.setHost(c.SetHost)
	}
	return tx.applyTrust(c)
}

// applyTrust executes the commands for nodes and their certificates.
func (tx *txn) applyTrust(c *fsmpb.Command) (any, error) {
	switch c := c.Command.(type) {
	case *fsmpb.Command_SetAuthority:
		return nil, tx.setAuthority(c.SetAuthority)
	case *fsmpb.Command_SetProtection:
		return nil, tx.setProtection(c.SetProtection)
	case *fsmpb.Command_AdmitNode:
		return nil, tx.admitNode(c.AdmitNode)
	case *fsmpb.Command_RevokeNode:
		return nil, tx.revokeNode(c.RevokeNode)
	case *fsmpb.Command_AddToken:
		return nil, tx.addToken(c.AddToken)
	case *fsmpb.Command_RevokeToken:
		return nil, tx.revokeToken(c.RevokeToken)
	case *fsmpb.Command_BindServer:
		return nil, tx.bindServer(c.BindServer)
	case *fsmpb.Command_RotateAuthority:
		return nil, tx.rotateAuthority(c.RotateAuthority)
	case *fsmpb.Command_BindMember:
		return nil, tx.bindMember(c.BindMember)
	}
	return tx.applyFiles(c)
}

// applyFiles executes the commands of mounts and of the trash.
func (tx *txn) applyFiles(c *fsmpb.Command) (any, error) {
	if isRestricted(c) {
		if err := tx.checkRestricted(c); err != nil {
			return nil, err
		}
	}
	switch c := c.Command.(type) {
	case *fsmpb.Command_MakeInode:
		return tx.makeInode(c.MakeInode)
	case *fsmpb.Command_ChangeInode:
		return tx.changeInode(c.ChangeInode)
	case *fsmpb.Command_RemoveName:
		return tx.removeName(c.RemoveName)
	case *fsmpb.Command_Rename:
		return tx.rename(c.Rename)
	case *fsmpb.Command_WriteContent:
		return tx.writeContent(c.WriteContent)
	case *fsmpb.Command_SetLength:
		return tx.setLength(c.SetLength)
	case *fsmpb.Command_RestoreTrash:
		return tx.restoreTrash(c.RestoreTrash)
	case *fsmpb.Command_PurgeTrash:
		return tx.purgeTrash(c.PurgeTrash)
	}
	return tx.applyServing(c)
}

// applyServing executes the commands for attachments, high availability, mirrors, events and
// history.
func (tx *txn) applyServing(c *fsmpb.Command) (any, error) {
	switch c := c.Command.(type) {
	case *fsmpb.Command_SetAttachment:
		return tx.setAttachment(c.SetAttachment)
	case *fsmpb.Command_SetServingNode:
		return nil, tx.setServingNode(c.SetServingNode)
	case *fsmpb.Command_RemoveServingNode:
		return nil, tx.removeServingNode(c.RemoveServingNode)
	case *fsmpb.Command_SetResource:
		return tx.setResource(c.SetResource)
	case *fsmpb.Command_DeleteResource:
		return nil, tx.deleteResource(c.DeleteResource)
	case *fsmpb.Command_PlaceResource:
		return tx.placeResource(c.PlaceResource)
	case *fsmpb.Command_RecordEvents:
		return nil, tx.recordEvents(c.RecordEvents)
	case *fsmpb.Command_RecordSample:
		return nil, tx.recordSample(c.RecordSample)
	case *fsmpb.Command_ChangePeer:
		return nil, tx.changePeer(c.ChangePeer)
	case *fsmpb.Command_ChangeMirror:
		return tx.changeMirror(c.ChangeMirror)
	case *fsmpb.Command_SetScrubState:
		tx.setScrubState(c.SetScrubState)
		return nil, nil
	case *fsmpb.Command_SetDivergence:
		return nil, tx.setDivergence(c.SetDivergence)
	case *fsmpb.Command_ChangeLosses:
		LostChunks{tx}.change(c.ChangeLosses)
		return nil, nil
	case *fsmpb.Command_SetLicense:
		return nil, tx.setLicense(c.SetLicense)
	case *fsmpb.Command_SetConsoleAccount:
		return tx.setConsoleAccount(c.SetConsoleAccount)
	case *fsmpb.Command_DeleteConsoleAccount:
		return nil, tx.deleteConsoleAccount(c.DeleteConsoleAccount)
	}
	return tx.applyHosts(c)
}
