package ploop

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"github.com/spf13/cobra"

	"pstorage/ploop"
	"pstorage/ploop/descriptor"
	"pstorage/ploop/gpt"
	"pstorage/target/loop"
)

// mountOptions is what ploop mount was told.
type mountOptions struct {
	dir, kind, options, id, device, format string
	cluster                                int64 // sectors
	readOnly, fsck                         bool
}

func (c *command) mountCommand() *cobra.Command {
	var o mountOptions
	cmd := &cobra.Command{
		Use: "mount [-m DIR] {DiskDescriptor.xml | BASE... TOP}", Short: "Attach a disk as a device and mount its file system",
		Long: `Attach a disk as a block device and, with -m, mount its file system. Specify the disk by its
DiskDescriptor.xml, or list its images from the base to the top. A background process serves the
device until you run "ploop umount".`,
		Example: "  ploop mount -m /mnt/disk /srv/disk/DiskDescriptor.xml",
		RunE:    func(cmd *cobra.Command, args []string) error { return c.mount(cmd.Context(), args, o) },
	}
	flags := cmd.Flags()
	flags.StringVarP(&o.dir, "mount", "m", "", "mount the file system on `DIR`")
	flags.StringVarP(&o.kind, "fstype", "t", "", "file system type (default: detected)")
	flags.StringVarP(&o.options, "options", "o", "", "mount `OPTIONS`")
	flags.StringVarP(&o.id, "uuid", "u", "", "mount the snapshot `UUID` read-only; \"base\" selects the base image")
	flags.StringVarP(&o.device, "device", "d", "", "`DEVICE` to use, /dev/nbdN or /dev/loopN (default: any free device)")
	flags.StringVarP(&o.format, "format", "f", "ploop1", "`FORMAT` of the base image when there is no descriptor: ploop1 or raw")
	flags.Int64VarP(&o.cluster, "blocksize", "b", 0, "cluster size in `SECTORS`, for -f raw")
	flags.BoolVarP(&o.readOnly, "read-only", "r", false, "read-only")
	flags.BoolVarP(&o.fsck, "fsck", "F", false, "check the file system first")
	flags.BoolP("noprobe", "n", false, "ignored; accepted for compatibility")
	return cmd
}

func (c *command) mount(ctx context.Context, files []string, o mountOptions) error {
	s, err := c.sourceOf(files, o)
	if err != nil {
		return err
	}
	a := attachment{device: o.device, passing: o.dir != ""}
	r, device, err := c.attach(ctx, s, a)
	if err != nil {
		return err
	}
	err = cmp.Or(c.mountDevice(ctx, r, device, o), device.Close())
	if err != nil && a.passing {
		return errors.Join(err, r.ended(context.WithoutCancel(ctx)))
	}
	return err
}

// state returns the GUID that -u means.
func (c *command) state(path, text string) (id descriptor.GUID, err error) {
	if text != "base" {
		if id, err = guid(text); err != nil {
			return "", err
		}
		return c.resolve(path, id)
	}
	chain, err := withResult(c, path, func(t *ploop.Tree) ([]descriptor.State, error) { return t.Chain(descriptor.Top) })
	if err != nil {
		return "", err
	}
	return chain[0].ID, nil
}

func (c *command) mountDevice(ctx context.Context, r *record, device *os.File, o mountOptions) error {
	mode := "rw"
	if r.ReadOnly {
		mode = "ro"
	}
	fmt.Fprintf(c.out, "Adding delta dev=%s img=%s (%s)\n", r.Device, r.Image, mode)
	partition, err := findPartition(device)
	if err != nil || o.dir == "" {
		return err
	}
	if o.fsck {
		if err := tool(ctx, exitFsck, 1, "fsck", "-a", partition); err != nil {
			return err
		}
	}
	if r.ID != descriptor.Top {
		kind, err := kindOf(partition)
		if err != nil {
			return err
		}
		mode += snapshotOptions[kind]
	}
	line := []string{"mount", "-o", strings.TrimPrefix(o.options+","+mode, ",")}
	if o.kind != "" {
		line = append(line, "-t", o.kind)
	}
	if err := tool(ctx, exitMount, 0, append(line, partition, o.dir)...); err != nil {
		return err
	}
	fmt.Fprintf(c.out, "Mounted %s at %s\n", partition, o.dir)
	return nil
}

// snapshotOptions has what a file system needs to be mounted from a snapshot. XFS refuses two that
// have the same UUID, and wants to write to its log, which is never empty: but a snapshot is taken
// while everything is in its place.
var snapshotOptions = map[string]string{"xfs": ",nouuid,norecovery"}

// findPartition returns the path of the device that has a disk's file system.
func findPartition(device *os.File) (string, error) {
	p, err := gpt.Find(device)
	if errors.Is(err, gpt.ErrNone) {
		return device.Name(), nil
	}
	if err != nil {
		return "", err
	}
	path, err := loop.Partition(device, p.Offset, p.Length)
	return path, coded(exitDevice, err)
}

// tool runs a program of the host. It may exit with codes up to fine.
func tool(ctx context.Context, code, fine int, line ...string) error {
	out, err := exec.CommandContext(ctx, line[0], line[1:]...).CombinedOutput()
	if exit, ok := errors.AsType[*exec.ExitError](err); err == nil || ok && exit.ExitCode() >= 0 && exit.ExitCode() <= fine {
		return nil
	}
	return coded(code, fmt.Errorf("%s: %w: %s", strings.Join(line, " "), err, strings.TrimSpace(string(out))))
}

// mountedAt returns where the file systems of a disk are mounted.
func mountedAt(device string) (dirs []string, err error) {
	all, err := mountinfo.GetMounts(nil)
	for _, m := range all {
		if m.Source == device || strings.HasPrefix(m.Source, device+"p") {
			dirs = append(dirs, m.Mountpoint)
		}
	}
	return dirs, err
}

func (c *command) umountCommand() *cobra.Command {
	var device, dir string
	cmd := &cobra.Command{
		Use: "umount {-d DEVICE | -m DIR | DiskDescriptor.xml}", Aliases: []string{"unmount"}, Short: "Unmount a disk and detach its device",
		Example: "  ploop umount /srv/disk/DiskDescriptor.xml\n  ploop umount -m /mnt/disk",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if given := len(args) + len(filled(device, dir)); given != 1 {
				return usagef("specify exactly one of -d DEVICE, -m DIR and DiskDescriptor.xml")
			}
			r, err := c.find(device, dir, strings.Join(args, ""))
			if err != nil {
				return err
			}
			return r.umount(cmd.Context())
		},
	}
	cmd.Flags().StringVarP(&device, "device", "d", "", "`DEVICE` of the disk")
	cmd.Flags().StringVarP(&dir, "mount", "m", "", "mount point `DIR` of the disk")
	return cmd
}

// filled returns the texts that are not empty.
func filled(texts ...string) (all []string) {
	return slices.DeleteFunc(texts, func(t string) bool { return t == "" })
}

// find returns the mounted disk that is meant.
func (c *command) find(device, dir, file string) (*record, error) {
	all, err := c.records()
	if err != nil {
		return nil, err
	}
	if file != "" {
		if file, err = filepath.Abs(file); err != nil {
			return nil, err
		}
	}
	// By its descriptor a disk means its present state rather than a snapshot that is mounted too.
	if i := slices.IndexFunc(all, func(r *record) bool { return r.Descriptor == file && r.ID == descriptor.Top }); i >= 0 && file != "" {
		return all[i], nil
	}
	for _, r := range all {
		if device != "" && (device == r.Device || strings.HasPrefix(device, r.Device+"p")) ||
			file != "" && (file == r.Descriptor || file == r.Image || slices.Contains(r.Images, file)) {
			return r, nil
		}
		if dir == "" {
			continue
		}
		dirs, err := mountedAt(r.Device)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(dirs, func(mounted string) bool { return same(mounted, dir) }) {
			return r, nil
		}
	}
	return nil, coded(exitNotMounted, fmt.Errorf("%s is not mounted", strings.Join(filled(device, dir, file), "")))
}

func same(a, b string) bool {
	x, err := os.Stat(a)
	if err != nil {
		return false
	}
	y, err := os.Stat(b)
	return err == nil && os.SameFile(x, y)
}

func (r *record) umount(ctx context.Context) error {
	device, err := os.Open(r.Device)
	if err != nil {
		return coded(exitDevice, err)
	}
	defer device.Close()
	dirs, err := mountedAt(r.Device)
	if err != nil {
		return err
	}
	for _, dir := range dirs {
		if err := tool(ctx, exitUmountBusy, 0, "umount", "--", dir); err != nil {
			return err
		}
	}
	err = device.Sync() // what was written to the device itself would be lost with it
	if err == nil {
		err = r.detach(device)
	}
	if err != nil {
		return coded(exitUmount, fmt.Errorf("%s: %w", r.Device, err))
	}
	if err := device.Close(); err != nil {
		return err
	}
	return coded(exitUmount, r.ended(ctx))
}

func (c *command) listCommand() *cobra.Command {
	var all bool
	cmd := &cobra.Command{
		Use: "list [-a]", Aliases: []string{"ls"}, Short: "List mounted disks with their devices and base images",
		Args: arguments(),
		RunE: func(*cobra.Command, []string) error {
			records, err := c.records()
			for _, r := range records {
				line := r.Device + " " + r.Image
				if all {
					dirs, err := mountedAt(r.Device)
					if err != nil {
						return err
					}
					line = strings.Join(append([]string{line}, dirs...), " ")
				}
				fmt.Fprintln(c.out, line)
			}
			return err
		},
	}
	cmd.Flags().BoolVarP(&all, "all", "a", false, "also show mount points")
	return cmd
}

// exitHelper is what mount expects of a helper that has failed.
const exitHelper = 32

// helperCommand is what mount runs for the type ploop in /etc/fstab.
func (c *command) helperCommand() *cobra.Command {
	var o mountOptions
	var fake bool
	cmd := &cobra.Command{
		Use: "mount.ploop DiskDescriptor.xml DIR", Hidden: true, Args: arguments("DiskDescriptor.xml", "DIR"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if fake {
				return nil
			}
			o.dir = args[1]
			return coded(exitHelper, c.mountEntry(cmd.Context(), args[0], o))
		},
	}
	flags := cmd.Flags()
	flags.StringVarP(&o.options, "options", "o", "", "")
	flags.BoolVarP(&fake, "fake", "f", false, "")
	flags.BoolP("sloppy", "s", false, "")
	flags.BoolP("no-mtab", "n", false, "")
	flags.BoolP("verbose", "v", false, "")
	flags.StringP("type", "t", "", "")
	return cmd
}

// mountEntry mounts an entry of /etc/fstab. mount -a also calls the helper for entries that are
// mounted, because the kernel lists their devices and not their descriptors.
func (c *command) mountEntry(ctx context.Context, disk string, o mountOptions) error {
	options := strings.Split(o.options, ",")
	r, err := c.find("", o.dir, "")
	mounted := err == nil && r.ID == descriptor.Top && (same(r.Descriptor, disk) || len(r.Images) == 1 && same(r.Image, disk))
	switch {
	case slices.Contains(options, "remount"):
		return tool(ctx, exitMount, 0, "mount", "--internal-only", "-o", o.options, "--", disk, o.dir)
	case mounted:
		return nil
	}
	o.readOnly = slices.Contains(options, "ro")
	return c.mount(ctx, []string{disk}, o)
}
