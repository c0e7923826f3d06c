package drive

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin/size"
	"pstorage/cli/cmdutil"
	"pstorage/cli/diskkey"
	"pstorage/cli/provision"
	"pstorage/cs/drive"
	"pstorage/cs/luks"
	"pstorage/internal/gate"
)

// prepareOptions are the flags of prepare-drive.
type prepareOptions struct {
	ssd, noBoot, yes, force, hotplug, encrypt bool
	filesystem, mount                         string
	abandon                                   []string
}

// PrepareDriveCommand returns `pstorage prepare-drive`.
func PrepareDriveCommand(env *cmdutil.Env) *cobra.Command {
	var o prepareOptions
	cmd := &cobra.Command{
		Use: "prepare-drive DISK [--ssd] [--noboot] [-y] [--mount DIR]", Short: "Partition and format a disk for a chunk server, journal or cache",
		Long: `Create one aligned partition on a whole disk, and format it with a file system tuned for a chunk
server. This destroys all data on the disk. The command is also installed as prepare_pstorage_drive.

The command refuses to format a disk that is in use. For any other disk, it shows the current
contents and asks for confirmation. The -y flag skips the prompt only if the disk is empty. To erase
a disk that contains data without being prompted, use --force. Even then, the command refuses a disk
with a server or a write journal that a cluster may still need.

An encrypted disk is added to /etc/pstorage/disks.list instead of /etc/fstab.`,
		Example: "  pstorage prepare-drive /dev/sdb --mount /pstorage/pcs1-cs1\n  prepare_pstorage_drive /dev/sdc --ssd --noboot -y",
		Args:    cmdutil.Exactly("DISK"),
		RunE:    func(cmd *cobra.Command, args []string) error { return prepareDrive(cmd.Context(), env, args[0], o) },
	}
	flags := cmd.Flags()
	flags.BoolVar(&o.ssd, "ssd", false, "treat the disk as an SSD and discard all of its blocks first")
	flags.BoolVar(&o.noBoot, "noboot", false, "do not reserve space for a boot loader")
	flags.BoolVarP(&o.yes, "yes", "y", false, "skip confirmation if the disk is empty")
	flags.BoolVar(&o.force, "force", false, "skip confirmation, even if the disk contains data")
	flags.BoolVar(&o.hotplug, "hotplug", false, "label the disk for pstorage-hotplugd, which formats only empty disks")
	flags.BoolVar(&o.encrypt, "encrypt", false, "encrypt the disk with this host's disk key; requires --mount or --hotplug")
	flags.StringVar(&o.filesystem, "filesystem", "ext4", "file system `TYPE`: ext4 or xfs")
	flags.StringVar(&o.mount, "mount", "", "mount the file system at `DIR` and add it to /etc/fstab by UUID")
	provision.AddAbandonFlag(cmd, &o.abandon)
	return cmd
}

// preparedDrive is the result of prepare-drive.
type preparedDrive struct {
	Partition  string `json:"partition"`
	Filesystem string `json:"filesystem"`
	UUID       string `json:"uuid"`
	Encrypted  bool   `json:"encrypted,omitempty"`
	Mounted    string `json:"mounted,omitempty"`
	Fstab      string `json:"fstab,omitempty"` // the line; it was added if the disk is mounted
}

// check refuses what would fail after the disk has been erased. It makes the mount point absolute.
func (o *prepareOptions) check() (err error) {
	if err := drive.CheckFilesystem(o.filesystem); err != nil {
		return cmdutil.Coded(cmdutil.ExitUsage, err)
	}
	if o.mount != "" && o.hotplug {
		return cmdutil.Usagef("--hotplug cannot be combined with --mount because pstorage-hotplugd mounts the disk")
	}
	if o.encrypt && o.mount == "" && !o.hotplug {
		return cmdutil.Usagef("--encrypt requires --mount DIR or --hotplug, so that the disk is unlocked at boot")
	}
	if o.mount != "" {
		if o.mount, err = filepath.Abs(o.mount); err != nil {
			return err
		}
	}
	if err := provision.CheckListable(o.mount); err != nil && o.encrypt {
		return err
	}
	return drive.CheckPrograms(o.filesystem)
}

func prepareDrive(ctx context.Context, env *cmdutil.Env, path string, o prepareOptions) error {
	if err := o.check(); err != nil {
		return err
	}
	keys, err := o.keys(ctx, env)
	if err != nil {
		return err
	}
	claim, err := claimDrive(ctx, path, o.mount)
	if err != nil {
		return provision.Explain(err)
	}
	defer claim.Release()
	permit, err := permitDrive(ctx, env, claim, o)
	if err != nil {
		return err
	}
	how := drive.Options{Filesystem: o.filesystem, Name: drive.PlainName, Discard: o.ssd, Boot: !o.noBoot, Keys: keys,
		Progress: func(step string) { env.Say("%s", step) }}
	if o.hotplug {
		how.Name = drive.HotplugName
	}
	volume, device, err := claim.Prepare(ctx, permit, how)
	if err != nil {
		return provision.Explain(err)
	}
	done := preparedDrive{Partition: device, Filesystem: o.filesystem, UUID: volume.UUID, Mounted: o.mount, Encrypted: o.encrypt}
	if o.encrypt && o.mount != "" {
		claim.Keys = keys
		return cmdutil.Show(env, done, mountEncrypted(ctx, env, claim, volume, o.mount), func(w io.Writer, p preparedDrive) error { return p.text(w) })
	}
	if !o.hotplug {
		done.Fstab = drive.FstabLine(volume, cmp.Or(o.mount, "/pstorage/"+filepath.Base(claim.Disk.Path())))
	}
	if o.mount != "" {
		if err := mountDrive(ctx, env, claim, volume, o.mount); err != nil {
			return fmt.Errorf("%s was formatted, but its mount could not be set up: %w\nadd this line to /etc/fstab: %s", device, err, done.Fstab)
		}
	}
	return env.Show(done, done.text)
}

// keys returns the disk key if the disk is to be encrypted.
func (o *prepareOptions) keys(ctx context.Context, env *cmdutil.Env) (luks.Ring, error) {
	if !o.encrypt {
		return nil, nil
	}
	if err := env.NeedCluster(); err != nil {
		return nil, err
	}
	if err := provision.CheckDMCrypt(); err != nil {
		return nil, err
	}
	return diskkey.Of(env, env.Cluster).Keys(ctx)
}

func mountEncrypted(ctx context.Context, env *cmdutil.Env, claim *drive.Claim, v drive.Volume, dir string) error {
	if err := claim.Mount(ctx, v, dir); err != nil {
		return err
	}
	resolved, err := filepath.EvalSymlinks(dir) // as the kernel lists mounts
	if err == nil {
		err = provision.Fstab(env).Remove(dir)
	}
	if err != nil {
		return err
	}
	return provision.Disk{Cluster: env.Cluster, UUID: v.UUID, Mount: resolved}.Record(env)
}

func claimDrive(ctx context.Context, path, mountPoint string) (*drive.Claim, error) {
	disk, err := drive.Find(path)
	if err != nil {
		return nil, err
	}
	if err := disk.CheckFit(); err != nil {
		return nil, err
	}
	claim, err := disk.Claim(ctx)
	if err != nil || mountPoint == "" {
		return claim, err
	}
	if err := drive.CheckMountPoint(mountPoint); err != nil {
		claim.Release()
		return nil, err
	}
	return claim, nil
}

// permitDrive says what is on the disk, and opens the gate before and after the confirmation.
func permitDrive(ctx context.Context, env *cmdutil.Env, claim *drive.Claim, o prepareOptions) (gate.Permit, error) {
	guard, all, shown := provision.Guard{Env: env, Abandon: o.abandon}, provision.Survey(ctx, env, claim), claim.Subject()
	if err := describeDrive(env, claim, all); err != nil {
		return gate.Permit{}, err
	}
	permit, err := guard.Format(ctx, claim, all)
	if err != nil || o.force || o.yes && !claim.Content.HasData() {
		return permit, err
	}
	flag := "-y"
	if claim.Content.HasData() {
		flag = "--force"
	}
	if err := env.Confirm(fmt.Sprintf("ALL data on %s will be destroyed. Do you want to continue?", claim.Disk.Path()), flag); err != nil {
		return gate.Permit{}, err
	}
	if err := claim.Refresh(ctx); err != nil {
		return gate.Permit{}, err
	}
	if claim.Subject() != shown {
		return gate.Permit{}, provision.Refusef("%s has changed since it was shown, so another host may be using it", claim.Disk.Path())
	}
	return guard.Format(ctx, claim, provision.Survey(ctx, env, claim))
}

func describeDrive(env *cmdutil.Env, claim *drive.Claim, all []provision.Holdings) error {
	disk, content := claim.Disk, claim.Content
	name := strings.TrimSpace(disk.Model() + " " + size.Format(uint64(disk.Size())))
	if content.HasData() && len(content.Volumes) > 0 {
		fmt.Fprintf(env.Err, "%s (%s) has:\n", disk.Path(), name)
		for _, h := range all {
			servers := ""
			for _, r := range h.Servers {
				servers += fmt.Sprintf(", with %v", r)
			}
			fmt.Fprintf(env.Err, "  %v, %s%s\n", h.Volume, size.Format(uint64(h.Volume.Size)), servers)
		}
	} else {
		fmt.Fprintf(env.Err, "%s (%s) has %v.\n", disk.Path(), name, content)
	}
	lines, err := provision.Fstab(env).Naming(disk, content)
	for _, l := range lines {
		fmt.Fprintf(env.Err, "warning: %s refers to this disk, and a stale entry can prevent the host from booting: %s\n", l.File, l.Line)
	}
	return err
}

func mountDrive(ctx context.Context, env *cmdutil.Env, claim *drive.Claim, v drive.Volume, dir string) error {
	if err := claim.Mount(ctx, v, dir); err != nil {
		return err
	}
	replaced, err := provision.Fstab(env).Add(v, dir)
	if err != nil {
		return err
	}
	for _, line := range replaced {
		env.Say("Commented out this line in %s: %s", provision.Fstab(env), line)
	}
	return nil
}

func (p preparedDrive) text(w io.Writer) (err error) {
	switch {
	case p.Encrypted && p.Mounted != "":
		_, err = fmt.Fprintf(w, "Done! %s is encrypted, and is mounted at %s now and at boot.\n", p.Partition, p.Mounted)
	case p.Mounted != "":
		_, err = fmt.Fprintf(w, "Done! %s is mounted at %s and was added to /etc/fstab:\n%s\n", p.Partition, p.Mounted, p.Fstab)
	case p.Fstab != "":
		_, err = fmt.Fprintf(w, "Done! Create a mount point, add a line like this to /etc/fstab, and mount the disk:\n%s\n", p.Fstab)
	default:
		_, err = fmt.Fprintln(w, "Done! Reinsert the disk or restart pstorage-hotplugd to start using it.")
	}
	return err
}
