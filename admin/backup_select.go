package admin

import (
	"context"

	"pstorage/admin/internal/backupops"
	"pstorage/admin/views"
	"pstorage/internal/stall"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// backupSelection collects the volumes and snapshots of a backup, each once.
type backupSelection struct {
	c                *Client
	labels           fsm.Selector
	filter           Filter
	seen             map[[2]string]bool // by path and snapshot ID
	filesOnly, paths bool
	backupops.Selection
	closed map[string]string // names of the mirrors that are not primary, by volume
}

// selectBackups resolves names and labels. A name that cannot be resolved yields an item with an
// error.
func (c *Client) selectBackups(ctx context.Context, names []string, o CreateBackupOptions) (none backupops.Selection, _ error) {
	if len(names) == 0 && len(o.Labels) == 0 {
		return none, Errorf(Invalid, "specify a volume, a directory or a label")
	}
	if len(names) == 0 {
		names = []string{"/"}
	}
	s := backupSelection{c: c, filter: Filter{Labels: o.Labels}, filesOnly: o.filesOnly, paths: o.paths, seen: map[[2]string]bool{}}
	selectors, err := labelSelectors(s.filter)
	if err != nil {
		return none, err
	}
	s.labels = views.Map(selectors, func(l *metapb.LabelSelector) fsm.Requirement { return fsm.Requirement{Key: l.Key, Value: l.Value} })
	if s.closed, err = c.closedByMirrors(ctx); err != nil {
		return none, err
	}
	for _, name := range names {
		switch err := s.addName(ctx, name); {
		case CodeOf(err) == Unavailable || ctx.Err() != nil && err != nil:
			return none, err
		case err != nil:
			s.Items = append(s.Items, &backupops.Item{Name: NamespacePath(name)[1:], Err: err})
		}
	}
	if len(s.Items)+len(s.Directories) == 0 {
		return none, errNothingSelected
	}
	return s.Selection, nil
}

var errNothingSelected = Errorf(NotFound, "no volume is selected (run %q to list the volumes)", "pstorage ls -R")

func (s *backupSelection) addName(ctx context.Context, name string) (err error) {
	var snapshot *metapb.Snapshot
	path := NamespacePath(name)
	if name == "" || path != "/" && !s.paths { // an empty argument must not select the whole cluster
		if snapshot, path, err = s.c.snapshotOrVolume(ctx, name); err != nil {
			return err
		}
	}
	if snapshot.GetVolumeDeleted() {
		return Errorf(Refused, "the volume of this snapshot was deleted; back up a clone of the snapshot")
	}
	if snapshot != nil {
		path = snapshot.GetPath()
	}
	f, err := s.c.lookup(ctx, path)
	switch {
	case err != nil:
		if err = s.c.Explain(name, err); CodeOf(err) == NotFound {
			return Errorf(NotFound, "no such volume or directory (run %q to list them)", "pstorage ls -R")
		}
		return err
	case f.GetLink() != "":
		return Errorf(Invalid, "it is a symbolic link; back up its target")
	case f.GetDirectory():
		return s.addDirectory(ctx, path)
	case snapshot == nil:
		if err := s.checkPrimary(f); err != nil {
			return err
		}
	}
	s.add(f, snapshot)
	return nil
}

// addDirectory selects the volumes below a directory. Unless labels restrict the selection, it
// leaves the files to the directory's capture.
func (s *backupSelection) addDirectory(ctx context.Context, path string) error {
	whole := len(s.labels) == 0
	if whole {
		s.Directories = append(s.Directories, path)
	}
	if s.filesOnly {
		s.HasFiles = true
		return nil
	}
	return s.c.eachFile(ctx, path, ListOptions{Filter: s.filter, Recursive: true}, func(f *metapb.FileInfo) error {
		stall.Progress(ctx)
		if whole && f.GetIsFile() {
			s.HasFiles = true
		} else if err := s.checkPrimary(f); err != nil { // the other site backs it up
			s.c.notify(Warning, "%s is not backed up: %v", f.GetPath()[1:], err)
		} else {
			s.add(f, nil)
		}
		return nil
	})
}

// closedByMirrors returns the volumes of the mirrors that are not primary, with their mirrors.
func (c *Client) closedByMirrors(ctx context.Context) (map[string]string, error) {
	mirrors, err := c.Mirrors(ctx)
	closed := map[string]string{}
	for _, m := range mirrors {
		for _, volume := range m.Volumes {
			if m.Role != views.MirrorPrimary {
				closed[volume] = m.Name
			}
		}
	}
	return closed, err
}

// checkPrimary fails for a selected volume of which only its mirror can take snapshots.
func (s *backupSelection) checkPrimary(f *metapb.FileInfo) error {
	if mirror := s.closed[f.GetPath()[1:]]; mirror != "" && s.labels.Matches(f.GetLabels()) {
		return Errorf(Refused, "its mirror %s is not primary at this site; back it up at the primary site, or back up a snapshot of it", mirror)
	}
	return nil
}

func (s *backupSelection) add(f *metapb.FileInfo, snapshot *metapb.Snapshot) {
	key := [2]string{f.GetPath(), string(snapshot.GetId())}
	if f.GetDirectory() || f.GetLink() != "" || !s.labels.Matches(f.GetLabels()) || s.seen[key] {
		return
	}
	if f.GetSize() == 0 { // only files in a mount can be empty
		s.c.notify(Info, "%s is empty, and is not backed up", f.GetPath()[1:])
		return
	}
	it := &backupops.Item{Name: f.GetPath()[1:], File: f, Snapshot: snapshot}
	if snapshot == nil && f.GetIncoming() != nil {
		it.Err = Errorf(Refused, "an import or a restore into the volume is incomplete")
	}
	s.seen[key], s.Items = true, append(s.Items, it)
	s.HasFiles = s.HasFiles || f.GetIsFile() && snapshot == nil
}
