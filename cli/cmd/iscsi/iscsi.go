package iscsi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/meta/targetpb"
	"pstorage/target/iscsi"
)

func Command(env *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "iscsi", Short: "Export volumes as iSCSI targets (also called as pstorage-iscsi)",
		Long: `Export volumes to hypervisors and operating systems as LUNs of iSCSI targets. A target has addresses of its own, which have to be
on the host that it is registered on; the target daemon there (targetd) serves it. It keeps its LUNs, accounts and reservations when it is moved to
another host.`,
		Example: `  pstorage-iscsi -c pcs1 create -n test1 -a 192.168.10.100
  pstorage-iscsi -c pcs1 lun-add -t iqn.2014-04.com.pstorage:test1 -l 1 -s 100G
  pstorage-iscsi -c pcs1 start -t iqn.2014-04.com.pstorage:test1
  pstorage-iscsi -c pcs1 list`,
		Args: env.UnknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(
		targetCreateCommand(env), targetSetCommand(env), targetDeleteCommand(env), targetListCommand(env), targetSessionsCommand(env),
		lunAddCommand(env), lunDelCommand(env), lunGrowCommand(env),
		lunSnapshotCreateCommand(env), lunSnapshotListCommand(env), lunSnapshotInfoCommand(env), lunSnapshotSwitchCommand(env), lunSnapshotDeleteCommand(env),
		lunSnapshotScheduleCommand(env),
		targetStartCommand(env), targetStopCommand(env), targetMoveCommand(env), targetRegisterCommand(env), targetUnregisterCommand(env),
		accountCreateCommand(env), accountSetCommand(env), accountListCommand(env), accountDeleteCommand(env),
	)
	return cmd
}

// withTargets calls f with a client of the registry of targets, and explains its error.
func withTargets(env *cmdutil.Env, cmd *cobra.Command, what string, f func(context.Context, targetpb.TargetsClient) error) error {
	client, closer, err := env.ConnectTargets()
	if err != nil {
		return err
	}
	defer closer.Close()
	ctx, cancel := context.WithTimeout(cmd.Context(), env.Timeout)
	defer cancel()
	return explainTarget(env, what, f(ctx, client))
}

// explainTarget converts an error of the registry to one that says what to do. Errors of the
// registry name their subject.
func explainTarget(env *cmdutil.Env, what string, err error) error {
	s, answered := status.FromError(err)
	if err == nil || !answered && !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	switch s.Code() {
	case codes.NotFound:
		return cmdutil.Coded(cmdutil.ExitNotFound, errors.New(s.Message()))
	case codes.AlreadyExists, codes.FailedPrecondition, codes.PermissionDenied:
		return cmdutil.Coded(cmdutil.ExitRefused, errors.New(s.Message()))
	case codes.InvalidArgument:
		return cmdutil.Coded(cmdutil.ExitUsage, errors.New(admin.StripSubject("", s.Message())))
	case codes.Aborted:
		return cmdutil.Coded(cmdutil.ExitRefused, fmt.Errorf("%s: it was changed meanwhile: look at it, and try again", what))
	case codes.Unimplemented:
		return cmdutil.Coded(cmdutil.ExitFailure, fmt.Errorf("%s: the metadata servers are of a version that keeps no iSCSI targets", what))
	}
	return env.Explain(what, err)
}

// iqn completes the name of a target that was given without its prefix.
func iqn(name string) string {
	if head, _, _ := strings.Cut(name, "."); head == "iqn" || head == "eui" || head == "naa" {
		return name
	}
	return iscsi.DefaultPrefix + name
}

// targetFlag is the flag -t of commands about one target.
type targetFlag struct{ text string }

func addTargetFlag(env *cmdutil.Env, cmd *cobra.Command, f *targetFlag) {
	cmd.Flags().StringVarP(&f.text, "target", "t", "", "`IQN` of the target; what precedes its name can be left out")
	_ = cmd.RegisterFlagCompletionFunc("target", completeTargets(env))
}

func (f *targetFlag) name() (string, error) {
	if f.text == "" {
		return "", cmdutil.Usagef("which target? Name it with -t, for example: -t %stest1", iscsi.DefaultPrefix)
	}
	return iqn(f.text), nil
}

// completeTargets completes the names of targets.
func completeTargets(env *cmdutil.Env) cobra.CompletionFunc {
	return func(cmd *cobra.Command, _ []string, _ string) (names []string, _ cobra.ShellCompDirective) {
		env.Timeout = cmdutil.CompleteTime
		_ = withTargets(env, cmd, "complete", func(ctx context.Context, targets targetpb.TargetsClient) error {
			reply, err := targets.ListTargets(ctx, &targetpb.ListTargetsRequest{})
			for _, t := range reply.GetTargets() {
				names = append(names, t.GetName())
			}
			return err
		})
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}

// completeAccounts completes the names of CHAP accounts.
func completeAccounts(env *cmdutil.Env) cobra.CompletionFunc {
	return func(cmd *cobra.Command, _ []string, _ string) (names []string, _ cobra.ShellCompDirective) {
		env.Timeout = cmdutil.CompleteTime
		_ = withTargets(env, cmd, "complete", func(ctx context.Context, targets targetpb.TargetsClient) error {
			reply, err := targets.ListAccounts(ctx, &targetpb.ListAccountsRequest{})
			for _, x := range reply.GetAccounts() {
				names = append(names, x.GetUser())
			}
			return err
		})
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}

// findTarget returns one target.
func findTarget(ctx context.Context, targets targetpb.TargetsClient, name string, sessions bool) (*targetpb.Target, error) {
	reply, err := targets.ListTargets(ctx, &targetpb.ListTargetsRequest{Name: name, Sessions: sessions})
	if err != nil {
		return nil, err
	}
	return only(reply, name)
}

// only returns the target that was looked up by name, or an error if there is none.
func only(reply *targetpb.ListTargetsReply, name string) (*targetpb.Target, error) {
	if len(reply.GetTargets()) != 1 {
		return nil, status.Errorf(codes.NotFound, "there is no target %s (%q shows them)", name, "pstorage-iscsi list")
	}
	return reply.GetTargets()[0], nil
}

// done ends a command that prints nothing for people. With --json it prints the target.
func done(env *cmdutil.Env, t *targetpb.Target) error {
	if !env.JSON {
		return nil
	}
	host, err := env.Admin().ThisHost()
	if err != nil {
		return err
	}
	return print.JSON(env.Out, views.NewTarget(t, host.As(t)))
}

func targetListCommand(env *cmdutil.Env) *cobra.Command {
	var target targetFlag
	cmd := &cobra.Command{
		Use: "list [-t IQN]", Short: "List iSCSI targets, or show one",
		Long: `List all iSCSI targets of the cluster, or show one in detail. STATUS: running; stopped; starting and stopping; service failed: it is to run, and
the daemon of its host does not serve it (FAILURE says why), or is not heard from; remote: registered on another host, and how it is there; unregistered: on none.`,
		Example: "  pstorage-iscsi -c pcs1 list\n  pstorage-iscsi -c pcs1 list -t iqn.2014-04.com.pstorage:test1",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if target.text != "" {
				return showTarget(env, cmd, iqn(target.text))
			}
			return listTargets(env, cmd)
		},
	}
	addTargetFlag(env, cmd, &target)
	return cmd
}

func listTargets(env *cmdutil.Env, cmd *cobra.Command) error {
	host, err := env.Admin().ThisHost()
	if err != nil {
		return err
	}
	return withTargets(env, cmd, "list targets", func(ctx context.Context, targets targetpb.TargetsClient) error {
		reply, err := targets.ListTargets(ctx, &targetpb.ListTargetsRequest{})
		if err != nil {
			return err
		}
		defer env.Admin().WarnOfRefused(reply.GetRefused())
		shown := views.NewTargets(reply.GetTargets(), host.As)
		return env.Show(shown, func(w io.Writer) error { return print.TargetTable(w, shown) })
	})
}

func showTarget(env *cmdutil.Env, cmd *cobra.Command, name string) error {
	host, err := env.Admin().ThisHost()
	if err != nil {
		return err
	}
	return withTargets(env, cmd, "target "+name, func(ctx context.Context, targets targetpb.TargetsClient) error {
		reply, err := targets.ListTargets(ctx, &targetpb.ListTargetsRequest{Name: name, Sessions: true})
		if err != nil {
			return err
		}
		defer env.Admin().WarnOfRefused(reply.GetRefused())
		t, err := only(reply, name)
		if err != nil {
			return err
		}
		view := views.NewTarget(t, host.As(t))
		return env.Show(view, func(w io.Writer) error { return print.TargetText(w, view) })
	})
}

func targetSessionsCommand(env *cmdutil.Env) *cobra.Command {
	var target targetFlag
	cmd := &cobra.Command{
		Use: "sessions -t IQN", Short: "List the initiators that are logged in to a target",
		Example: "  pstorage-iscsi -c pcs1 sessions -t iqn.2014-04.com.pstorage:test1",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			name, err := target.name()
			if err != nil {
				return err
			}
			return withTargets(env, cmd, "sessions of "+name, func(ctx context.Context, targets targetpb.TargetsClient) error {
				t, err := findTarget(ctx, targets, name, true)
				if err != nil {
					return err
				}
				sessions := append([]views.Session{}, views.NewTarget(t, "").Sessions...)
				return env.Show(sessions, func(w io.Writer) error { return print.SessionTable(w, sessions) })
			})
		},
	}
	addTargetFlag(env, cmd, &target)
	return cmd
}
