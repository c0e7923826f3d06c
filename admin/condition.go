package admin

import (
	"bytes"
	"context"

	"pstorage/admin/views"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/raft/requestid"
)

// Condition describes an object as the caller has last seen it.
type Condition struct {
	Volume   string // the name of a volume or directory
	UUID     string // that the volume of this name must have; empty: any
	Snapshot string // the UUID of a snapshot, in place of Volume and UUID
	Export   string // the name of an NBD export, in place of the above
	Target   string // the IQN of a target, in place of the above
	Revision uint64 // as in its view; 0: any, but an export or target must then not exist
}

// If returns a context in which a change takes effect only if a condition holds. Otherwise the
// error has the code Changed, or NotFound if the object has been deleted. The condition replaces
// any earlier one.
//
// The state machine checks the condition together with the change. Only operations that take a
// snapshot, which include the clone of a volume, check it when they start.
func If(ctx context.Context, c Condition) context.Context {
	p := &metapb.Precondition{Path: NamespacePath(c.Volume), Uuid: conditionID(c.UUID), Snapshot: conditionID(c.Snapshot), Revision: c.Revision,
		Export: c.Export, Target: c.Target}
	return requestid.WithPrecondition(ctx, p)
}

// IfSame returns a context in which a change fails if another volume has taken the name of v.
func IfSame(ctx context.Context, v views.Volume) context.Context {
	return If(ctx, Condition{Volume: v.Name, UUID: v.UUID})
}

// conditionID parses an optional UUID. For an invalid one it returns an ID that no object has.
func conditionID(text string) []byte {
	if text == "" {
		return nil
	}
	if id, ok := fsm.ParseSnapshotID(text); ok {
		return id
	}
	return make([]byte, fsm.SnapshotIDSize)
}

// checkUUID fails if the context's condition requires another volume at a path than f.
func checkUUID(ctx context.Context, path string, f *metapb.FileInfo) error {
	p := requestid.TermsOf(ctx).GetPrecondition()
	if len(p.GetUuid()) > 0 && p.GetPath() == path && !bytes.Equal(p.GetUuid(), f.GetUuid()) {
		return Errorf(Changed, "%s does not have the UUID that was specified", path[1:])
	}
	return nil
}

func unconditional(ctx context.Context) context.Context { return requestid.WithPrecondition(ctx, nil) }

func isChanged(err error) bool {
	_, is := detailOf[*metapb.PreconditionFailed](err)
	return is
}
