package fsm

import "errors"

// Errors that callers distinguish. Commands return them wrapped with the names of the things
// concerned.
var (
	ErrNotFound = errors.New("no such file or directory")
	ErrExists   = errors.New("already exists")
	ErrInvalid  = errors.New("invalid")
	ErrNotEmpty = errors.New("directory is not empty")
	// ErrIsFolder, ErrNotFolder: a file was expected, or a folder.
	ErrIsFolder  = errors.New("is a folder")
	ErrNotFolder = errors.New("is no folder")
	// ErrTooLong: a name, a path, or what would be below it.
	ErrTooLong = errors.New("too long, or too deep")
	// ErrNoAttribute: there is no extended attribute of that name.
	ErrNoAttribute = errors.New("no such attribute")
	// ErrAttributesFull: the extended attributes of a file would take too much.
	ErrAttributesFull = errors.New("no room for more attributes")
	// ErrStale: the content of a small file has changed meanwhile, or is in chunks by now.
	ErrStale = errors.New("its content has changed meanwhile")
	// ErrNotSmall: the content has to be in chunks: it is too long, or there are too many small files.
	ErrNotSmall = errors.New("too much for a small file")
	// ErrNotHolder: the caller does not have the lease, or not any more.
	ErrNotHolder = errors.New("the lease is not held with this epoch")
	// ErrConflict: the state that the command was based on has changed.
	ErrConflict = errors.New("changed meanwhile")
	// ErrLastReplica: the chunk would be left without a replica in sync.
	ErrLastReplica = errors.New("the last replica in sync")
	// ErrNotReconciled: a rebuild may not begin, since the holder has not fenced and reconciled yet,
	// or the epoch has changed (R7).
	ErrNotReconciled = errors.New("the file is not reconciled at this epoch")
	// ErrUnknownServer: no chunk server has the number.
	ErrUnknownServer = errors.New("no such chunk server")
	// ErrDropped: the chunk server was removed; its number is never given again.
	ErrDropped = errors.New("it was removed from the cluster; make-cs makes a new one")
	// ErrUnknownMember: no metadata server has the number, or ever had.
	ErrUnknownMember = errors.New("no such metadata server")
	// ErrRemoved: the metadata server was removed; its number is never given again.
	ErrRemoved = errors.New("the metadata server was removed from the cluster")
	// ErrLastMember: the cluster would be left without a metadata server.
	ErrLastMember     = errors.New("the last metadata server")
	ErrUnknownTarget  = errors.New("no such target")
	ErrUnknownLUN     = errors.New("no such LUN")
	ErrUnknownAccount = errors.New("no such account")
	// ErrUnknownExport: nothing is exported under the name.
	ErrUnknownExport = errors.New("no such export")
	// ErrUnknownNode: no machine with the id has joined, or it was forgotten after it was revoked.
	ErrUnknownNode = errors.New("no such node")
	// ErrUnknownResource: no resource of high availability has the name.
	ErrUnknownResource = errors.New("no such resource")
	// ErrRevoked: the node gets no further certificate.
	ErrRevoked = errors.New("the node was revoked")
	// ErrToken: no machine can join with the token, or not any more.
	ErrToken = errors.New("the token is unknown, was used or has expired")
	// ErrRestricted: the caller's machine lacks the role that the change needs.
	ErrRestricted = errors.New("only a machine with the role admin may do that")
	// ErrNoAuthority: there is no certificate authority yet.
	ErrNoAuthority = errors.New("the cluster has no certificate authority yet")
	// ErrInUse: something else depends on it.
	ErrInUse = errors.New("in use")
	// ErrRevision: the target, or the volume's reservations, have changed since the command was made.
	ErrRevision = errors.New("changed meanwhile by somebody else")
	// ErrUnknownSnapshot: no snapshot has the id, or it is being deleted.
	ErrUnknownSnapshot = errors.New("no such snapshot")
	// ErrPending: a snapshot is not on stable storage yet.
	ErrPending = errors.New("it is being flushed, and can be used when that is done")
	// ErrProtected: a snapshot may not be deleted.
	ErrProtected = errors.New("protected against being deleted")
	// ErrTooMany: the file has as many snapshots as a file may have.
	ErrTooMany = errors.New("too many snapshots")
	// ErrCloned: clones still read from the snapshot.
	ErrCloned = errors.New("needed by clones, which have to be flattened or removed first")
	// ErrTooDeep: the chain of clones would be too long.
	ErrTooDeep = errors.New("too many clones upon clones: flatten the volume first")
	// ErrHasSnapshots: the clone has snapshots, which read from its parent too.
	ErrHasSnapshots = errors.New("snapshots of its own, which have to be deleted, and merged, first")
	// ErrFlattening: no snapshot can be taken of a clone that is being flattened, since it would lack
	// the blocks that are copied later.
	ErrFlattening = errors.New("it is being flattened: no snapshot can be taken until that has ended, or is cancelled")
	// ErrNotFlattening: the file was not to be flattened, or not any more.
	ErrNotFlattening = errors.New("it is not being flattened (any more)")
	// ErrImporting: the file cannot be used before an import into it has ended.
	ErrImporting = errors.New("an import into it has not ended")
	// ErrNotImporting: no import of that snapshot into the file is under way, or none could begin.
	ErrNotImporting = errors.New("no import of that is under way")
	// ErrNoBase: the file does not have the contents that the increment is based on.
	ErrNoBase = errors.New("it is not what the increment is to be put on")
	// ErrUnclean: the last holder did not close the file, so its replicas may differ.
	ErrUnclean = errors.New("it was left without being closed: it has to be opened and closed first")
	// ErrQuota: the volumes below a folder would exceed its quota.
	ErrQuota = errors.New("over quota")
	// ErrTerm: the leader that proposed the command was deposed.
	ErrTerm = errors.New("the leader was deposed")
	// ErrNewer: the log or the state has something that this version does not know, and must not skip.
	ErrNewer = errors.New("it is of a newer version than this metadata server: install the version that the others have")
	// ErrLevel: some metadata servers do not know the command yet.
	ErrLevel = errors.New("not before all metadata servers have the new version (list-services -M shows which they have)")
	// ErrBroken: the database has failed, and this server can apply no entry until it is restarted.
	ErrBroken = errors.New("the metadata database has failed")
	// ErrCorrupt: a record cannot be decoded.
	ErrCorrupt = errors.New("metadata record is corrupt")
	// ErrFormat: a snapshot of another format.
	ErrFormat = errors.New("metadata has a format this version does not know")
)
