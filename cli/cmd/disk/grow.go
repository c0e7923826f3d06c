package disk

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"pstorage/admin/size"
	"pstorage/cli/cmdutil"
	"pstorage/cli/diskkey"
	"pstorage/cli/plan"
	"pstorage/cli/provision"
	"pstorage/cs/drive"
	"pstorage/cs/luks"
)

type growOptions struct{ plan plan.Options }

// grownDisk is the result of disk grow.
type grownDisk struct {
	Mount string `json:"mount"`
	Size  uint64 `json:"size"` // of the file system
}

func growCommand(env *cmdutil.Env) *cobra.Command {
	var o growOptions
	cmd := &cobra.Command{
		Use: "grow ID|PATH", Short: "Use the added space of a disk that has grown",
		Long: `Extend the partition, the encryption and the file system of a disk after you have enlarged it, as on
a SAN or in a virtual machine. Its servers keep running.`,
		Example: "  pstorage disk grow 1026\n  pstorage disk grow /dev/sdb",
		Args:    cmdutil.Exactly("ID"),
		RunE:    env.RunE(o.run),
	}
	o.plan.AddFlags(cmd)
	return cmd
}

func (o *growOptions) run(ctx context.Context, env *cmdutil.Env, args []string) error {
	local, err := findLocal(ctx, env, args[0])
	if err != nil {
		return err
	}
	if local.Mount == "" || local.Container().Exists() {
		return provision.Refusef("%s is not on a disk of its own; extend its file system with your own tools", args[0])
	}
	g, err := drive.PlanGrowth(ctx, local.Mount)
	if err != nil {
		return provision.Explain(err)
	}
	if err := growSteps(env, g, local.Mount).Run(ctx, env, o.plan); err != nil || o.plan.DryRun {
		return err
	}
	var fs unix.Statfs_t
	err = unix.Statfs(local.Mount, &fs)
	grown := grownDisk{local.Mount, fs.Blocks * uint64(fs.Bsize)}
	return env.Result(grown, err, "the file system at %s has %s", grown.Mount, size.Format(grown.Size))
}

// growSteps always includes the upper layers, which an interrupted command may have left short.
func growSteps(env *cmdutil.Env, g *drive.Growth, mount string) (steps plan.Plan) {
	add := func(title string, run func(context.Context) error) {
		steps = append(steps, plan.Step{Title: title, Run: func(ctx context.Context, _ plan.Progress) error { return run(ctx) }})
	}
	if g.PartitionIsShort() {
		add(fmt.Sprintf("extend the partition %s to %s", g.Device(), size.Format(uint64(g.Volume.Size+g.Free))), g.ExtendPartition)
		steps[0].Destructive = true // it takes space that the administrator may have left free on purpose
	}
	if g.Volume.Encrypted() {
		add("extend the encrypted device on "+g.Device(), func(ctx context.Context) error {
			keys, err := diskkey.Of(env, env.Cluster).Keys(ctx)
			if err != nil {
				return err
			}
			return luks.Device{Path: g.Device(), UUID: g.Volume.UUID}.Grow(ctx, keys)
		})
	}
	add("extend the file system at "+mount+" to the end of its device", g.ExtendFilesystem)
	return steps
}
