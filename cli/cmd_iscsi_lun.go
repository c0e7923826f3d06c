package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin/views"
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

func (a *app) lunFlags(cmd *cobra.Command, f *lunFlags, what string) {
	a.targetFlag(cmd, &f.target)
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
		return "", 0, usagef("which LUN? Give its number with -l, for example: -l 1")
	}
	return target, uint32(f.number), nil
}

func (a *app) lunAddCommand() *cobra.Command {
	var f lunFlags
	var o volumeOptions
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
		Args: exactly(),
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if request.Name, request.Number, err = f.read(); err != nil {
				return err
			}
			if disk != "" {
				if from != "" || f.size != "" {
					return usagef("a LUN --disk is as large as the disk: leave -s and --from out")
				}
				err = a.newLUNWith(cmd, request, disk)
			} else {
				err = a.newLUNOf(cmd, request, from, f.size)
			}
			if err != nil {
				return err
			}
			attributes, err := o.attributes()
			if err != nil {
				return err
			}
			request.ReplicasNorm, request.ReplicasMin = attributes.GetReplicasNorm(), attributes.GetReplicasMin()
			request.Tier, request.FailureDomain = attributes.GetTier(), attributes.GetFailureDomain()
			var t *targetpb.Target
			err = a.changeLUN(cmd, fmt.Sprintf("add LUN %d to %s", request.Number, request.Name), func(ctx context.Context, targets targetpb.TargetsClient) (_ *targetpb.Target, err error) {
				t, err = targets.AddLun(ctx, request)
				return t, err
			})
			if err == nil {
				a.warnOfLUN(cmd, t, request.Number)
			}
			return err
		},
	}
	a.lunFlags(cmd, &f, "`SIZE` of the LUN")
	cmd.Flags().StringVar(&from, "from", "", "`SNAPSHOT` that the LUN begins as: its UUID, or VOLUME@NAME")
	_ = cmd.RegisterFlagCompletionFunc("from", a.completeSnapshots)
	cmd.Flags().StringVar(&disk, "disk", "", "`DISK` that the LUN shows: FOLDER/DiskDescriptor.xml, or with @UUID its snapshot")
	cmd.Flags().Uint32Var(&request.BlockSize, "block-size", 0, "`BYTES` of a block: 512 (default) or 4096")
	cmd.Flags().BoolVar(&request.ReadOnly, "read-only", false, "initiators cannot write to it")
	cmd.Flags().StringVar(&o.replicas, "replicas", "", "copies of the data, `NORM[:MIN]`; with fewer than MIN, writes wait")
	cmd.Flags().StringVar(&o.domain, "failure-domain", "", "what may hold one copy only: disk, host, rack, row or room")
	cmd.Flags().StringVar(&o.tier, "tier", "", "storage tier, 0 to 3")
	return cmd
}

// newLUNOf sets the size of a new LUN, or the snapshot that it is a clone of.
func (a *app) newLUNOf(cmd *cobra.Command, request *targetpb.AddLunRequest, from, size string) (err error) {
	if from == "" {
		request.Size, err = parseVolumeSize(size)
		return err
	}
	if size != "" {
		return usagef("a LUN --from a snapshot begins as large as that: leave -s out, and enlarge it with lun-grow")
	}
	found, err := a.findSnapshots(cmd, []string{from})
	if err != nil {
		return err
	}
	request.Snapshot, err = snapshotID(found[0].UUID)
	return err
}

// newLUNWith has a new LUN show a ploop disk.
func (a *app) newLUNWith(cmd *cobra.Command, request *targetpb.AddLunRequest, disk string) (err error) {
	name, snapshot, _ := strings.Cut(disk, "@")
	path, ok := a.inMount(name)
	if !ok {
		path = "/" + strings.Trim(name, "/")
	}
	if !namespace.IsDisk(path) {
		return usagef("%s is no ploop disk: name its DiskDescriptor.xml, which is in a folder of its own", disk)
	}
	clusters := &clusterDisks{app: a}
	defer func() { err = errors.Join(err, clusters.closer.close()) }()
	if err := clusters.open(); err != nil {
		return err
	}
	described, _, err := clusters.disks.Describe(cmd.Context(), path)
	if err != nil {
		return ploopError(err)
	}
	request.Size, request.Disk, request.ReadOnly = uint64(described.Size), path, request.ReadOnly || described.Split()
	if snapshot == "" {
		return nil
	}
	id, err := descriptor.ParseGUID(snapshot)
	if err != nil || described.Find(described.Resolve(id)) == nil {
		return coded(exitNotFound, fmt.Errorf("%s: no such snapshot", disk))
	}
	request.Disk, request.ReadOnly = path+"@"+string(id), true
	return nil
}

// changeLUN makes one change of a target.
func (a *app) changeLUN(cmd *cobra.Command, what string, change func(context.Context, targetpb.TargetsClient) (*targetpb.Target, error)) error {
	return a.withTargets(cmd, what, func(ctx context.Context, targets targetpb.TargetsClient) error {
		t, err := change(ctx, targets)
		if err != nil {
			return err
		}
		return a.done(t)
	})
}

func (a *app) lunDelCommand() *cobra.Command {
	var f lunFlags
	var yes, force bool
	cmd := &cobra.Command{
		Use: "lun-del -t IQN -l NUMBER", Short: "Remove a LUN and its data",
		Long: `Remove a LUN and all its data. It says who is logged in to the target, and asks first. Initiators that are lose the disk at once, and get no other under the same number
before they have logged out and in again.`,
		Example: "  pstorage-iscsi -c pcs1 lun-del -t iqn.2014-04.com.pstorage:test1 -l 1",
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			name, number, err := f.read()
			if err != nil {
				return err
			}
			request := &targetpb.RemoveLunRequest{Name: name, Number: number, Force: force}
			if !yes && !force {
				if err := a.confirmRemoval(cmd, request); err != nil {
					return err
				}
			}
			return a.removeLUN(cmd, request)
		},
	}
	a.lunFlags(cmd, &f, "")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask; it is refused while initiators are connected")
	cmd.Flags().BoolVar(&force, "force", false, "do not ask, and remove it although initiators are connected")
	return cmd
}

// confirmRemoval lists the initiators that may use the LUN, and asks for confirmation. After that
// the LUN is removed even if initiators are logged in.
func (a *app) confirmRemoval(cmd *cobra.Command, request *targetpb.RemoveLunRequest) error {
	t, err := a.lookAt(cmd, request.Name)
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
		if err := print.InUse(a.err, request.Number, views.NewTarget(t, t.GetHost())); err != nil {
			return err
		}
		question, flags, request.Force = "They lose the disk at once. "+question, "--force", true
	}
	return a.confirm(question, flags)
}

// removeLUN removes a LUN. If initiators prevent that, it lists them.
func (a *app) removeLUN(cmd *cobra.Command, request *targetpb.RemoveLunRequest) error {
	err := a.changeLUN(cmd, fmt.Sprintf("remove LUN %d of %s", request.Number, request.Name), func(ctx context.Context, targets targetpb.TargetsClient) (*targetpb.Target, error) {
		return targets.RemoveLun(ctx, request)
	})
	if err == nil || request.Force {
		return err
	}
	t, lookErr := a.lookAt(cmd, request.Name)
	if lookErr != nil || len(t.GetSessions()) == 0 {
		return err
	}
	if err := print.InUse(a.err, request.Number, views.NewTarget(t, t.GetHost())); err != nil {
		return err
	}
	return coded(exitRefused, fmt.Errorf("%w: log them out first, or give --force if they may lose the disk", err))
}

func (a *app) lunGrowCommand() *cobra.Command {
	var f lunFlags
	cmd := &cobra.Command{
		Use: "lun-grow -t IQN -l NUMBER -s SIZE", Short: "Enlarge a LUN",
		Long:    "Enlarge a LUN, also while it is in use: initiators are told that its capacity has changed.",
		Example: "  pstorage-iscsi -c pcs1 lun-grow -t iqn.2014-04.com.pstorage:test1 -l 1 -s 200G",
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			name, number, err := f.read()
			if err != nil {
				return err
			}
			bytes, err := parseVolumeSize(f.size)
			if err != nil {
				return err
			}
			return a.changeLUN(cmd, fmt.Sprintf("enlarge LUN %d of %s", number, name), func(ctx context.Context, targets targetpb.TargetsClient) (*targetpb.Target, error) {
				return targets.GrowLun(ctx, &targetpb.GrowLunRequest{Name: name, Number: number, Size: bytes})
			})
		},
	}
	a.lunFlags(cmd, &f, "new `SIZE`")
	return cmd
}
