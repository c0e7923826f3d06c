package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/google/uuid"

	"pstorage/cli/cmdutil"
	"pstorage/cli/diskkey"
	"pstorage/cs"
	"pstorage/cs/drive"
	"pstorage/cs/journal"
	"pstorage/meta"
)

// maxDirectories bounds the search of a file system, which may be full of other files.
const maxDirectories = 100_000

// Resident is a server whose directory was found on a disk.
type Resident struct {
	Role      Role
	ID        uint64
	Cluster   string
	ClusterID uuid.UUID
	Dir       string // relative to the root of the search
}

// Name returns the kind and the ID of the server.
func (r Resident) Name() string {
	if r.Role == Metadata {
		return fmt.Sprint("metadata server ", r.ID)
	}
	return fmt.Sprint("chunk server ", r.ID)
}

func (r Resident) String() string { return fmt.Sprintf("%s of cluster %q", r.Name(), r.Cluster) }

// Holdings is what a volume or a directory holds of any cluster.
type Holdings struct {
	Volume   drive.Volume
	Servers  []Resident
	Journals map[journal.ID]string // directories of write journals outside of servers

	// Doubt says why there may be more, on a volume that is ours or may contain one of ours.
	Doubt  error
	locked bool // it is encrypted, and this host cannot open it
	opaque bool // unrecognized data, or a foreign file system that was not searched completely
	clean  bool // no host has the file system mounted
	// unlisted says that the volume is in no partition table.
	unlisted bool
	owner    drive.Owner // zero: none is recorded
	id       string      // by which --abandon names the volume
}

func (h Holdings) hasAnything() bool {
	return len(h.Servers)+len(h.Journals) > 0 || h.Doubt != nil || h.opaque
}

// Search finds the servers and journals in and below a directory. It goes by their files, so the
// names of directories and the command that has created them do not matter.
func Search(ctx context.Context, root string) (h Holdings) {
	h.Journals = map[journal.ID]string{}
	queue := []string{"."}
	for searched := 0; len(queue) > 0; searched++ {
		if h.opaque = searched == maxDirectories; h.opaque {
			break
		}
		below, err := h.visit(root, queue[0])
		h.Doubt, queue = cmp.Or(h.Doubt, err, ctx.Err()), append(queue[1:], below...)
		if ctx.Err() != nil {
			break
		}
	}
	if h.Doubt != nil { // the root of a peek is meaningless to the user
		h.Doubt = errors.New(strings.ReplaceAll(h.Doubt.Error(), root+"/", ""))
	}
	return h
}

// visit records what is in one directory, and returns the subdirectories to search.
func (h *Holdings) visit(root, dir string) (below []string, err error) {
	path := filepath.Join(root, dir)
	entries, errList := os.ReadDir(path)
	r, err := residentOf(path)
	if r.Dir = dir; r.ID != 0 {
		h.Servers = append(h.Servers, r)
	}
	for _, e := range entries {
		switch name := e.Name(); {
		case e.IsDir() && (r.Role != ChunkServer || !cs.IsOwnFile(name)):
			below = append(below, filepath.Join(dir, name))
		case !e.Type().IsRegular():
		case name == journal.FileName:
			err = cmp.Or(err, h.addJournal(root, dir))
		case strings.HasSuffix(name, containerSuffix+containerExtension):
			err = cmp.Or(err, fmt.Errorf("%s is an encrypted metadata container", filepath.Join(dir, name)))
		}
	}
	return below, cmp.Or(errList, err)
}

// residentOf returns the server in a directory, or the zero value. It fails for a damaged one.
// Other programs' files may have the same names, so a bad identity alone is no error.
func residentOf(dir string) (Resident, error) {
	chunks, err := cs.LoadIdentity(dir)
	if err == nil {
		return Resident{Role: ChunkServer, ID: uint64(chunks.Server), Cluster: chunks.Cluster, ClusterID: chunks.ClusterID}, nil
	}
	if has, _ := hasChunks(dir); has { // the search of the subdirectories reports errors
		return Resident{Role: ChunkServer}, err
	}
	metadata, err := meta.IdentityOf(dir)
	if err == nil {
		return Resident{Role: Metadata, ID: metadata.Server, Cluster: metadata.Cluster, ClusterID: metadata.ClusterID}, nil
	}
	if meta.HasLog(dir) {
		return Resident{}, err
	}
	return Resident{}, nil
}

// hasChunks reports whether a chunk server's directory has any chunk file.
func hasChunks(dir string) (found bool, err error) {
	err = filepath.WalkDir(cs.ChunksDir(dir), func(_ string, entry fs.DirEntry, err error) error {
		if found = err == nil && !entry.IsDir(); found {
			return fs.SkipAll
		}
		return err
	})
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return found, err
}

func (h *Holdings) addJournal(root, dir string) error {
	file, err := os.Open(filepath.Join(root, dir, journal.FileName))
	if err != nil {
		return err
	}
	defer file.Close()
	id, found, err := journal.Identify(file)
	if found {
		h.Journals[id] = dir
	}
	return err
}

// Survey searches each volume of a claimed disk, and writes nothing to it.
func Survey(ctx context.Context, env *cmdutil.Env, claim *drive.Claim) (all []Holdings) {
	if !claim.Content.HasData() {
		return nil
	}
	if claim.Content.Unknown {
		return []Holdings{surveyUnlisted(ctx, env, claim)}
	}
	for _, v := range claim.Content.Volumes {
		h := surveyVolume(ctx, env, claim, v)
		h.Volume, h.id = v, volumeID(claim.Disk, v)
		all = append(all, h)
	}
	return all
}

// surveyUnlisted searches a disk that may have lost only its partition table. A host that has it
// mounted would not even notice.
func surveyUnlisted(ctx context.Context, env *cmdutil.Env, claim *drive.Claim) Holdings {
	v, err := claim.Disk.Unlisted(ctx)
	h := Holdings{Doubt: err}
	if err == nil && v.Type != "" {
		h = surveyVolume(ctx, env, claim, v)
		h.Volume = v
	}
	h.opaque, h.unlisted, h.id = true, true, volumeID(claim.Disk, v)
	return h
}

func volumeID(d drive.Disk, v drive.Volume) string { return cmp.Or(v.UUID, v.PartUUID, d.Path()) }

// surveyVolume adds the cluster's knowledge if the volume may hide its server. It does while it is
// locked, or while a new server's files are only in the file system's journal.
func surveyVolume(ctx context.Context, env *cmdutil.Env, claim *drive.Claim, v drive.Volume) Holdings {
	h := searchVolume(ctx, env, claim, v)
	if h.clean && h.Doubt == nil || len(h.Servers) > 0 || !v.Prepared() || v.UUID == "" || env.Cluster == "" {
		return h
	}
	status, _ := Glance(ctx, env) // the volume stays in doubt without it
	id, _ := uuid.Parse(status.ClusterID)
	for _, c := range status.CS {
		mount := filepath.Base(filepath.Dir(c.Folder))
		if c.Status != "dropped" && (mount == mountName(env, v.UUID) || mount == v.UUID) { // the second is hotplugd's
			h.Servers = append(h.Servers, Resident{ChunkServer, uint64(c.ID), env.Cluster, id, filepath.Base(c.Folder)})
		}
	}
	return h
}

func searchVolume(ctx context.Context, env *cmdutil.Env, claim *drive.Claim, v drive.Volume) (h Holdings) {
	var unreachable error
	switch {
	case v.Encrypted():
		header, err := claim.Disk.Header(ctx, v)
		if err == nil && header.Erased(ctx) {
			return Holdings{clean: true}
		}
		if err == nil && len(claim.Keys) == 0 {
			claim.Keys, err = diskkey.Of(env, env.Cluster).Keys(ctx)
		}
		if err == nil {
			_, err = header.Find(ctx, claim.Keys)
		}
		if err != nil {
			unreachable = fmt.Errorf("it is locked: %w", err)
		}
	case v.Opaque():
		unreachable = errors.New("its file system is damaged or was replaced")
	case !v.Inspectable():
		return Holdings{clean: true}
	}
	switch {
	case unreachable == nil:
	case v.Prepared():
		return Holdings{Doubt: unreachable, locked: v.Encrypted()}
	case v.Type == "":
		return Holdings{opaque: true}
	default: // LVM, RAID, bcache and the like: even a running server may be inside, on another host
		return Holdings{Doubt: fmt.Errorf("a volume of type %s cannot be searched for servers", v.Type), locked: v.Encrypted()}
	}
	clean, err := claim.Inspect(ctx, v, func(root string) (err error) {
		h = Search(ctx, root)
		h.owner, err = drive.OwnerOf(root)
		return err
	})
	h.clean, h.Doubt = clean, cmp.Or(err, h.Doubt)
	h.opaque = h.opaque || !clean && len(h.Servers) == 0 // a new server may be in the file system's journal only
	return h
}

// Residents returns the servers on a device or in a directory.
func Residents(ctx context.Context, env *cmdutil.Env, target string) (all []Resident) {
	for _, h := range holdingsOf(ctx, env, target) {
		all = append(all, h.Servers...)
	}
	return all
}

// holdingsOf returns nothing for a target that cannot be examined. Its plan reports the reason.
func holdingsOf(ctx context.Context, env *cmdutil.Env, target string) (all []Holdings) {
	if !IsDevice(target) {
		for _, dir := range []string{target, filepath.Join(target, string(Metadata))} {
			if r, _ := residentOf(dir); r.ID != 0 {
				all = append(all, Holdings{Servers: []Resident{r}})
			}
		}
		return all
	}
	device, err := drive.Find(target)
	if err != nil {
		return nil
	}
	if claim, err := device.Claim(ctx); err == nil {
		defer claim.Release()
		return Survey(ctx, env, claim)
	}
	disks, _ := Disks(env)
	if i := slices.IndexFunc(disks, func(d Disk) bool { return drive.MountedDisk(d.Mount) == device }); i >= 0 {
		return []Holdings{Search(ctx, disks[i].Mount)}
	}
	return nil
}
