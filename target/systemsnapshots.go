package target

import (
	"context"
	"errors"
	"path"
	"strings"

	"pstorage/blockstore/block"
	"pstorage/meta/metapb"
	"pstorage/ploop/descriptor"
)

// isUnrequested reports whether a backup or a mirror has created a snapshot. This includes those of
// mirrors of earlier releases, and those that keep the writes of a split brain.
func isUnrequested(s *metapb.Snapshot) bool {
	ofMirror := s.Description == metapb.MirrorDescription || strings.HasPrefix(s.Description, metapb.DivergedPrefix)
	return ofMirror || metapb.IsBackupSnapshot(s)
}

// hideSnapshot fails for a snapshot that could bypass the access rules of an iSCSI target. Of a LUN
// without host groups, a user's own snapshots are served, since that user has chosen so.
func (v *Volumes) hideSnapshot(ctx context.Context, name string) error {
	if _, isDisk := v.diskNamed(name); isDisk {
		return nil
	}
	f, isSnapshot, err := v.snapshotNamed(ctx, name)
	if err != nil || !isSnapshot {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	reply, err := v.meta.OpenSnapshot(ctx, &metapb.OpenSnapshotRequest{Path: f.path, Name: f.name, ReadsParent: true, KnowsMasks: true})
	if reply.GetMasked() {
		return block.ErrNotFound
	}
	if err != nil || !isUnrequested(reply.GetSnapshot()) {
		return explain(err)
	}
	hidden, err := v.hidesSystemSnapshots(ctx, f.path)
	if hidden {
		return block.ErrNotFound
	}
	return err
}

// hidesSystemSnapshots reports whether a volume is a LUN, or may be an image of a ploop disk that
// is one. It is also true for a deleted volume, whose rules are no longer known.
func (v *Volumes) hidesSystemSnapshots(ctx context.Context, volume string) (bool, error) {
	_, f, err := v.describe(ctx, "", volume)
	if errors.Is(err, block.ErrNotFound) || f.GetTarget() != "" || inLUNFolder(volume[1:]) {
		return true, nil
	}
	if err != nil || !f.IsFile {
		return false, err
	}
	if _, _, err = v.describe(ctx, "", path.Join(path.Dir(volume), descriptor.Name)); errors.Is(err, block.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}
