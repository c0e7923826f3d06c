package iscsi

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/cli/cmd/ploop"
	"pstorage/cli/cmd/snapshot"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/print"
	"pstorage/meta/targetpb"
	"pstorage/ploop/descriptor"
	"pstorage/ploop/namespace"
)

// lunFlags are the flags of commands about one LUN.
type lunFlags struct {
	target targetFlag
	number int
	size   string
}

func addLUNFlags(env *cmdutil.Env, cmd *cobra.Command, f *lunFlags, what string) {
	addTargetFlag(env, cmd, &f.target)
	cmd.Flags().IntVarP(&f.number, "lun", "l", -1, "`NUMBER` of the LUN")
	if what != "" {
		cmd.Flags().StringVarP(&f.size, "size", "s", "", what+": 512M, 100G, 16T")
	}
}

// read checks the flags.
func (f *lunFlags) read() (target string, number uint32, err error) {
	if target, err = f.target.name(); err != nil {
		return "", 0, err
	}
	if f.number < 0 {
		return "", 0, cmdutil.Usagef("which LUN? Give its number with -l, for example: -l 1")
	}
	return target, uint32(f.number), nil
}

func lunAddCommand(env *cmdutil.Env) *cobra.Command {
	var f lunFlags
	var o cmdutil.VolumeOptions
	var from, disk string
	request := &targetpb.AddLunRequest{}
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
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if request.Name, request.Number, err = f.read(); err != nil {
				return err
			}
			if disk != "" {
				if from != "" || f.size != "" {
					return cmdutil.Usagef("a LUN --disk is as large as the disk: leave -s and --from out")
				}
				err = newLUNWith(env, cmd, request, disk)
			} else {
				err = newLUNOf(env, cmd, request, from, f.size)
			}
			if err != nil {
				return err
			}
			attributes, err := o.Attributes()
			if err != nil {
				return err
			}
			request.ReplicasNorm, request.ReplicasMin = attributes.GetReplicasNorm(), attributes.GetReplicasMin()
			request.Tier, request.FailureDomain = attributes.GetTier(), attributes.GetFailureDomain()
			var t *targetpb.Target
			err = changeLUN(env, cmd, fmt.Sprintf("add LUN %d to %s", request.Number, request.Name), func(ctx context.Context, targets targetpb.TargetsClient) (_ *targetpb.Target, err error) {
				t, err = targets.AddLun(ctx, request)
				return t, err
			})
			if err == nil {
				warnOfLUN(env, cmd, t, request.Number)
			}
			return err
		},
	}
	addLUNFlags(env, cmd, &f, "`SIZE` of the LUN")
	cmd.Flags().StringVar(&from, "from", "", "`SNAPSHOT` that the LUN begins as: its UUID, or VOLUME@NAME")
	_ = cmd.RegisterFlagCompletionFunc("from", env.CompleteSnapshots)
	cmd.Flags().StringVar(&disk, "disk", "", "`DISK` that the LUN shows: FOLDER/DiskDescriptor.xml, or with @UUID its snapshot")
	cmd.Flags().Uint32Var(&request.BlockSize, "block-size", 0, "`BYTES` of a block: 512 (default) or 4096")
	cmd.Flags().BoolVar(&request.ReadOnly, "read-only", false, "initiators cannot write to it")
	cmd.Flags().StringVar(&o.Replicas, "replicas", "", "copies of the data, `NORM[:MIN]`; with fewer than MIN, writes wait")
	cmd.Flags().StringVar(&o.Domain, "failure-domain", "", "what may hold one copy only: disk, host, rack, row or room")
	cmd.Flags().StringVar(&o.Tier, "tier", "", "storage tier, 0 to 3")
	return cmd
}

// newLUNOf sets the size of a new LUN, or the snapshot that it is a clone of.
func newLUNOf(env *cmdutil.Env, cmd *cobra.Command, request *targetpb.AddLunRequest, from, size string) (err error) {
	if from == "" {
		request.Size, err = cmdutil.ParseVolumeSize(size)
		return err
	}
	if size != "" {
		return cmdutil.Usagef("a LUN --from a snapshot begins as large as that: leave -s out, and enlarge it with lun-grow")
	}
	found, err := snapshot.FindSnapshots(env, cmd, []string{from})
	if err != nil {
		return err
	}
	request.Snapshot, err = snapshot.SnapshotID(found[0].UUID)
	return err
}

// newLUNWith has a new LUN show a ploop disk.
func newLUNWith(env *cmdutil.Env, cmd *cobra.Command, request *targetpb.AddLunRequest, disk string) (err error) {
	name, snapshot, _ := strings.Cut(disk, "@")
	path, ok := host.InMount(env, name)
	if !ok {
		path = "/" + strings.Trim(name, "/")
	}
	if !namespace.IsDisk(path) {
		return cmdutil.Usagef("%s is no ploop disk: name its DiskDescriptor.xml, which is in a folder of its own", disk)
	}
	clusters := &ploop.ClusterDisks{Env: env}
	defer func() { err = errors.Join(err, clusters.Closer.Close()) }()
	if err := clusters.Open(); err != nil {
		return err
	}
	described, _, err := clusters.Opened.Describe(cmd.Context(), path)
	if err != nil {
		return ploop.PloopError(err)
	}
	request.Size, request.Disk, request.ReadOnly = uint64(described.Size), path, request.ReadOnly || described.Split()
	if snapshot == "" {
		return nil
	}
	id, err := descriptor.ParseGUID(snapshot)
	if err != nil || described.Find(described.Resolve(id)) == nil {
		return cmdutil.Coded(cmdutil.ExitNotFound, fmt.Errorf("%s: no such snapshot", disk))
	}
	request.Disk, request.ReadOnly = path+"@"+string(id), true
	return nil
}

// changeLUN makes one change of a target.
func changeLUN(env *cmdutil.Env, cmd *cobra.Command, what string, change func(context.Context, targetpb.TargetsClient) (*targetpb.Target, error)) error {
	return withTargets(env, cmd, what, func(ctx context.Context, targets targetpb.TargetsClient) error {
		t, err := change(ctx, targets)
		if err != nil {
			return err
		}
		return done(env, t)
	})
}

func lunDelCommand(env *cmdutil.Env) *cobra.Command {
	var f lunFlags
	var yes, force bool
	cmd := &cobra.Command{
		Use: "lun-del -t IQN -l NUMBER", Short: "Remove a LUN and its data",
		Long: `Remove a LUN and all its data. It says who is logged in to the target, and asks first. Initiators that are lose the disk at once, and get no other under the same number
before they have logged out and in again.`,
		Example: "  pstorage-iscsi -c pcs1 lun-del -t iqn.2014-04.com.pstorage:test1 -l 1",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			name, number, err := f.read()
			if err != nil {
				return err
			}
			request := &targetpb.RemoveLunRequest{Name: name, Number: number, Force: force}
			if !yes && !force {
				if err := confirmRemoval(env, cmd, request); err != nil {
					return err
				}
			}
			return removeLUN(env, cmd, request)
		},
	}
	addLUNFlags(env, cmd, &f, "")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask; it is refused while initiators are connected")
	cmd.Flags().BoolVar(&force, "force", false, "do not ask, and remove it although initiators are connected")
	return cmd
}

// confirmRemoval lists the initiators that may use the LUN, and asks for confirmation. After that
// the LUN is removed even if initiators are logged in.
func confirmRemoval(env *cmdutil.Env, cmd *cobra.Command, request *targetpb.RemoveLunRequest) error {
	t, err := lookAt(env, cmd, request.Name)
	if err != nil {
		return err
	}
	request.Revision = t.GetRevision()
	i := slices.IndexFunc(t.GetLuns(), func(l *targetpb.Lun) bool { return l.GetNumber() == request.Number })
	if i < 0 {
		return nil // the metadata servers report that
	}
	question, flags := fmt.Sprintf("Remove %s of %s and all its data?", lunsText(t.GetLuns()[i:i+1]), request.Name), "--yes (or --force)"
	if len(t.GetSessions()) > 0 {
		if err := print.InUse(env.Err, request.Number, views.NewTarget(t, t.GetHost())); err != nil {
			return err
		}
		question, flags, request.Force = "They lose the disk at once. "+question, "--force", true
	}
	return env.Confirm(question, flags)
}

// removeLUN removes a LUN. If initiators prevent that, it lists them.
func removeLUN(env *cmdutil.Env, cmd *cobra.Command, request *targetpb.RemoveLunRequest) error {
	err := changeLUN(env, cmd, fmt.Sprintf("remove LUN %d of %s", request.Number, request.Name), func(ctx context.Context, targets targetpb.TargetsClient) (*targetpb.Target, error) {
		return targets.RemoveLun(ctx, request)
	})
	if err == nil || request.Force {
		return err
	}
	t, lookErr := lookAt(env, cmd, request.Name)
	if lookErr != nil || len(t.GetSessions()) == 0 {
		return err
	}
	if err := print.InUse(env.Err, request.Number, views.NewTarget(t, t.GetHost())); err != nil {
		return err
	}
	return cmdutil.Coded(cmdutil.ExitRefused, fmt.Errorf("%w: log them out first, or give --force if they may lose the disk", err))
}

func lunGrowCommand(env *cmdutil.Env) *cobra.Command {
	var f lunFlags
	cmd := &cobra.Command{
		Use: "lun-grow -t IQN -l NUMBER -s SIZE", Short: "Enlarge a LUN",
		Long:    "Enlarge a LUN, also while it is in use: initiators are told that its capacity has changed.",
		Example: "  pstorage-iscsi -c pcs1 lun-grow -t iqn.2014-04.com.pstorage:test1 -l 1 -s 200G",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			name, number, err := f.read()
			if err != nil {
				return err
			}
			bytes, err := cmdutil.ParseVolumeSize(f.size)
			if err != nil {
				return err
			}
			return changeLUN(env, cmd, fmt.Sprintf("enlarge LUN %d of %s", number, name), func(ctx context.Context, targets targetpb.TargetsClient) (*targetpb.Target, error) {
				return targets.GrowLun(ctx, &targetpb.GrowLunRequest{Name: name, Number: number, Size: bytes})
			})
		},
	}
	addLUNFlags(env, cmd, &f, "new `SIZE`")
	return cmd
}
