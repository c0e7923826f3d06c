package iscsi

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/print"
)

// lunOptions are the flags that the commands about LUNs share.
type lunOptions struct {
	target string
	number int
	size   string
}

// flags adds the flags, and -s if its usage is given.
func (o *lunOptions) flags(env *cmdutil.Env, cmd *cobra.Command, size string) {
	targetFlag(env, cmd, &o.target)
	cmd.Flags().IntVarP(&o.number, "lun", "l", -1, "LUN `NUMBER`")
	cmd.Flags().Lookup("lun").DefValue = "0" // keeps -1, which means "not given", out of the help
	if size != "" {
		cmd.Flags().StringVarP(&o.size, "size", "s", "", size+": 512M, 100G, 16T")
	}
}

// check requires a target and a LUN.
func (o *lunOptions) check() error {
	_, err := admin.IQN(o.target)
	if err == nil && o.number < 0 {
		return cmdutil.Usagef("a LUN number is required (for example, -l 1)")
	}
	return err
}

type lunAddOptions struct {
	lunOptions
	admin.AddLUNOptions
}

func lunAddCommand(env *cmdutil.Env) *cobra.Command {
	var o lunAddOptions
	cmd := &cobra.Command{
		Use: "lun-add -t IQN -l NUMBER {-s SIZE | --volume NAME | --from SNAPSHOT | --disk DISK}", Short: "Add a LUN to a target",
		Long: `Create a thin volume and add it to a target as a LUN. If the target is running, initiators see the
LUN immediately. With --group, only the members of those host groups see it.

With --volume, an existing volume becomes the LUN, and it is kept with its snapshots when the LUN or
the target is deleted. The volume must not be in use or have an NBD export. While it is a LUN, it is
served only by this target, and it cannot be renamed or deleted.

With --from, the LUN is a clone of a snapshot of any volume or LUN, and no data is copied. Add
--read-only to expose the snapshot unchanged. The snapshot cannot be deleted while the LUN depends
on it, but its volume can still be rolled back.

With --disk, the LUN exposes a ploop disk stored in the cluster, or a read-only snapshot of that
disk. Such a LUN has no data of its own, and deleting it does not delete the disk.`,
		Example: `  pstorage-iscsi -c pcs1 lun-add -t iqn.2014-04.com.pstorage:test1 -l 1 -s 100G
  pstorage-iscsi -c pcs1 lun-add -t test1 -l 2 --from a1f54314-bc06-40c6-a587-965feb9d85bb --read-only
  pstorage-iscsi -c pcs1 lun-add -t test1 -l 9 -s 100G --group esx --group backup:ro
  pstorage-iscsi -c pcs1 lun-add -t test1 -l 5 --volume vms/db
  pstorage-iscsi -c pcs1 lun-add -t test1 -l 3 --from golden@v1
  pstorage-iscsi -c pcs1 lun-add -t test1 -l 4 --disk web/DiskDescriptor.xml`,
		Args: cmdutil.Exactly(),
		RunE: env.RunE(o.run),
	}
	o.flags(env, cmd, "`SIZE` of the LUN")
	cmd.Flags().StringVar(&o.Volume, "volume", "", "`NAME` of an existing volume to use as the LUN")
	_ = cmd.RegisterFlagCompletionFunc("volume", env.CompleteVolumes)
	cmd.Flags().StringVar(&o.From, "from", "", "`SNAPSHOT` to clone, as a UUID or VOLUME@NAME")
	_ = cmd.RegisterFlagCompletionFunc("from", env.CompleteSnapshots)
	cmd.Flags().StringVar(&o.Disk, "disk", "", "ploop `DISK` to expose, as DIRECTORY/DiskDescriptor.xml[@UUID]")
	cmd.Flags().Uint32Var(&o.BlockSize, "block-size", 0, "logical block size in `BYTES`: 512 (default) or 4096")
	cmd.Flags().BoolVar(&o.ReadOnly, "read-only", false, "make the LUN read-only")
	accessFlag(env, cmd, &o.Groups)
	cmdutil.ChangeableAttributeFlags(cmd, &o.Attributes)
	return cmd
}

func (o *lunAddOptions) run(ctx context.Context, env *cmdutil.Env, _ []string) (err error) {
	if err := cmp.Or(o.check(), o.Check(o.size != "")); err != nil {
		return err
	}
	if name, _, _ := strings.Cut(o.Disk, "@"); o.Disk != "" {
		if path, ok := host.InMount(env, name); ok {
			o.Disk = path + o.Disk[len(name):]
		}
	} else if o.From == "" && o.Volume == "" {
		if o.Size, err = cmdutil.ParseVolumeSize(o.size); err != nil {
			return err
		}
	}
	t, err := env.Admin().AddLUN(ctx, o.target, uint32(o.number), o.AddLUNOptions)
	return env.ShowJSON(t, err)
}

func lunGrowCommand(env *cmdutil.Env) *cobra.Command {
	var o lunOptions
	cmd := &cobra.Command{
		Use: "lun-grow -t IQN -l NUMBER -s SIZE", Aliases: []string{"lun-resize"}, Short: "Increase the size of a LUN",
		Long:    "Increase the size of a LUN. The LUN can be in use, and initiators are notified of the new capacity.",
		Example: "  pstorage-iscsi -c pcs1 lun-grow -t iqn.2014-04.com.pstorage:test1 -l 1 -s 200G",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.grow),
	}
	o.flags(env, cmd, "new `SIZE`")
	return cmd
}

func (o *lunOptions) grow(ctx context.Context, env *cmdutil.Env, _ []string) error {
	bytes, err := cmdutil.ParseVolumeSize(o.size)
	if err := cmp.Or(o.check(), err); err != nil {
		return err
	}
	t, err := env.Admin().GrowLUN(ctx, o.target, uint32(o.number), bytes)
	return env.ShowJSON(t, err)
}

type lunDelOptions struct {
	lunOptions
	yes, force bool
}

func lunDelCommand(env *cmdutil.Env) *cobra.Command {
	var o lunDelOptions
	cmd := &cobra.Command{
		Use: "lun-del -t IQN -l NUMBER", Aliases: []string{"lun-delete", "lun-remove"}, Short: "Delete a LUN and its data",
		Long: `Delete a LUN and all its data. With the trash attribute, its volume goes to the trash.

The command lists the connected initiators and asks for confirmation.

A volume that was added with lun-add --volume is kept with its snapshots, and the command waits
until no initiator can write to it.

Connected initiators lose the disk immediately. They do not see a new LUN with the same number until
they log out and log in again, or you run lun-unblock.`,
		Example: "  pstorage-iscsi -c pcs1 lun-del -t iqn.2014-04.com.pstorage:test1 -l 1",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.run),
	}
	o.flags(env, cmd, "")
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "skip confirmation, but fail if initiators are connected")
	cmd.Flags().BoolVar(&o.force, "force", false, "skip confirmation and delete the LUN even if initiators are connected")
	return cmdutil.WithClaimsFlag(cmd)
}

func (o *lunDelOptions) run(ctx context.Context, env *cmdutil.Env, _ []string) error {
	plan, err := &admin.DeleteLUNPlan{Name: o.target, Number: uint32(o.number), Force: o.force}, o.check()
	if err == nil && !o.yes && !o.force {
		plan, err = o.confirm(ctx, env)
	}
	if err != nil {
		return err
	}
	t, err := env.Admin().DeleteLUN(ctx, plan)
	if connected, ok := errors.AsType[*admin.ConnectedError](err); ok {
		return cmp.Or(print.InUse(env.Err, plan.Number, connected.Target), err)
	}
	return env.ShowJSON(t, err)
}

// confirm lists the initiators that may use the LUN, and asks.
func (o *lunDelOptions) confirm(ctx context.Context, env *cmdutil.Env) (*admin.DeleteLUNPlan, error) {
	plan, err := env.Admin().PlanDeleteLUN(ctx, o.target, uint32(o.number))
	if err != nil || plan.Question() == "" {
		return plan, err
	}
	if !plan.Force {
		return plan, env.Confirm(plan.Question(), "--yes (or --force)")
	}
	if err := print.InUse(env.Err, plan.Number, plan.Target); err != nil {
		return nil, err
	}
	return plan, env.Confirm(plan.Question(), "--force")
}
