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
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/mirrorpb"
	"pstorage/meta/snapshots"
	"pstorage/meta/trust/sealed"
)

// mergePoll is how often a flatten request checks whether a mirror's snapshots have been merged.
const mergePoll = 100 * time.Millisecond

// prepareMirrorStep adds to a step what only the leader can provide.
func (l *Leader) prepareMirrorStep(ctx context.Context, in *mirrorpb.Change) error {
	switch in.Step.(type) {
	case *mirrorpb.Change_AddTree_:
		return invalid("only the leader can add a tree to a mirror")
	case *mirrorpb.Change_Capture:
		return l.captureMirror(ctx, in)
	case *mirrorpb.Change_Commit:
		return l.addSecrets(in)
	}
	return nil
}

// captureMirror takes the snapshots of a new point, and replaces the step with one that records it.
// If that fails, the next point deletes the snapshots.
func (l *Leader) captureMirror(ctx context.Context, in *mirrorpb.Change) error {
	add := &mirrorpb.Change_AddTree{Point: make([]byte, mirrorpb.IDSize)}
	_, _ = rand.Read(add.Point) // it never fails
	request := &metapb.CaptureRequest{Name: mirrorpb.SnapshotName(add.Point), Description: mirrorpb.SnapshotDescription}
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

// releaseForFlatten deletes the snapshots that a mirror has of a followed clone, and waits until
// their layers are merged. The mirror then sends the whole volume again.
func (l *Leader) releaseForFlatten(ctx context.Context, in *metapb.FlattenRequest) error {
	for !in.Cancel {
		var ids [][]byte
		held := false
		err := l.View(func(v *fsm.View) error {
			f, err := v.Lookup(in.Path)
			if err == nil {
				ids, held = v.HeldOnlyByMirror(f)
			}
			return err
		})
		if err != nil || !held {
			return err
		}
		if len(ids) > 0 {
			_, err = l.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_GiveUpSnapshots{GiveUpSnapshots: &fsmpb.GiveUpSnapshots{Ids: ids}}})
			l.reclaim()
		}
		if err := errors.Join(err, retry.Sleep(ctx, mergePoll)); err != nil {
			return err
		}
	}
	return nil
}
