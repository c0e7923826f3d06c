// Package disk has the commands that add, replace, remove and encrypt disks: disk, disk-key, unlock
// and require-encryption.
package disk

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/plan"
	"pstorage/cli/provision"
	"pstorage/cs"
	"pstorage/cs/drive"
)

// Command returns `pstorage disk`.
func Command(env *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "disk", Short: "List, add, replace and remove disks",
		Long: `Manage the disks of the cluster. Each data disk has one chunk server, whose ID names the disk. Run
the commands that change a disk as root on its host. They show their plan first, and you can repeat
them after an interruption. A directory can take the place of a device.`,
		Example: "  pstorage disk list\n  pstorage disk add /dev/sdb\n  pstorage disk replace 1026 /dev/sdc",
	}
	cmd.AddCommand(listCommand(env), addCommand(env), replaceCommand(env), removeCommand(env), detachCommand(env), growCommand(env),
		acknowledgeCommand(env))
	return cmd
}

type addOptions struct {
	plan       plan.Options
	disk       provision.Options
	metadata   bool
	container  bool // the metadata moves there
	skipChecks bool
}

func addCommand(env *cmdutil.Env) *cobra.Command {
	var o addOptions
	cmd := &cobra.Command{
		Use: "add DEVICE...", Short: "Format disks and start a chunk server on each",
		Long: `Format each disk, mount it now and at every boot, and create and start its chunk server. The disk is
encrypted if this host has a disk key.

A disk with chunk servers of this cluster keeps its data, and its servers resume service here. If
they have write journals on another disk, specify that too. A disk with other data is refused unless
you use --erase. A disk that is in use on any host, or that a cluster may still need, is refused.

With --metadata and no DEVICE, the metadata moves to an encrypted container on the system disk.`,
		Example: "  pstorage disk add /dev/sdb /dev/sdc\n  pstorage disk add /dev/nvme1n1 --tier 1 --erase\n  pstorage disk add /dev/sdd --metadata",
		Args: func(cmd *cobra.Command, args []string) error {
			if o.metadata {
				return nil
			}
			return cmdutil.AtLeast("DEVICE")(cmd, args)
		},
		RunE: env.RunE(o.run),
	}
	o.plan.AddFlags(cmd)
	o.disk.AddFlags(cmd)
	o.disk.AddJournalFlags(cmd)
	provision.AddTakeOverFlag(cmd, &o.disk.TakeOver)
	cmd.Flags().BoolVar(&o.metadata, "metadata", false, "move this host's metadata server to the disk instead of creating a chunk server")
	cmd.Flags().BoolVar(&o.skipChecks, "skip-checks", false, "do not check that other hosts can connect to this host's data ports")
	return cmd
}

func (o *addOptions) run(ctx context.Context, env *cmdutil.Env, targets []string) error {
	switch {
	case o.metadata && o.disk.Journal != "":
		return cmdutil.Usagef("--journal applies only to chunk servers")
	case o.metadata && len(targets) > 1:
		return cmdutil.Usagef("--metadata takes only one disk")
	case len(targets) == 0:
		o.disk.Encrypt, o.container = true, true
		targets = []string{provision.MetadataContainer(env).Mount}
	}
	status, err := clusterStatus(ctx, env)
	if err != nil {
		return err
	}
	if !o.metadata && !o.skipChecks {
		if err := host.CheckDataPorts(ctx, env, true); err != nil {
			return fmt.Errorf("%w (--skip-checks omits this check)", err)
		}
	}
	steps, err := provision.KeySteps(ctx, env, &o.disk)
	if err != nil {
		return err
	}
	if len(steps) > 0 && provision.NeedsCluster(ctx, env, targets...) {
		if err := provision.RunFirst(ctx, env, steps, &o.disk, o.plan); err != nil || o.plan.DryRun {
			return err
		}
		steps = nil
	}
	for i, target := range targets {
		if slices.ContainsFunc(targets[:i], func(other string) bool { return host.SameDir(other, target) }) {
			return cmdutil.Usagef("%s is specified twice", target)
		}
		if err := checkRequirement(ctx, env, target, o.disk); err != nil {
			return err
		}
	}
	if replay, err := provision.ReplaySteps(ctx, env, targets, o.disk); err != nil {
		return err
	} else if len(replay) > 0 {
		if err := provision.RunFirst(ctx, env, replay, &o.disk, o.plan); err != nil || o.plan.DryRun {
			return err
		}
		if targets = o.withoutHotplugged(ctx, env, targets); len(targets) == 0 {
			return showServers(ctx, env)
		}
	}
	var more plan.Plan
	dirs := make([]string, 1)
	if o.metadata {
		dirs[0], more, err = o.metadataSteps(ctx, env, status, targets[0])
	} else {
		dirs, more, err = o.chunkSteps(ctx, env, targets)
	}
	if err != nil {
		return err
	}
	if err := append(steps, more...).Run(ctx, env, o.plan); err != nil || o.plan.DryRun {
		return err
	}
	return showServers(ctx, env, dirs...)
}

// withoutHotplugged leaves the disks that were taken over to hotplugd, which is waiting for them.
func (o *addOptions) withoutHotplugged(ctx context.Context, env *cmdutil.Env, targets []string) []string {
	return slices.DeleteFunc(targets, func(target string) bool {
		left := !o.metadata && provision.IsHotplugged(ctx, env, target)
		if left {
			env.Say("pstorage-hotplugd can now mount %s and start its chunk server", target)
		}
		return left
	})
}

func (o *addOptions) chunkSteps(ctx context.Context, env *cmdutil.Env, targets []string) (dirs []string, steps plan.Plan, err error) {
	all, err := provision.PlanTargets(ctx, env, targets, provision.ChunkServer, &o.disk)
	if err != nil {
		return nil, nil, err
	}
	for _, t := range all {
		dirs, steps = append(dirs, t.Servers...), append(steps, t.Steps...)
	}
	for _, dir := range dirs {
		server, err := provision.ServerSteps(ctx, env, dir, o.disk)
		if err != nil {
			return nil, nil, err
		}
		steps = append(steps, server...)
	}
	return dirs, steps, nil
}

func (o *addOptions) metadataSteps(ctx context.Context, env *cmdutil.Env, status views.Status, target string) (string, plan.Plan, error) {
	m, err := localMetadata(env, status, "")
	if err != nil {
		return "", nil, err
	}
	if m == nil {
		return "", nil, cmdutil.Coded(cmdutil.ExitNotFound, fmt.Errorf("this host has no metadata server of cluster %s", env.Cluster))
	}
	dir, steps, err := o.metadataDiskSteps(ctx, env, target)
	if err != nil {
		return "", nil, err
	}
	move, err := m.moveSteps(ctx, dir)
	return dir, append(steps, move...), err
}

func (o *addOptions) metadataDiskSteps(ctx context.Context, env *cmdutil.Env, target string) (string, plan.Plan, error) {
	if o.container {
		return provision.ContainerSteps(env)
	}
	return provision.Steps(ctx, env, target, provision.Metadata, o.disk)
}

func clusterStatus(ctx context.Context, env *cmdutil.Env) (views.Status, error) {
	if err := env.NeedCluster(); err != nil {
		return views.Status{}, err
	}
	status, err := env.Admin().Status(ctx, 0)
	services, _ := host.ReadServices(env.Layout()) // it only adds a hint
	if err != nil && slices.ContainsFunc(services, func(s host.Service) bool { return s.Kind == "mds" && !provision.Running(s.Dir) }) {
		err = fmt.Errorf(`%w; this host's metadata server is stopped, so run "systemctl start pstorage-mdsd"`, err)
	}
	return status, err
}

// checkRequirement refuses a target before any step has run, if the cluster would refuse it later.
func checkRequirement(ctx context.Context, env *cmdutil.Env, target string, o provision.Options) error {
	if o.Encrypt || !provision.IsDevice(target) && provision.IsEncrypted(env, target) {
		return nil
	}
	return provision.RefusePlain(ctx, env, target)
}

// showServers prints the servers in some directories, and how to start those that do not run.
func showServers(ctx context.Context, env *cmdutil.Env, dirs ...string) error {
	all, err := host.ReadServices(env.Layout())
	if err != nil {
		return err
	}
	shown := slices.DeleteFunc(all, func(s host.Service) bool { return !slices.Contains(dirs, s.Dir) })
	for i, s := range shown {
		shown[i].Running = provision.Running(s.Dir)
		env.Say("%s %d is in %s", map[string]string{"cs": "chunk server", "mds": "metadata server"}[s.Kind], s.ID, s.Dir)
		if !shown[i].Running && !provision.Managed(ctx, env) {
			env.Say("start it: %s", host.StartLine(env, s.Kind+"d", s.Dir, ""))
		}
	}
	if !env.JSON {
		return nil
	}
	return env.ShowJSON(shown, nil)
}

// removalOptions are the flags that replace and remove share.
type removalOptions struct {
	plan     plan.Options
	loseData bool
}

func (o *removalOptions) addFlags(env *cmdutil.Env, cmd *cobra.Command) {
	o.plan.AddFlags(cmd)
	cmd.Flags().BoolVar(&o.loseData, "lose-data", false, "drop a failed disk even if some chunks have no other available replica")
	ids := cmdutil.CompleteFrom(env, (*admin.Client).ChunkServers, func(s views.CS) string {
		return fmt.Sprintf("%d\t%s, %s", s.ID, s.Status, s.Host)
	})
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveDefault
		}
		return ids(cmd, args, prefix)
	}
}

// isID tells a chunk server's ID from a path.
func isID(text string) bool { return !strings.Contains(text, "/") }

func parseID(text string) (uint32, error) {
	id, err := strconv.ParseUint(text, 10, 32)
	if err != nil || id == 0 {
		return 0, cmdutil.Usagef(`invalid disk ID %q; run "pstorage disk list" to list the IDs`, text)
	}
	return uint32(id), nil
}

func removeCommand(env *cmdutil.Env) *cobra.Command {
	var o removalOptions
	cmd := &cobra.Command{
		Use: "remove ID|PATH", Short: "Move the data off a disk and remove it",
		Long: `Remove a disk from the cluster. If its chunk server is running, the replicas move to other disks
first, without any loss of redundancy. The command refuses if the other disks cannot hold them. If
the server is down, it is dropped, and its replicas are rebuilt from the others.

The disk is then unmounted, and is no longer mounted at boot. The key slots of an encrypted disk are
erased. A working disk that also holds a metadata server or other files stays mounted.

Name a disk without a chunk server by its mount point, such as a failed journal or metadata disk, or
one whose preparation never finished. A metadata server that is down is removed with its disk. If
the disk's chunk server has moved to another host, this host only forgets the disk.`,
		Example: "  pstorage disk remove 1026\n  pstorage disk remove /pstorage/pcs1-5e0c91ab",
		Args:    cmdutil.Exactly("ID"),
		RunE:    env.RunE(o.remove),
	}
	o.addFlags(env, cmd)
	return cmd
}

func (o *removalOptions) remove(ctx context.Context, env *cmdutil.Env, args []string) error {
	id := args[0]
	if !isID(id) {
		local, err := findLocal(ctx, env, id)
		if err != nil {
			return err
		}
		switch servers := local.of(provision.ChunkServer); len(servers) {
		case 0:
			return local.remove(ctx, o.plan)
		case 1:
			id = fmt.Sprint(servers[0].ID)
		default:
			return cmdutil.Usagef("%s has %d chunk servers; remove each by its ID, starting with %d", id, len(servers), servers[0].ID)
		}
	}
	old, err := findOld(ctx, env, id)
	if err != nil {
		return err
	}
	if old.hasMoved() {
		env.Warn([]string{fmt.Sprintf("chunk server %d has moved to host %s, so it stays in the cluster, and this host only forgets it", old.id, old.hostName())})
		return (&detachOptions{plan: o.plan}).run(ctx, env, []string{id})
	}
	steps, err := old.leaveSteps(ctx, o.loseData)
	if err = cmp.Or(err, old.checkDrain(ctx)); err != nil {
		return err
	}
	retire, err := old.lostMetadataSteps()
	if err != nil {
		return err
	}
	steps = slices.Concat(steps, retire, old.releaseSteps(ctx), old.forgetSteps(), old.rebuildSteps())
	if err := steps.Run(ctx, env, o.plan); err != nil || o.plan.DryRun {
		return err
	}
	if old.dir == "" && old.isMember() {
		old.warn("repeat this command on host %s to unmount the disk", old.state.Machine)
	}
	old.printWarnings(ctx)
	return env.Print(host.Service{Kind: "cs", ID: uint64(old.id), Dir: old.dir, State: "dropped"}, "disk %d was removed", old.id)
}

type replaceOptions struct {
	removalOptions
	disk     provision.Options
	degraded bool
}

func replaceCommand(env *cmdutil.Env) *cobra.Command {
	var o replaceOptions
	cmd := &cobra.Command{
		Use: "replace ID DEVICE", Short: "Replace a working or failed disk",
		Long: `Add a new disk in the tier of an old one, remove the old disk, and wait until the cluster has all of
its replicas again. A working disk is drained, so redundancy never drops. A metadata server on the
old disk moves to the new one.

If DEVICE is the old disk itself, it is drained, formatted and added again, which requires --erase.
Use this to encrypt a disk. If the other disks cannot hold its data, --degraded skips the drain, and
the data has one replica less until it is rebuilt.`,
		Example: "  pstorage disk replace 1026 /dev/sdc\n  pstorage disk replace 1026 /dev/sdb --encrypt --erase",
		Args:    cmdutil.Exactly("ID", "DEVICE"),
		RunE:    env.RunE(o.run),
	}
	o.addFlags(env, cmd)
	o.disk.AddFlags(cmd)
	o.disk.AddJournalFlags(cmd)
	provision.AddTakeOverFlag(cmd, &o.disk.TakeOver)
	cmd.Flags().Lookup("tier").Usage = "storage `TIER` of the new chunk server (default: that of the old one)"
	cmd.Flags().BoolVar(&o.degraded, "degraded", false, "format the old disk without draining it first")
	return cmd
}

func (o *replaceOptions) run(ctx context.Context, env *cmdutil.Env, args []string) error {
	old, err := findOld(ctx, env, args[0])
	if err != nil {
		return err
	}
	if old.dir == "" && old.isMember() || old.hasMoved() {
		return cmdutil.Usagef("disk %d is not on this host; run this command on %s", old.id, old.state.Machine)
	}
	if o.disk.Tier == "" {
		o.disk.Tier = fmt.Sprint(old.state.Tier)
	}
	if o.disk.Journal == "" && old.state.Journal > 0 {
		env.Warn([]string{fmt.Sprintf("chunk server %d has a write journal; to give the new one a journal, add --journal DIR --journal-size %d",
			old.id, old.state.Journal>>20)})
	}
	steps, err := provision.KeySteps(ctx, env, &o.disk)
	if err == nil {
		err = checkRequirement(ctx, env, args[1], o.disk)
	}
	if err != nil {
		return err
	}
	planner := o.beside
	if old.isOn(ctx, args[1]) {
		planner = o.inPlace
	}
	dir, more, err := planner(ctx, old, args[1])
	if err != nil {
		return err
	}
	// The old server's line tells a repeated command what was on its disk, so it is removed last.
	steps = slices.Concat(steps, more, old.forgetSteps(), old.rebuildSteps())
	if err := steps.Run(ctx, env, o.plan); err != nil || o.plan.DryRun {
		return err
	}
	old.printWarnings(ctx)
	return showServers(ctx, env, dir)
}

// beside plans to add the new disk before the old one leaves.
func (o *replaceOptions) beside(ctx context.Context, old *oldDisk, target string) (string, plan.Plan, error) {
	if o.degraded && old.isMember() {
		return "", nil, cmdutil.Usagef("--degraded applies only if DEVICE is the old disk itself")
	}
	dir, add, err := provision.Steps(ctx, old.env, target, provision.ChunkServer, o.disk)
	if err != nil {
		return "", nil, err
	}
	if id, _ := cs.LoadIdentity(dir); id.Server == old.id || host.SameDir(dir, old.dir) {
		return "", nil, cmdutil.Usagef("%s is the directory of the old chunk server; specify another one", dir)
	}
	metadata, err := old.metadataSteps(ctx, dir, provision.IsDevice(target))
	if err != nil {
		return "", nil, err
	}
	leave, err := old.leaveSteps(ctx, o.loseData)
	return dir, slices.Concat(add, awaitSteps(ctx, old.env, dir), metadata, leave, old.releaseSteps(ctx)), err
}

// inPlace plans to release the old disk, and to add its device again.
func (o *replaceOptions) inPlace(ctx context.Context, old *oldDisk, target string) (string, plan.Plan, error) {
	if o.loseData {
		o.disk.Abandon = append(o.disk.Abandon, fmt.Sprint(old.id))
	}
	dir, add, err := provision.ReformatSteps(ctx, old.env, target, o.disk)
	if err != nil {
		return "", nil, err
	}
	device, _ := drive.Find(target) // ReformatSteps has found it
	mounts, _ := device.Mounts()    // the claim checks again
	if i := slices.IndexFunc(mounts, func(m drive.Mount) bool { return m.Dir != old.mount }); i >= 0 {
		return "", nil, provision.Refusef("%s is also mounted at %s", mounts[i].Device, mounts[i].Dir)
	}
	var retire, recreate, leave plan.Plan
	if m := old.metadata; m != nil {
		if retire, err = m.retireSteps(); err != nil {
			return "", nil, err
		}
		recreate, old.metadata = m.recreateSteps(dir), nil
	}
	if others := old.otherContent(); others != "" {
		return "", nil, provision.Refusef("%s also contains %s; move that elsewhere first", old.mount, others)
	}
	if leave, err = o.leaveInPlace(ctx, old); err != nil {
		return "", nil, err
	}
	return dir, slices.Concat(leave, old.lastCopySteps(o.loseData), retire, old.releaseSteps(ctx), add, awaitSteps(ctx, old.env, dir), recreate), nil
}

// leaveInPlace plans how the old server leaves when no new disk can take its replicas.
func (o *replaceOptions) leaveInPlace(ctx context.Context, old *oldDisk) (plan.Plan, error) {
	old.hint = "use --degraded to continue with one replica less, or replace the disk with another"
	check := old.checkDrain
	switch {
	case o.degraded && old.isUp():
		return old.abandonSteps(ctx)
	case o.degraded && old.isMember():
		check = old.checkOnlyLoss
	}
	if err := check(ctx); err != nil {
		return nil, err
	}
	return old.leaveSteps(ctx, o.loseData)
}

// awaitSteps waits for a new server that no step starts, because the old one needs it.
func awaitSteps(ctx context.Context, env *cmdutil.Env, dir string) plan.Plan {
	if provision.Running(dir) || provision.Managed(ctx, env) {
		return nil
	}
	return plan.Plan{provision.AwaitStep(env, dir)}
}
