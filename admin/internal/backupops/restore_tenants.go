package backupops

// # Restores into existing directories
//
// A directory of the recorded name may belong to another tenant now, so a restore uses an existing
// one only if it can identify it, nothing suggests a tenant, or the administrator names it. The
// original cluster knows the recorded UUID. A directory that a restore has created has another one,
// but also a token that derives from the recorded UUID. Other directories are recognized by the
// backups from which their volumes came, unless an API token is confined to them.

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"path"
	"slices"

	"github.com/google/uuid"

	"pstorage/admin/views"
	"pstorage/backup/repo"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// restoredSamples is how many restored volumes of a directory are traced to their backups.
const restoredSamples = 4

// Tenancy is what a restore needs to find out whom a directory belongs to.
type Tenancy interface {
	// RestoredBelow returns up to limit volumes below a directory that have views.RestoredLabel.
	RestoredBelow(ctx context.Context, directory string, limit int) ([]views.Volume, error)
	// HasVolumes reports whether there is a volume or file below a directory.
	HasVolumes(ctx context.Context, directory string) (bool, error)
	// APITokens lists all API tokens.
	APITokens(ctx context.Context) ([]views.APIToken, error)
}

// Placement says how the destination of a restore was chosen.
type Placement int

const (
	// Recorded is the path in the backup.
	Recorded Placement = iota
	// Named is a path that the user has specified. A doubt about it is only a warning.
	Named
	// Recovered is Recorded for a whole cluster, so the user has not even named the backups.
	Recovered
)

// kinship is the relation of an existing directory to the recorded one of its path.
type kinship int

const (
	unknownDirectory kinship = iota // it is in another cluster, and has no volume that tells
	sameDirectory                   // or a restored copy of it
	otherDirectory                  // it has the data of another one
	newDirectory                    // it is in the original cluster, and has another UUID
)

// CheckDirectories refuses a restore of a backup to a path if that may give it to another tenant.
func (c Catalog) CheckDirectories(ctx context.Context, to Destination, b *repo.Backup, name string, how Placement) error {
	m, _ := MetadataOf(b) // the restore itself reports an error
	recorded := directoryOwners{}
	for _, d := range m.DirectoriesAbove(pathOf(name)) {
		recorded[d.Path] = sighting{d, b}
	}
	return c.checkDirectories(ctx, to, recorded, how)
}

// CheckPlannedDirectories is CheckDirectories for a plan. name is empty, or replaces its path. into
// has the existing directories that the administrator has chosen as destinations.
func (c Catalog) CheckPlannedDirectories(ctx context.Context, to Destination, p *RestoreAllPlan, name string, into ...string) error {
	switch {
	case name == "" && p.scope == "/":
		return c.checkDirectories(ctx, to, p.directories, Recovered, into...)
	case name == "":
		return c.checkDirectories(ctx, to, p.directories, Recorded)
	case pathOf(name) == p.scope:
		return c.checkDirectories(ctx, to, p.directories, Named)
	}
	above := maps.Clone(p.directories)
	maps.DeleteFunc(above, func(at string, _ sighting) bool { return !fsm.Within(pathOf(name), at) })
	return c.checkDirectories(ctx, to, above, Named)
}

func (c Catalog) checkDirectories(ctx context.Context, to Destination, recorded directoryOwners, how Placement, into ...string) error {
	if len(recorded) == 0 {
		return nil
	}
	cluster, err := to.BackupClusterID(ctx)
	if err != nil {
		return err
	}
	tokens, err := to.APITokens(ctx)
	if err != nil {
		return err
	}
	var doubtful []string
	for _, at := range slices.Sorted(maps.Keys(recorded)) {
		hasTenant := slices.ContainsFunc(tokens, func(t views.APIToken) bool { return t.Directory == at[1:] })
		// Choosing a directory does not choose those of the tenants below it.
		chosen := slices.ContainsFunc(into, func(name string) bool { return at == pathOf(name) || !hasTenant && fsm.Within(at, pathOf(name)) })
		if chosen || at == "/" {
			continue
		}
		f, err := to.Find(ctx, "restore "+at[1:], at)
		if err != nil && !isBelowVolume(ctx, to, at) { // that fails only what is below the volume
			return err
		} else if !f.GetDirectory() {
			continue
		}
		kin, err := kinshipOf(ctx, to, cluster, f, recorded[at])
		doubt := kin != sameDirectory && hasTenant
		if err == nil && kin != sameDirectory && !hasTenant {
			doubt, err = c.suggestsTenant(ctx, to, f, recorded[at], kin, how)
		}
		if err != nil {
			return err
		}
		if doubt {
			doubtful = append(doubtful, at[1:])
		}
	}
	return c.judgeDoubtful(to, doubtful, how)
}

// suggestsTenant judges an unidentified directory f, to which no API token is confined. Like the
// trash, it takes the quota of a recreated directory for a tenant's.
func (c Catalog) suggestsTenant(ctx context.Context, to Destination, f *metapb.FileInfo, d sighting, kin kinship, how Placement) (bool, error) {
	byVolumes, err := c.kinshipByVolumes(ctx, to, d)
	switch {
	case err != nil || byVolumes == sameDirectory:
		return false, err
	case kin == unknownDirectory && byVolumes == otherDirectory,
		kin == newDirectory && slices.ContainsFunc(f.GetQuotas(), func(q *metapb.Quota) bool { return q.Path == d.Path }):
		return true, nil
	case kin == unknownDirectory && how != Recovered:
		return false, nil
	}
	inUse, err := to.HasVolumes(ctx, d.Path)
	if inUse && how != Recovered {
		warnOfDirectory(to, d.Path[1:])
	}
	return inUse && how == Recovered, err
}

func warnOfDirectory(to Destination, name string) {
	to.Warnf("%s may not be the directory that was backed up under that name; if it belongs to another tenant, "+
		"move the restored data out of it", views.Printable(name))
}

// isBelowVolume reports whether a volume or file is in the way of a path.
func isBelowVolume(ctx context.Context, to Destination, at string) bool {
	for above := path.Dir(at); above != "/"; above = path.Dir(above) {
		if f, err := to.Find(ctx, "restore "+at[1:], above); err == nil {
			return f != nil && !f.GetDirectory()
		}
	}
	return false
}

// judgeDoubtful warns of directories that may belong to other tenants, or refuses them.
func (c Catalog) judgeDoubtful(to Destination, doubtful []string, how Placement) error {
	if len(doubtful) == 0 {
		return nil
	}
	if how == Named {
		warnOfDirectory(to, doubtful[0])
		return nil
	}
	advice := "name the destination with " + c.options().to + ", which can be the original path"
	if how == Recovered {
		advice = "rename each such directory, or restore into it with --into DIRECTORY"
	}
	return errorf(ErrRefused, "nothing was restored, because %s may not be what was backed up under that name, and another tenant could "+
		"get the data; %s", views.Printable(pathNames(doubtful)), advice)
}

// token identifies the directory that a restore creates for a recorded one. Backups of version 0.4
// have only its path.
func (d DirectoryRecord) token() uint64 { return tokenOf(cmp.Or(d.UUID, d.Path)) }

// claimDirectory creates a directory with the token of a record. It reports whether the directory
// has that token, which an existing one has if an earlier restore has created it.
func claimDirectory(ctx context.Context, to Namespace, d DirectoryRecord) (ours bool, _ error) {
	if d.Path == "/" {
		return false, nil
	}
	parent, err := findParent(ctx, to, d.Path)
	if err != nil {
		return false, err
	}
	_, err = to.MakeInode(ctx, &metapb.MakeInodeRequest{Folder: parent, Name: path.Base(d.Path), Kind: metapb.InodeKind_FOLDER,
		Mode: defaultDirectoryMode, Token: d.token()})
	if errors.Is(err, ErrExists) {
		return false, nil
	}
	return err == nil, err
}

// kinshipOf compares the directory f of a cluster with a recorded one.
func kinshipOf(ctx context.Context, to Destination, cluster string, f *metapb.FileInfo, d sighting) (kinship, error) {
	origin, kin := View(d.in).ClusterID, unknownDirectory
	if origin == cluster {
		id, _ := uuid.Parse(cluster) // it has named a cluster in a backup
		if d.UUID == directoryUUID(id, f.GetIdentity()) || d.UUID == "" && f.GetCreatedUnix() <= d.in.Created.Unix() {
			return sameDirectory, nil
		}
		kin = newDirectory
	}
	if ours, err := claimDirectory(ctx, to, d.DirectoryRecord); ours || err != nil {
		return sameDirectory, err
	}
	return kin, nil
}

// kinshipByVolumes traces the restored volumes in a directory to their backups.
// A volume can also have been restored into a tenant's directory by name, so this is no proof.
func (c Catalog) kinshipByVolumes(ctx context.Context, to Tenancy, d sighting) (kinship, error) {
	origin, kin := View(d.in).ClusterID, unknownDirectory
	restored, err := to.RestoredBelow(ctx, d.Path, restoredSamples)
	if err != nil {
		return kin, err
	}
	for _, v := range restored {
		sources, err := c.withID(ctx, v.Name, v.Labels[views.RestoredLabel])
		if err != nil {
			return kin, err
		}
		switch {
		case len(sources) != 1: // it was renamed, or is from another repository
		case View(sources[0]).ClusterID != origin: // each cluster has its own UUIDs of directories
			kin = cmp.Or(kin, otherDirectory)
		case slices.ContainsFunc(directoriesAbove(sources[0]), directoryOwners{d.Path: d}.isFormer):
			return otherDirectory, nil
		default:
			kin = sameDirectory
		}
	}
	return kin, nil
}
