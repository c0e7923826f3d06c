package fsm

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"pstorage/meta/fsm/fsmpb"
)

// exclusiveLevel: a volume belongs to one resource at most, and a target does not take the iSCSI
// name of a volume. Members of lower levels accept both, and all members must decide alike.
const exclusiveLevel = 12

// volumesOf returns the paths of the volumes among a resource's parts.
func volumesOf(s *fsmpb.ResourceSettings) (paths []string) {
	for _, p := range s.GetParts() {
		if p.Kind == VolumePart || p.Kind == MountPart {
			paths = append(paths, path.Clean("/"+p.Name))
		}
	}
	return paths
}

// movesVolume reports whether an export takes its volume's lease from node to node.
func movesVolume(e *fsmpb.Export) bool { return e.GetAddress() != "" && e.GetSnapshot() == "" }

// volumeOwners returns the names of the resources that have each volume or ploop disk. It leaves
// out snapshots, which any number of nodes can open.
func (resources resourceTable) volumeOwners() map[string][]string {
	owners := map[string][]string{}
	add := func(volume, resource string) {
		if volume == "" || slices.Contains(owners[volume], resource) {
			return
		}
		if strings.Contains(volume, "@") { // older volumes can have that in their names
			if _, _, err := resources.tx.find(volume); err != nil {
				return
			}
		}
		owners[volume] = append(owners[volume], resource)
	}
	for _, key := range keysWith(resources.tx.exports, nil) {
		if e := resources.tx.export(string(key)); movesVolume(e) {
			add(e.Path, ExportResource+e.Name)
		}
	}
	for _, key := range keysWith(resources.tx.resources, nil) {
		for _, volume := range volumesOf(resources.record(string(key)).GetSettings()) {
			add(volume, string(key))
		}
	}
	for _, t := range resources.tx.targetList() {
		for _, l := range t.Luns {
			if l.Kept {
				add(resources.tx.pathOf(l.File), ResourceOf(t))
			}
		}
		if servingNodeTable(resources).get(t.Host) != nil {
			for _, l := range t.Luns {
				add(resources.tx.node(l.File).GetDisk(), ResourceOf(t))
			}
		}
	}
	return owners
}

// SharedVolumes returns the volumes that several resources have, with the names of those. Such
// resources date from below exclusiveLevel.
func (v *View) SharedVolumes() map[string][]string {
	owners := resourceTable{v.txn}.volumeOwners()
	maps.DeleteFunc(owners, func(_ string, resources []string) bool { return len(resources) < 2 })
	return owners
}

// ResourcesUsing returns a function that names the resources which use a file as a volume, or as an
// image of a ploop disk. The function is valid as long as the view.
func ResourcesUsing(v *View) func(*File) []string {
	owners := resourceTable{v.txn}.volumeOwners()
	return func(f *File) []string {
		directory := path.Dir(f.Path)
		names := slices.Concat(owners[f.Path], owners[directory], owners[path.Join(directory, descriptorName)])
		for t := range v.targetsUsing(f) {
			names = append(names, ResourceOf(t))
		}
		return names
	}
}

// claimVolume refuses to give a resource a volume that another one has. The two could be placed on
// different nodes, and only one node at a time can open a volume. Snapshots have no such limit.
func (resources resourceTable) claimVolume(volume, resource, advice string) error {
	if resources.tx.level() < exclusiveLevel {
		return nil
	}
	for _, owner := range resources.volumeOwners()[volume] {
		if owner != resource {
			return fmt.Errorf("%s belongs to HA resource %s, and only one host at a time can open it; %s: %w", volume, owner, advice, ErrInUse)
		}
	}
	return nil
}

// claimVolumes claims the volumes that new settings add to a resource.
func (resources resourceTable) claimVolumes(r *fsmpb.Resource, next *fsmpb.ResourceSettings) error {
	had := volumesOf(r.GetSettings())
	for _, volume := range volumesOf(next) {
		if slices.Contains(had, volume) {
			continue
		}
		if err := resources.claimVolume(volume, r.Name, "use a snapshot or a clone"); err != nil {
			return err
		}
	}
	return nil
}

// checkTargetName refuses a name under which a volume of the root directory is a target by itself:
// initiators would take the two for one disk. Front ends leave out a volume that gets such a name
// later, or by a spelling that is not known here.
func (tx *txn) checkTargetName(name string) error {
	short, is := strings.CutPrefix(name, TargetPrefix)
	if !is || tx.level() < exclusiveLevel {
		return nil
	}
	for _, key := range keysWith(tx.names, nodeKey(Root)) {
		volume := string(key[len(nodeKey(Root)):])
		if strings.Map(iscsiRune, strings.ToLower(volume)) != short {
			continue
		}
		if _, n, err := tx.find("/" + volume); err == nil && !n.Directory && n.Link == "" {
			return fmt.Errorf("volume %s is served over iSCSI as %s; choose another name for the target, or rename the volume: %w", volume, name, ErrInUse)
		}
	}
	return nil
}

// iscsiRune replaces the ASCII characters that iSCSI names cannot have, as front ends do.
func iscsiRune(r rune) rune {
	if r >= 'a' && r <= 'z' || r >= '0' && r <= '9' || r == '.' || r == ':' || r >= 0x80 {
		return r
	}
	return '-'
}
