package leader

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/mirrorpb"
	"pstorage/meta/snapshots"
	"pstorage/meta/trust/sealed"
)

const (
	// flattenPause exceeds the interval at which clients repeat a request to flatten.
	flattenPause = 1500 * time.Millisecond
	// maxFlattenPauses keeps a merge that is stuck from stopping a mirror.
	maxFlattenPauses = 3
)

// prepareMirrorStep adds to a step what only the leader can provide.
func (l *Leader) prepareMirrorStep(ctx context.Context, in *mirrorpb.Change) error {
	switch in.Step.(type) {
	case *mirrorpb.Change_AddTree_:
		return invalid("only the leader can add a tree to a mirror")
	case *mirrorpb.Change_Capture:
		l.yieldToFlatten(ctx, in.Mirror)
		return l.captureMirror(ctx, in)
	case *mirrorpb.Change_Commit:
		return l.addSecrets(in)
	}
	return nil
}

// yieldToFlatten delays a point while a clone of the mirror is being prepared for flattening. The
// mirror would otherwise replace each snapshot as soon as the client has deleted it.
func (l *Leader) yieldToFlatten(ctx context.Context, mirror []byte) {
	for range maxFlattenPauses {
		awaits := false
		_ = l.View(func(v *fsm.View) error { // the capture reports a failure
			m := v.Mirror(mirror)
			awaits = m != nil && v.AwaitsFlatten(m)
			return nil
		})
		if !awaits || retry.Sleep(ctx, flattenPause) != nil {
			return
		}
	}
}

// captureMirror takes the snapshots of a new point, and replaces the step with one that records it.
// If that fails, the next point deletes the snapshots.
func (l *Leader) captureMirror(ctx context.Context, in *mirrorpb.Change) error {
	add := &mirrorpb.Change_AddTree{Point: make([]byte, mirrorpb.IDSize)}
	_, _ = rand.Read(add.Point) // it never fails
	request := &metapb.CaptureRequest{Name: mirrorpb.SnapshotName(add.Point), Description: metapb.MirrorDescription}
	changed := fmt.Errorf("the mirror's volumes were renamed or opened: %w", fsm.ErrRevision)
	var m *mirrorpb.Mirror
	err := l.View(func(v *fsm.View) error {
		switch m = v.Mirror(in.Mirror); {
		case m == nil:
			return fsm.ErrUnknownMirror
		case m.Revision != in.Revision || !m.Trees:
			return fmt.Errorf("mirror %s: %w", m.Name, fsm.ErrRevision)
		}
		request.Paths, request.Labels = v.MirrorRoots(m), fsm.MirrorLabels(m)
		return l.checkVerified()
	})
	if err != nil {
		return err
	}
	err = l.snapshots.Capture(ctx, request, func(v *fsm.View, captured []snapshots.Captured) (err error) {
		if v.Mirror(m.Id).GetRevision() != m.Revision || !slices.Equal(v.MirrorRoots(m), request.Paths) {
			return changed
		}
		add.Tree, err = treeOf(v, m, captured)
		return err
	})
	if l.reclaim(); errors.Is(err, snapshots.ErrChanged) || errors.Is(err, snapshots.ErrBusy) {
		return changed
	}
	in.Step, in.Now = &mirrorpb.Change_AddTree_{AddTree: add}, unixNow()
	return err
}

func treeOf(v *fsm.View, m *mirrorpb.Mirror, captured []snapshots.Captured) (*mirrorpb.Tree, error) {
	b := v.NewTreeBuilder(m)
	for _, c := range captured {
		if in := c.Node.Incoming; in != nil && len(in.Base) == 0 { // it is being restored, and has had no contents yet
			continue
		}
		if err := b.Add(c.TreeEntry, c.Snapshot); err != nil {
			return nil, err
		}
		if c.Err != nil {
			return nil, fmt.Errorf("cannot take a snapshot of %s: %w", c.Path, c.Err)
		}
	}
	return b.Tree()
}

// addSecrets gives a commit random secrets for the CHAP accounts that it may create.
func (l *Leader) addSecrets(in *mirrorpb.Change) error {
	var users []string
	err := l.View(func(v *fsm.View) error { users = v.MissingAccounts(v.Mirror(in.Mirror)); return nil })
	if err != nil || len(users) == 0 {
		return err
	}
	key, err := l.Key()
	in.Secrets = map[string][]byte{}
	for i := 0; i < len(users) && err == nil; i++ {
		in.Secrets[users[i]], err = sealed.Seal(key, users[i], []byte(rand.Text()))
	}
	return err
}
