package setup

import (
	"bufio"
	"context"
	"errors"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/cli/invite"
	"pstorage/cli/plan"
	"pstorage/cli/provision"
)

type joinOptions struct {
	options
	witness bool
}

// JoinCommand returns `pstorage join`.
func JoinCommand(env *cmdutil.Env) *cobra.Command {
	var o joinOptions
	cmd := &cobra.Command{
		Use: "join [TOKEN] [--disk DEVICE... | --witness]", Short: "Add this host to a cluster",
		Long: `Add this host to a cluster, with a token from init or "make-token --host". If TOKEN is -, read it from
standard input. The command checks the clock, the ports and the MTU. It then sets up authentication,
a chunk server on each disk, the front ends and high availability, and starts their systemd units.

The first five storage hosts also get a metadata server. Three of these vote. The others stand by,
and replace a server that is removed. The second server does not vote until there is a third,
because two voters would stop when either one fails.

A witness runs only a metadata server, which lets two storage hosts tolerate the failure of either.
While fewer than three hosts have disks, --witness also changes the default of replicas=3:2 to 2:1.
Without --disk or --witness, the host runs a metadata server if the cluster needs one, and otherwise
only the front ends.

After a reinstallation, specify the host's old disks, including those with write journals. They keep
their data, and their chunk servers resume service. If the host has its old name, it also takes the
place of its old certificate, metadata server and HA membership.

The command shows its plan, and asks before it destroys data. If it is interrupted, repeat it. A
host that has joined needs no token, so "pstorage join" alone adds a missing metadata server.`,
		Example: "  pstorage join TOKEN --disk /dev/sdb --disk /dev/sdc\n  pstorage join TOKEN --witness\n  pstorage join",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 1 { // one of them is a secret
				return cmdutil.Usagef("too many arguments; specify one TOKEN, and put --disk before each disk")
			}
			return nil
		},
		RunE: env.RunE(o.run),
	}
	o.addFlags(cmd)
	provision.AddTakeOverFlag(cmd, &o.disk.TakeOver)
	cmd.Flags().BoolVar(&o.witness, "witness", false, "run only a metadata server, as the third host beside two storage hosts")
	cmd.MarkFlagsMutuallyExclusive("witness", "disk")
	return cmd
}

func (o *joinOptions) run(ctx context.Context, env *cmdutil.Env, args []string) error {
	token, err := readToken(env, args)
	if err != nil {
		return err
	}
	cluster, err := clusterToJoin(env, token)
	if err != nil {
		return err
	}
	release, err := o.begin(ctx, env, cluster)
	if err != nil {
		return err
	}
	defer release()
	j := &joiner{env: env, joinOptions: o, token: token}
	if err := j.inspect(ctx); err != nil {
		return err
	}
	for _, phase := range []func(context.Context) (plan.Plan, error){j.firstSteps, j.replaySteps} {
		first, err := phase(ctx)
		if err != nil {
			return err
		} else if len(first) == 0 {
			continue
		}
		if err := provision.RunFirst(ctx, env, first, &o.disk, o.plan); err != nil || o.plan.DryRun {
			return err
		}
		if err := j.inspect(ctx); err != nil {
			return err
		}
	}
	steps, err := j.steps(ctx)
	if err != nil {
		return err
	}
	if err := steps.Run(ctx, env, o.plan); err != nil || o.plan.DryRun {
		return err
	}
	return report(ctx, env, nil)
}

// readToken returns the token on the command line, or nil.
func readToken(env *cmdutil.Env, args []string) (*invite.Token, error) {
	if len(args) == 0 {
		return nil, nil
	}
	text := args[0]
	if text == "-" {
		line, err := bufio.NewReader(io.LimitReader(env.In, cmdutil.MaxAnswer)).ReadString('\n')
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
		text = line
	}
	token, err := invite.Parse(text)
	return &token, cmdutil.Coded(cmdutil.ExitUsage, err)
}

var errNoToken = cmdutil.Usagef(`this host has not joined, so it needs a token; run "pstorage make-token --host" on a member of the cluster`)

func clusterToJoin(env *cmdutil.Env, token *invite.Token) (string, error) {
	switch clusters := env.Clusters(); {
	case token != nil:
		return token.Cluster, nil
	case env.Cluster != "":
		return env.Cluster, nil
	case len(clusters) == 0:
		return "", errNoToken
	case len(clusters) > 1:
		return "", cmdutil.Usagef("this host belongs to several clusters (%s); select one with -c NAME", strings.Join(clusters, ", "))
	default:
		return clusters[0], nil
	}
}
