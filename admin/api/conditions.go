package api

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strings"

	"pstorage/admin"
	"pstorage/admin/views"
)

var errChanged = problem(admin.Changed, "the object has changed; get it again, and repeat the request with its current ETag")

// Conditional makes a change depend on the state that the client has seen.
type Conditional struct {
	IfMatch string `header:"If-Match" doc:"An ETag of the object. The request fails with 412 if the object has changed since."`
}

func revisionTag(revision uint64) string { return fmt.Sprintf(`"%016x"`, revision) }

// contentTag is the ETag of an object that has no revision.
func contentTag(object any) string {
	content, _ := json.Marshal(object) // all responses can be encoded
	return fmt.Sprintf(`"%.8x"`, sha256.Sum256(content))
}

func (c Conditional) any() bool { return c.IfMatch == "" || c.IfMatch == "*" }

func (c Conditional) check(current string) error {
	if c.any() {
		return nil
	}
	for tag := range strings.SplitSeq(c.IfMatch, ",") {
		if strings.TrimSpace(tag) == current {
			return nil
		}
	}
	return errChanged
}

// revision checks the condition, and returns the revision that the metadata servers must still find
// when they make the change. It is 0 if any will do.
func (c Conditional) revision(current uint64) (uint64, error) {
	if c.any() {
		return 0, nil
	}
	return current, c.check(revisionTag(current))
}

// on returns a context in which an operation applies only to this volume or directory, even if
// another one takes its name, and only while the condition holds.
func (c Conditional) on(ctx context.Context, v views.Volume) (context.Context, error) {
	revision, err := c.revision(v.Revision)
	return admin.If(ctx, admin.Condition{Volume: v.Name, UUID: v.UUID, Revision: revision}), err
}

// onSnapshot is the same for a snapshot.
func (c Conditional) onSnapshot(ctx context.Context, s views.Snapshot) (context.Context, error) {
	revision, err := c.revision(s.Revision)
	return admin.If(ctx, admin.Condition{Snapshot: s.UUID, Revision: revision}), err
}

// after returns the condition for the next step of a request, given the result of the last one.
func (c Conditional) after(revision uint64) Conditional {
	if c.any() {
		return c
	}
	return Conditional{revisionTag(revision)}
}

// next is on for a further step of a request, given the result of the last one.
func (c Conditional) next(ctx context.Context, v views.Volume) context.Context {
	ctx, _ = c.after(v.Revision).on(ctx, v) // it holds by construction
	return ctx
}
