package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/gofrs/flock"

	"pstorage/cli/cmdutil"
	"pstorage/cli/diskkey"
	"pstorage/cli/host"
	"pstorage/cli/plan"
	"pstorage/cli/systemd"
	"pstorage/cs/drive"
	"pstorage/internal/smallfile"
	"pstorage/meta/discovery"
)

// Disk is a line of disks.list: a disk that pstorage mounts on this host.
type Disk struct {
	Cluster string
	UUID    string // of the LUKS header, or else of the file system
	Mount   string
}

func (d Disk) line() string { return d.Cluster + " " + d.UUID + " " + d.Mount + "\n" }

// diskLine allows any blanks between the fields. The mount point may contain some itself.
var diskLine = regexp.MustCompile(`^([^#\s]\S*)\s+(\S+)\s+(/.*)$`)

func parseDisk(line string) (Disk, bool) {
	fields := diskLine.FindStringSubmatch(strings.TrimSpace(line))
	if fields == nil {
		return Disk{}, false
	}
	return Disk{fields[1], fields[2], filepath.Clean(fields[3])}, true
}

// CheckListable fails for a mount point that disks.list cannot store.
func CheckListable(mount string) error {
	if strings.ContainsAny(mount, "\r\n") || strings.TrimSpace(mount) != mount {
		return cmdutil.Usagef("the mount point %q must neither contain a line break nor end with a space", mount)
	}
	return nil
}

func listFile(env *cmdutil.Env) string {
	return filepath.Join("/", env.Root(), "etc/pstorage/disks.list")
}

// Fstab returns this host's table of file systems.
func Fstab(env *cmdutil.Env) drive.Fstab {
	return drive.Fstab(filepath.Join("/", env.Root(), "etc/fstab"))
}

func readList(env *cmdutil.Env) (string, error) {
	text, err := smallfile.ReadText(listFile(env), smallfile.DefaultLimit)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text), err
}

// Disks returns the listed disks of all clusters.
func Disks(env *cmdutil.Env) (all []Disk, err error) {
	text, err := readList(env)
	for line := range strings.Lines(text) {
		if d, ok := parseDisk(line); ok {
			all = append(all, d)
		}
	}
	return all, err
}

// Record lists a disk, in place of any other with its UUID or mount point.
func (d Disk) Record(env *cmdutil.Env) error {
	if err := CheckListable(d.Mount); err != nil {
		return err
	}
	return d.replaceLines(env, d.line())
}

// Forget removes a disk from the list.
func (d Disk) Forget(env *cmdutil.Env) error {
	return d.replaceLines(env, "")
}

func (d Disk) replaceLines(env *cmdutil.Env, with string) error {
	dir := filepath.Dir(listFile(env))
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	lock := flock.New(dir, flock.SetFlag(os.O_RDONLY)) // the file itself is replaced
	if err := lock.Lock(); err != nil {
		return fmt.Errorf("cannot lock %s: %w", dir, err)
	}
	defer lock.Close()
	text, err := readList(env)
	if err != nil {
		return err
	}
	var kept strings.Builder
	for line := range strings.Lines(text) {
		if other, ok := parseDisk(line); !ok || other.UUID != d.UUID && other.Mount != d.Mount {
			kept.WriteString(strings.TrimSuffix(line, "\n") + "\n")
		}
	}
	return smallfile.Rewrite(listFile(env), []byte(kept.String()+with), 0o644)
}

// Managed reports whether systemd runs this host's servers.
func Managed(ctx context.Context, env *cmdutil.Env) bool {
	return host.HasUnit(ctx, env, systemd.ChunkServers)
}

// Reload has systemd read the lists of disks and servers again, if it manages them.
func Reload(ctx context.Context, env *cmdutil.Env) error {
	if !Managed(ctx, env) {
		return nil
	}
	return host.ReloadUnits(ctx)
}

// Users returns the units of the servers on each listed disk, by mount point.
func Users(env *cmdutil.Env) (map[string][]string, error) {
	disks, err := Disks(env)
	users := map[string][]string{}
	for _, d := range disks {
		users[d.Mount] = nil
		services, _ := host.ReadServices(discovery.Paths(env.Root(), d.Cluster)) // the disk is mounted in any case
		for _, s := range services {
			unit := systemd.ChunkServer(s.Dir)
			if s.Kind == "mds" {
				unit = systemd.MetadataServer
			}
			if host.Within(s.Dir, d.Mount) {
				users[d.Mount] = append(users[d.Mount], unit)
			}
		}
	}
	return users, err
}

// Listed returns the listed disk that has one of the volumes.
func Listed(env *cmdutil.Env, content drive.Content) (Disk, drive.Volume, bool, error) {
	all, err := Disks(env)
	for _, v := range content.Volumes {
		if i := slices.IndexFunc(all, func(d Disk) bool { return d.UUID == v.UUID }); i >= 0 {
			return all[i], v, true, nil
		}
	}
	return Disk{}, drive.Volume{}, false, err
}

// CheckNotCopy fails for a device that has the disk's UUID while another device is mounted as the
// disk. Clones and snapshots of a LUN keep the UUID.
func (d Disk) CheckNotCopy(device drive.Disk) error {
	if original := drive.MountedDisk(d.Mount); original != "" && original != device && len(device.Users()) == 0 {
		return Refusef("%s is a copy of %s, or another path to it, and that disk is mounted at %s; specify another disk",
			device.Path(), original.Path(), d.Mount)
	}
	return nil
}

// Mounted reports whether the disk is attached and mounted.
func (d Disk) Mounted() bool {
	_, present, _ := drive.MountState(d.Mount)
	return present
}

// OnNetwork returns those of the disks that are mounted from iSCSI LUNs or other network disks.
func OnNetwork(disks ...Disk) []Disk {
	luns := drive.NetworkMounts()
	return slices.DeleteFunc(slices.Clone(disks), func(d Disk) bool { return !slices.Contains(luns, d.Mount) })
}

// Attach finds the disk, unlocks it and mounts it, unless it is mounted. It never formats it,
// and refuses one that another host has mounted since.
func (d Disk) Attach(ctx context.Context, env *cmdutil.Env, key diskkey.Store) error {
	if d.Mounted() {
		return nil
	}
	if d.Container().Exists() {
		return d.attachContainer(ctx, key)
	}
	device, err := d.locate(ctx)
	if err != nil {
		return err
	}
	return d.attachFrom(ctx, env, device, key, nil)
}

// TakeOver is Attach on the user's word that no other host has the disk mounted.
func (d Disk) TakeOver(ctx context.Context, env *cmdutil.Env, key diskkey.Store) error {
	if d.Mounted() || d.Container().Exists() {
		return d.Attach(ctx, env, key)
	}
	device, err := d.locate(ctx)
	if err != nil {
		return err
	}
	inner := Detached(env, io.Discard)
	inner.Cluster, inner.Timeout = d.Cluster, env.Timeout
	defer inner.Close()
	return d.attachFrom(ctx, env, device, key, Guard{Env: inner, TakeOver: true}.MayMount)
}

// locate returns the device to mount. It does not choose between a disk and its clone, because
// nothing on them shows which has the latest data.
func (d Disk) locate(ctx context.Context) (drive.Disk, error) {
	device, _, err := drive.Locate(ctx, d.UUID, d.Mount)
	if err != nil {
		return "", err
	}
	if clone := device.Clone(ctx, d.UUID); clone != "" {
		return "", Refusef("%s and %s both have the UUID %s, so one of them is a clone or a snapshot; disconnect that one, "+
			`or run "pstorage disk add" with the current one`,
			device.Path(), clone.Path(), d.UUID)
	}
	return device, nil
}

// mountCheck decides whether a volume may be mounted, whoever owns it.
type mountCheck func(context.Context, *drive.Claim, drive.Volume) error

// attachFrom runs the check under the claim that mounts. Without one, it refuses another
// host's disk.
func (d Disk) attachFrom(ctx context.Context, env *cmdutil.Env, device drive.Disk, key diskkey.Store, check mountCheck) error {
	// The mount of a disk that was pulled remains until it is removed.
	if mounted, present, _ := drive.MountState(d.Mount); mounted && !present {
		if err := drive.Unmount(d.Mount); err != nil {
			return err
		}
	}
	var failure error
	_, err := plan.AwaitWithin(ctx, busyTimeout, func() (bool, error) {
		if failure = d.mount(ctx, env, device, key, check); d.Mounted() {
			failure = nil
		}
		return !errors.Is(failure, drive.ErrInUse), nil
	})
	return cmp.Or(failure, err)
}

// busyTimeout is how long a command waits for a disk that its unit may be mounting.
const busyTimeout = 10 * time.Second

func (d Disk) mount(ctx context.Context, env *cmdutil.Env, device drive.Disk, key diskkey.Store, check mountCheck) error {
	claim, err := device.Claim(ctx)
	if err != nil {
		return err
	}
	defer claim.Release()
	v, found := claim.Content.Volume(d.UUID)
	switch {
	case !found:
		return drive.ErrAbsent
	case v.NamedUnfinished():
		return fmt.Errorf("the preparation of %s was interrupted; repeat that command", claim.Disk.Path())
	case v.Encrypted():
		if claim.Keys, err = key.Keys(ctx); err != nil {
			return fmt.Errorf("%s is locked: %w", claim.Disk.Path(), err)
		}
	}
	if check != nil {
		if err := check(ctx, claim, v); err != nil {
			return err
		}
	}
	if claim.Owner, err = ThisOwner(env); err != nil {
		return err
	}
	claim.Check, claim.OwnOnly = true, check == nil
	if err = claim.Mount(ctx, v, d.Mount); errors.Is(err, drive.ErrNotOwned) {
		return fmt.Errorf(`%[1]w; if it has moved, run "pstorage disk detach %[2]s", or if no other host can have it mounted, `+
			`"pstorage unlock --take-over %[2]s"`, err, d.Mount)
	}
	return err
}
