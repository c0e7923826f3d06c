package setup

import (
	"context"
	"errors"
	"slices"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/attr"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/invite"
	"pstorage/cli/plan"
	"pstorage/cli/provision"
	"pstorage/meta"
	"pstorage/meta/discovery"
	"pstorage/meta/metapb"
	"pstorage/meta/networks"
	"pstorage/meta/trust"
)

type initOptions struct {
	options
	networks networks.Texts
}

// InitCommand returns `pstorage init`.
func InitCommand(env *cmdutil.Env) *cobra.Command {
	var o initOptions
	cmd := &cobra.Command{
		Use: "init NAME --disk DEVICE...", Short: "Create a cluster on this host",
		Long: `Create a cluster with this host as its first member, and print the command that joins further hosts.
The command sets up authentication, a metadata server, a chunk server on each disk, the front ends,
high availability and a 24-hour trash. It enables and starts their systemd units. Without systemd,
it starts the daemons in the background.

The command shows its plan, and asks before it destroys data. If it is interrupted, repeat it. Each
run prints a new token, which any number of hosts can use for one hour.

Volumes need replicas on two hosts, so writes wait until a second host has joined. With three hosts,
the cluster tolerates the failure of any one.`,
		Example: `  pstorage init pcs1 --disk /dev/sdb --disk /dev/sdc
  pstorage init pcs1 --disk /dev/sdb --metadata /dev/nvme0n1 --encrypt
  pstorage init pcs1 --disk /dev/sdb --net-back 10.30.100.0/24 --net-front 192.168.10.0/24`,
		Args: cmdutil.Exactly("NAME"),
		RunE: env.RunE(o.run),
	}
	o.addFlags(cmd)
	host.NetFlags(cmd, &o.networks)
	return cmd
}

func (o *initOptions) run(ctx context.Context, env *cmdutil.Env, args []string) error {
	if len(o.disks) == 0 {
		return cmdutil.Usagef("no disk specified; use --disk DEVICE or --disk DIR")
	}
	if len(env.Servers) > 0 {
		return cmdutil.Usagef("-b cannot be used with init; specify this host's address with -a")
	}
	release, err := o.begin(ctx, env, args[0])
	if err != nil {
		return err
	}
	defer release()
	mds, err := o.inspect(env)
	if err != nil {
		return err
	}
	steps, err := o.steps(ctx, env, mds)
	if err != nil {
		return err
	}
	if err := steps.Run(ctx, env, o.plan); err != nil || o.plan.DryRun {
		return err
	}
	invitation, err := invite.Create(ctx, env, trust.Everything, invite.DefaultValidity)
	if err != nil {
		return err
	}
	return report(ctx, env, invitation)
}

// inspect finds or places the metadata server, and checks the host.
func (o *initOptions) inspect(env *cmdutil.Env) (*metadataServer, error) {
	mds, err := findMetadataServer(env)
	if err != nil {
		return nil, err
	}
	if !mds.exists() {
		if _, err := discovery.Known(nil, env.Layout()); !errors.Is(err, discovery.ErrUnknown) {
			return nil, admin.Errorf(admin.Exists, "this host is already configured for a cluster named %s; complete its setup with "+
				"join, choose another name, or delete %s if that cluster no longer exists", env.Cluster, env.Layout().Etc)
		}
		if mds.address, err = firstAddress(o.address, o.networks); err != nil {
			return nil, err
		}
	}
	if mds.address == "" {
		return nil, mds.errMissing()
	}
	env.Servers = []string{mds.address}
	if o.skipChecks {
		return mds, nil
	}
	warnOfUnsynchronizedClock(env)
	return mds, errors.Join(mds.checkPorts(), checkFrontEndPorts(env))
}

func (o *initOptions) steps(ctx context.Context, env *cmdutil.Env, mds *metadataServer) (plan.Plan, error) {
	o.disk.NewKey, o.disk.NoCluster = true, !mds.daemon().running()
	steps, err := provision.KeySteps(ctx, env, &o.disk)
	if err != nil {
		return nil, err
	}
	o.encrypting = o.disk.Encrypt
	disks, err := o.planDisks(ctx, env, !mds.exists())
	if err != nil {
		return nil, err
	}
	steps = append(steps, disks.metadata...)
	if !mds.complete() {
		steps = append(steps, step("create cluster "+env.Cluster+" with a metadata server at "+mds.address, func(context.Context) error {
			return mds.create(disks.metadataDir, func(dir string) (uint64, error) { return 1, o.createCluster(env, dir, mds.address) })
		}))
	}
	running := mds.daemon().running()
	if mds.daemon().needsStart(ctx) {
		steps = append(steps, plan.Step{Title: "start the metadata server", Run: mds.start})
	}
	steps = slices.Concat(steps, o.settingSteps(ctx, env, mds, running), disks.chunks, frontEnds(env).steps(ctx, "start the front ends"))
	if !running || !inHA(ctx, env) {
		steps = append(steps, joinHA(env))
	}
	return steps, nil
}

// settingSteps returns the steps that configure the cluster, which can be asked only if it runs.
func (o *initOptions) settingSteps(ctx context.Context, env *cmdutil.Env, mds *metadataServer, running bool) (steps plan.Plan) {
	if !running || !hasOwnTrash(ctx, env) {
		steps = append(steps, step("keep deleted volumes in the trash for 24 hours", func(ctx context.Context) error {
			if err := mds.awaitCluster(ctx); err != nil { // a killed command may have only just started it
				return err
			}
			return enableTrash(ctx, env)
		}))
	}
	if o.disk.Encrypt && (!running || !invite.RequiresEncryption(ctx, env)) {
		steps = append(steps, step("require encrypted disks", func(ctx context.Context) error {
			provision.RecordKey(ctx, env)
			_, err := env.Admin().SetParameters(ctx, map[string]string{provision.RequiredParameter: "1"})
			return err
		}))
	}
	return steps
}

// createCluster creates the first metadata server. The cluster has no password, so hosts join only
// with tokens.
func (o *initOptions) createCluster(env *cmdutil.Env, dir, address string) error {
	me, err := env.Admin().ThisHost()
	if err != nil {
		return err
	}
	founder := &meta.Founder{Machine: me.Name, Save: func(c *trust.Credentials) error { return host.SaveCredentials(env, c) }}
	err = meta.Create(dir, meta.CreateOptions{Cluster: env.Cluster, Address: address, Closed: true, Networks: o.networks, Founder: founder})
	if err != nil {
		return err
	}
	return errors.Join(env.Admin().SaveNetworks(o.networks), host.SelectAddress(env.Layout(), address))
}

func enableTrash(ctx context.Context, env *cmdutil.Env) error {
	if hasOwnTrash(ctx, env) {
		return nil
	}
	_, err := env.Admin().SetAttributes(ctx, "/", admin.AttributeOptions{Values: attr.Values{attr.Trash.Name: "24h"}})
	return err
}

// hasOwnTrash reports whether the trash was turned on or off, which a repeated init must respect.
func hasOwnTrash(ctx context.Context, env *cmdutil.Env) bool {
	var root *metapb.FileInfo
	err := env.Admin().Call(ctx, func(ctx context.Context, conn *admin.Conn) (err error) {
		root, err = conn.Meta.Lookup(ctx, &metapb.LookupRequest{Path: "/"})
		return err
	})
	return err == nil && attr.ValuesOf(root.GetOwn())[attr.Trash.Name] != ""
}
