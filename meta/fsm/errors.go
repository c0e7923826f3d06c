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
	ErrIsFolder  = errors.New("is a directory")
	ErrNotFolder = errors.New("not a directory")
	// ErrTooLong: a name, a path, or what would be below it.
	ErrTooLong = errors.New("path is too long or too deep")
	// ErrNoAttribute: there is no extended attribute of that name.
	ErrNoAttribute = errors.New("no such attribute")
	// ErrAttributesFull: the extended attributes of a file would take too much.
	ErrAttributesFull = errors.New("no space for more attributes")
	// ErrStale: the content of a small file has changed meanwhile, or is in chunks by now.
	ErrStale = errors.New("the content was changed concurrently")
	// ErrNotSmall: the content has to be in chunks: it is too long, or there are too many small files.
	ErrNotSmall = errors.New("too large for a small file")
	// ErrNotHolder: the caller does not have the lease, or not any more.
	ErrNotHolder = errors.New("the lease is not held with this epoch")
	// ErrConflict: the state that the command was based on has changed.
	ErrConflict = errors.New("changed concurrently")
	// ErrLastReplica: the chunk would be left without a replica in sync.
	ErrLastReplica = errors.New("this is the last in-sync replica")
	// ErrNotReconciled: a rebuild may not begin, since the holder has not fenced and reconciled yet,
	// or the epoch has changed (R7).
	ErrNotReconciled = errors.New("the file is not reconciled at this epoch")
	// ErrUnknownServer: no chunk server has the number.
	ErrUnknownServer = errors.New("no such chunk server")
	// ErrDropped: the chunk server was removed; its number is never given again.
	ErrDropped = errors.New("it was removed from the cluster; create a new one with make-cs")
	// ErrUnknownMember: no metadata server has the number, or ever had.
	ErrUnknownMember = errors.New("no such metadata server")
	// ErrRemoved: the metadata server was removed; its number is never given again.
	ErrRemoved = errors.New("the metadata server was removed from the cluster")
	// ErrLastMember: the cluster would be left without a metadata server.
	ErrLastMember     = errors.New("cannot remove the last metadata server")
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
	ErrToken = errors.New("the token is unknown, already used or expired")
	// ErrRestricted: the caller's machine lacks the role that the change needs.
	ErrRestricted = errors.New("this operation requires a host with the admin role")
	// ErrNoAuthority: there is no certificate authority yet.
	ErrNoAuthority = errors.New("the cluster has no certificate authority yet")
	// ErrInUse: something else depends on it.
	ErrInUse = errors.New("in use")
	// ErrRevision: the target, or the volume's reservations, have changed since the command was made.
	ErrRevision = errors.New("changed concurrently by another client")
	// ErrUnknownSnapshot: no snapshot has the id, or it is being deleted.
	ErrUnknownSnapshot = errors.New("no such snapshot")
	// ErrPending: a snapshot is not on stable storage yet.
	ErrPending = errors.New("it is still being flushed; try again shortly")
	// ErrProtected: a snapshot may not be deleted.
	ErrProtected = errors.New("protected against deletion; unprotect it first")
	// ErrTooMany: the file has as many snapshots as a file may have.
	ErrTooMany = errors.New("too many snapshots")
	// ErrCloned: clones still read from the snapshot.
	ErrCloned = errors.New("it has clones; defer the deletion, or flatten or delete them first")
	// ErrTooDeep: the chain of clones would be too long.
	ErrTooDeep = errors.New("the chain of clones is too long; flatten the volume first")
	// ErrDiverged: a copy of the data would keep an arbitrary version of diverged blocks.
	ErrDiverged = errors.New(`it reads diverged blocks; resolve them first with "pstorage divergence"`)
	// ErrOldHolder: a client would not notice that a copy has replaced a parent of its volume.
	ErrOldHolder = errors.New("that client is too old, or opened the volume before the upgrade; upgrade it, or close the volume there")
	// ErrHasSnapshots: the clone has snapshots, which read from its parent too.
	ErrHasSnapshots = errors.New("delete its snapshots and wait for the merge to finish")
	// ErrFlattening: no snapshot can be taken of a clone that is being flattened, since it would lack
	// the blocks that are copied later.
	ErrFlattening = errors.New("it is being flattened; wait for that to finish, or cancel it, before taking a snapshot")
	// ErrNotFlattening: the file was not to be flattened, or not any more.
	ErrNotFlattening = errors.New("it is not being flattened")
	// ErrImporting: the file cannot be used before an import into it has ended.
	ErrImporting = errors.New("an import into it is incomplete")
	// ErrNotImporting: no import of that snapshot into the file is under way, or none could begin.
	ErrNotImporting = errors.New("no such import is in progress")
	// ErrNoBase: the file does not have the contents that the increment is based on.
	ErrNoBase = errors.New("the volume does not match the base snapshot of the incremental stream")
	// ErrUnclean: the last holder did not close the file, so its replicas may differ.
	ErrUnclean = errors.New("it was not closed cleanly; open and close it first")
	// ErrQuota: the volumes below a folder would exceed its quota.
	ErrQuota = errors.New("quota exceeded")
	// ErrPrecondition: the object is not as the caller has last seen it.
	ErrPrecondition = errors.New("it has changed since it was read")
	// ErrUnknownAPIToken: no API token has the name or the hash.
	ErrUnknownAPIToken = errors.New("no such API token")
	// ErrUnknownTask: no task has the number, or its record has been deleted.
	ErrUnknownTask = errors.New("no such task")
	// ErrClaimEnded: the request has been completed by another attempt, or its key has expired.
	ErrClaimEnded = errors.New("the idempotency key is no longer in progress")
	// ErrTooManyTasks: a task cannot start before others have finished.
	ErrTooManyTasks = errors.New("too many unfinished tasks; wait for some to finish")
	// ErrTerm: the leader that proposed the command was deposed.
	ErrTerm = errors.New("the leader has changed")
	// ErrNewer: the log or the state has something that this version does not know, and must not skip.
	ErrNewer = errors.New("this metadata server is too old; install the same version as on the other metadata servers")
	// ErrLevel: some metadata servers do not know the command yet.
	ErrLevel = errors.New("upgrade all metadata servers first (list-services -M shows their versions)")
	// ErrBroken: the database has failed, and this server can apply no entry until it is restarted.
	ErrBroken = errors.New("the metadata database has failed")
	// ErrCorrupt: a record cannot be decoded.
	ErrCorrupt = errors.New("metadata record is corrupt")
	// ErrFormat: a snapshot of another format.
	ErrFormat = errors.New("the metadata format is not supported by this version")
)
