package fsm

import (
	"errors"

	"google.golang.org/grpc/codes"

	"pstorage/internal/reason"
)

// Errors that callers distinguish. Commands return them wrapped with the names of the things
// concerned. Those from reason.New reach clients with their gRPC status and their code, where
// errors.Is finds them. The others reach clients as internal errors.
var (
	ErrNotFound = reason.New(codes.NotFound, "NOT_FOUND", "no such file or directory")
	ErrExists   = reason.New(codes.AlreadyExists, "EXISTS", "already exists")
	ErrInvalid  = reason.New(codes.InvalidArgument, "INVALID", "invalid")
	ErrNotEmpty = reason.New(codes.FailedPrecondition, "NOT_EMPTY", "directory is not empty")
	// ErrUUIDExists is the case of ErrExists in which another volume has the UUID, not the name.
	ErrUUIDExists = reason.Refine(ErrExists, "UUID_EXISTS")
	// ErrIsFolder, ErrNotFolder: a file was expected, or a folder.
	ErrIsFolder  = reason.New(codes.FailedPrecondition, "IS_DIRECTORY", "is a directory")
	ErrNotFolder = reason.New(codes.FailedPrecondition, "NOT_DIRECTORY", "not a directory")
	// ErrTooLong: a name, a path, or what would be below it.
	ErrTooLong = reason.New(codes.InvalidArgument, "TOO_LONG", "path is too long or too deep")
	// ErrNoAttribute: there is no extended attribute of that name.
	ErrNoAttribute = reason.New(codes.NotFound, "NO_ATTRIBUTE", "no such attribute")
	// ErrAttributesFull: the extended attributes of a file would take too much.
	ErrAttributesFull = reason.New(codes.FailedPrecondition, "ATTRIBUTES_FULL", "no space for more attributes")
	// ErrStale: the content of a small file has changed meanwhile, or is in chunks by now.
	ErrStale = reason.New(codes.FailedPrecondition, "STALE", "the content was changed concurrently")
	// ErrNotSmall: the content has to be in chunks: it is too long, or there are too many small files.
	ErrNotSmall = reason.New(codes.FailedPrecondition, "NOT_SMALL", "too large for a small file")
	// ErrNotHolder: the caller does not have the lease, or not any more.
	ErrNotHolder = reason.New(codes.FailedPrecondition, "NOT_HOLDER", "the lease is not held with this epoch")
	// ErrConflict: the state that the command was based on has changed.
	ErrConflict = reason.New(codes.Unavailable, "CONFLICT", "changed concurrently")
	// ErrLastReplica: the chunk would be left without a replica in sync.
	ErrLastReplica = errors.New("this is the last in-sync replica")
	// ErrNotReconciled: a rebuild may not begin, since the holder has not fenced and reconciled yet,
	// or the epoch has changed (R7).
	ErrNotReconciled = reason.New(codes.Unavailable, "NOT_RECONCILED", "the file is not reconciled at this epoch")
	// ErrUnknownServer: no chunk server has the number.
	ErrUnknownServer = reason.New(codes.NotFound, "UNKNOWN_SERVER", "no such chunk server")
	// ErrDropped: the chunk server was removed; its number is never given again.
	ErrDropped = reason.New(codes.FailedPrecondition, "DROPPED", `it was removed from the cluster; create a new one with "pstorage disk add"`)
	// ErrUnknownMember: no metadata server has the number, or ever had.
	ErrUnknownMember = reason.New(codes.NotFound, "UNKNOWN_MEMBER", "no such metadata server")
	// ErrRemoved: the metadata server was removed; its number is never given again.
	ErrRemoved = reason.New(codes.NotFound, "REMOVED", "the metadata server was removed from the cluster")
	// ErrLastMember: the cluster would be left without a metadata server.
	ErrLastMember     = reason.New(codes.FailedPrecondition, "LAST_MEMBER", "cannot remove the last metadata server")
	ErrUnknownTarget  = reason.New(codes.NotFound, "UNKNOWN_TARGET", "no such target")
	ErrUnknownLUN     = reason.New(codes.NotFound, "UNKNOWN_LUN", "no such LUN")
	ErrUnknownAccount = reason.New(codes.NotFound, "UNKNOWN_ACCOUNT", "no such account")
	// ErrUnknownHostGroup means that no group of iSCSI initiators has the name.
	ErrUnknownHostGroup = reason.New(codes.NotFound, "UNKNOWN_HOST_GROUP", "no such host group")
	// ErrUnknownExport: nothing is exported under the name.
	ErrUnknownExport = reason.New(codes.NotFound, "UNKNOWN_EXPORT", "no such export")
	// ErrNotBlocked: an NBD client has no stale claim under an export name.
	ErrNotBlocked = reason.New(codes.NotFound, "NOT_BLOCKED", "no refusal is on record, and the client has no claim to earlier data of that name")
	// ErrUnknownNode: no machine with the id has joined, or it was forgotten after it was revoked.
	ErrUnknownNode = reason.New(codes.NotFound, "UNKNOWN_NODE", "no such node")
	// ErrUnknownResource: no resource of high availability has the name.
	ErrUnknownResource = reason.New(codes.NotFound, "UNKNOWN_RESOURCE", "no such resource")
	// ErrRevoked: the node gets no further certificate.
	ErrRevoked = reason.New(codes.FailedPrecondition, "REVOKED", "the node was revoked")
	// ErrToken: no machine can join with the token, or not any more.
	ErrToken = reason.New(codes.FailedPrecondition, "TOKEN", "the token is unknown, already used or expired")
	// ErrRestricted: the caller's machine lacks the role that the change needs.
	ErrRestricted = reason.New(codes.PermissionDenied, "RESTRICTED", "this operation requires a host with the admin role")
	// ErrNoAuthority: there is no certificate authority yet.
	ErrNoAuthority = reason.New(codes.FailedPrecondition, "NO_AUTHORITY", "the cluster has no certificate authority yet")
	// ErrInUse: something else depends on it.
	ErrInUse = reason.New(codes.FailedPrecondition, "IN_USE", "in use")
	// ErrRevision: the target, or the volume's reservations, have changed since the command was made.
	ErrRevision = reason.New(codes.Aborted, "REVISION", "changed concurrently by another client")
	// ErrUnknownSnapshot: no snapshot has the id, or it is being deleted.
	ErrUnknownSnapshot = reason.New(codes.NotFound, "UNKNOWN_SNAPSHOT", "no such snapshot")
	// ErrPending: a snapshot is not on stable storage yet.
	ErrPending = reason.New(codes.FailedPrecondition, "PENDING", "it is still being flushed; try again shortly")
	// ErrProtected: a snapshot may not be deleted.
	ErrProtected = reason.New(codes.FailedPrecondition, "PROTECTED", "protected against deletion; unprotect it first")
	// ErrTooMany: the file has as many snapshots as a file may have.
	ErrTooMany = reason.New(codes.FailedPrecondition, "TOO_MANY", "too many snapshots")
	// ErrCloned: clones still read from the snapshot.
	ErrCloned = reason.New(codes.FailedPrecondition, "CLONED", "it has clones; defer the deletion, or flatten or delete them first")
	// ErrTooDeep: the chain of clones would be too long.
	ErrTooDeep = reason.New(codes.FailedPrecondition, "TOO_DEEP", "the chain of clones is too long; flatten the volume first")
	// ErrDiverged: a copy of the data would keep an arbitrary version of diverged blocks.
	ErrDiverged = reason.New(codes.FailedPrecondition, "DIVERGED", `it reads diverged blocks; resolve them first with "pstorage divergence"`)
	// ErrRecoverable: a copy of the data would keep blocks lost that a stranded pack may still have.
	ErrRecoverable = reason.New(codes.FailedPrecondition, "RECOVERABLE",
		`it reads lost blocks that may be recoverable; run "pstorage recover-packed" or "pstorage acknowledge-loss" first`)
	// ErrUnaccepted: the step could replace data that is newer than recovered metadata.
	ErrUnaccepted = reason.New(codes.FailedPrecondition, "UNACCEPTED",
		`mirrors are paused after mds-recover; check the volumes, and run "pstorage accept-recovery" at the recovered site`)
	// ErrRecoveredAgain: an acceptance is for an earlier recovery.
	ErrRecoveredAgain = reason.New(codes.FailedPrecondition, "RECOVERED_AGAIN", "the metadata was recovered again; check the new result")
	// ErrOldHolder: a client would not notice that a copy has replaced a parent of its volume.
	ErrOldHolder = reason.New(codes.FailedPrecondition, "OLD_HOLDER",
		"that client is too old, or opened the volume before the upgrade; upgrade it, or close the volume there")
	// ErrHasSnapshots: the clone has snapshots, which read from its parent too.
	ErrHasSnapshots = reason.New(codes.FailedPrecondition, "HAS_SNAPSHOTS", "delete its snapshots and wait for the merge to finish")
	// ErrMerging accompanies ErrHasSnapshots if waiting is enough.
	ErrMerging = reason.New(codes.FailedPrecondition, "MERGING", "being merged")
	// ErrFlattening: no snapshot can be taken of a clone that is being flattened, since it would lack
	// the blocks that are copied later.
	ErrFlattening = reason.New(codes.FailedPrecondition, "FLATTENING",
		"it is being flattened; wait for that to finish, or cancel it, before taking a snapshot")
	// ErrNotFlattening: the file was not to be flattened, or not any more.
	ErrNotFlattening = reason.New(codes.FailedPrecondition, "NOT_FLATTENING", "it is not being flattened")
	// ErrImporting: the file cannot be used before an import into it has ended.
	ErrImporting = reason.New(codes.FailedPrecondition, "IMPORTING", "an import into it is incomplete")
	// ErrNotImporting: no import of that snapshot into the file is under way, or none could begin.
	ErrNotImporting = reason.New(codes.FailedPrecondition, "NOT_IMPORTING", "no such import is in progress")
	// ErrNoBase: the file does not have the contents that the increment is based on.
	ErrNoBase = reason.New(codes.FailedPrecondition, "NO_BASE", "the volume does not match the base snapshot of the incremental stream")
	// ErrUnclean: the last holder did not close the file, so its replicas may differ.
	ErrUnclean = reason.New(codes.FailedPrecondition, "UNCLEAN", "it was not closed cleanly; open and close it first")
	// ErrQuota: the volumes below a folder would exceed its quota.
	ErrQuota = reason.New(codes.FailedPrecondition, "QUOTA", "quota exceeded")
	// ErrPrecondition: the object is not as the caller has last seen it.
	ErrPrecondition = reason.New(codes.FailedPrecondition, "PRECONDITION", "it has changed since it was read")
	// ErrUnknownAPIToken: no API token has the name or the hash.
	ErrUnknownAPIToken = reason.New(codes.NotFound, "UNKNOWN_API_TOKEN", "no such API token")
	// ErrUnknownTask: no task has the number, or its record has been deleted.
	ErrUnknownTask = reason.New(codes.NotFound, "UNKNOWN_TASK", "no such task")
	// ErrClaimEnded: the request has been completed by another attempt, or its key has expired.
	ErrClaimEnded = reason.New(codes.FailedPrecondition, "CLAIM_ENDED", "the idempotency key is no longer in progress")
	// ErrTooManyTasks: a task cannot start before others have finished.
	ErrTooManyTasks = reason.New(codes.FailedPrecondition, "TOO_MANY_TASKS", "too many unfinished tasks; wait for some to finish")
	// ErrTerm: the leader that proposed the command was deposed.
	ErrTerm = errors.New("the leader has changed")
	// ErrNewer: the log or the state has something that this version does not know, and must not skip.
	ErrNewer = reason.New(codes.FailedPrecondition, "NEWER", "this metadata server is too old; install the same version as on the other metadata servers")
	// ErrLevel: some metadata servers do not know the command yet.
	ErrLevel = reason.New(codes.FailedPrecondition, "LEVEL", "upgrade all metadata servers first (list-services -M shows their versions)")
	// ErrBroken: the database has failed, and this server can apply no entry until it is restarted.
	ErrBroken = errors.New("the metadata database has failed")
	// ErrCorrupt: a record cannot be decoded.
	ErrCorrupt = errors.New("metadata record is corrupt")
	// ErrFormat: a snapshot of another format.
	ErrFormat = errors.New("the metadata format is not supported by this version")
)
