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
	cmd.Flags().IntVarP(&o.number, "lun", "l", -1, "`NUMBER` of the LUN")
	if size != "" {
		cmd.Flags().StringVarP(&o.size, "size", "s", "", size+": 512M, 100G, 16T")
	}
}

// check requires a target and a LUN.
func (o *lunOptions) check() error {
	_, err := admin.IQN(o.target)
	if err == nil && o.number < 0 {
		return cmdutil.Usagef("which LUN? Give its number with -l, for example: -l 1")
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
		Use: "lun-add -t IQN -l NUMBER {-s SIZE | --from SNAPSHOT | --disk DISK}", Short: "Add a LUN to a target",
		Long: `Create a thin volume and add it to a target as a LUN. A target that runs shows it to its initiators at once. With --from it holds what a snapshot of any volume
or LUN shows, at once and without copying; with --read-only it stays so. The snapshot cannot be deleted while the LUN needs it.

With --disk it shows a ploop disk of the cluster, or a snapshot of that, read-only. The LUN has no data of its own then: removing it leaves the disk.`,
		Example: `  pstorage-iscsi -c pcs1 lun-add -t iqn.2014-04.com.pstorage:test1 -l 1 -s 100G
  pstorage-iscsi -c pcs1 lun-add -t test1 -l 2 --from a1f54314-bc06-40c6-a587-965feb9d85bb --read-only
  pstorage-iscsi -c pcs1 lun-add -t test1 -l 3 --from golden@v1
  pstorage-iscsi -c pcs1 lun-add -t test1 -l 4 --disk web/DiskDescriptor.xml`,
		Args: cmdutil.Exactly(),
		RunE: env.RunE(o.run),
	}
	o.flags(env, cmd, "`SIZE` of the LUN")
	cmd.Flags().StringVar(&o.From, "from", "", "`SNAPSHOT` that the LUN begins as: its UUID, or VOLUME@NAME")
	_ = cmd.RegisterFlagCompletionFunc("from", env.CompleteSnapshots)
	cmd.Flags().StringVar(&o.Disk, "disk", "", "`DISK` that the LUN shows: FOLDER/DiskDescriptor.xml, or with @UUID its snapshot")
	cmd.Flags().Uint32Var(&o.BlockSize, "block-size", 0, "`BYTES` of a block: 512 (default) or 4096")
	cmd.Flags().BoolVar(&o.ReadOnly, "read-only", false, "initiators cannot write to it")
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
	} else if o.From == "" {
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
		Use: "lun-grow -t IQN -l NUMBER -s SIZE", Short: "Enlarge a LUN",
		Long:    "Enlarge a LUN, also while it is in use: initiators are told that its capacity has changed.",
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
		Use: "lun-del -t IQN -l NUMBER", Short: "Remove a LUN and its data",
		Long: `Remove a LUN and all its data. It says who is logged in to the target, and asks first. Initiators that are lose the disk at once, and get no other under the same number
before they have logged out and in again.`,
		Example: "  pstorage-iscsi -c pcs1 lun-del -t iqn.2014-04.com.pstorage:test1 -l 1",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.run),
	}
	o.flags(env, cmd, "")
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "do not ask; it is refused while initiators are connected")
	cmd.Flags().BoolVar(&o.force, "force", false, "do not ask, and remove it although initiators are connected")
	return cmd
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
