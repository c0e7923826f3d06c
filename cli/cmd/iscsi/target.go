package iscsi

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/meta/targetpb"
)

// targetOptions are the flags of create and set that describe a target.
type targetOptions struct {
	addresses, initiators    []string
	account, mutual, comment string
}

func addTargetOptions(env *cmdutil.Env, cmd *cobra.Command, o *targetOptions) {
	f := cmd.Flags()
	f.StringArrayVarP(&o.addresses, "address", "a", nil, "`IP[:PORT][,GROUP]` that the target is served on, or the name of a front network instead of IP; may be repeated, for several paths")
	f.StringVarP(&o.account, "user", "u", "", "CHAP `ACCOUNT` that initiators have to prove")
	f.StringVarP(&o.mutual, "mutual", "m", "", "CHAP `ACCOUNT` that the target proves itself with, to initiators that ask for it")
	f.StringArrayVarP(&o.initiators, "initiator", "i", nil, "`IQN` of an initiator that may log in; may be repeated (default: all may)")
	f.StringVar(&o.comment, "comment", "", "`TEXT` that list shows")
	for _, name := range []string{"user", "mutual"} {
		_ = cmd.RegisterFlagCompletionFunc(name, completeAccounts(env))
	}
}

func targetCreateCommand(env *cmdutil.Env) *cobra.Command {
	var name string
	var o targetOptions
	cmd := &cobra.Command{
		Use: "create -n NAME [-a IP]... [-u ACCOUNT]", Short: "Create an iSCSI target on this host",
		Long:    "Create an iSCSI target, and register it on this host. It is stopped, and has no LUNs yet. Its addresses have to be on this host when it is started.\n\nIn a cluster with front networks (net.front), a target without -a gets this host's own address in each of them.",
		Example: "  pstorage-iscsi -c pcs1 create -n test1 -a 192.168.10.100\n  pstorage-iscsi -c pcs1 create -n ps1 -a 192.168.10.101 -a 192.168.20.101 -u user1",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if name == "" {
				return cmdutil.Usagef("a target needs a name: -n NAME")
			}
			portals, err := env.Admin().NewPortals(cmd.Context(), o.addresses)
			if err != nil {
				return err
			}
			if o.initiators, err = parseInitiators(o.initiators); err != nil {
				return err
			}
			host, err := env.Admin().ThisHost()
			if err != nil {
				return err
			}
			request := &targetpb.CreateTargetRequest{Name: iqn(name), Portals: portals, Account: o.account, Mutual: o.mutual, Initiators: o.initiators, Host: host.Name, HostId: host.ID, Boot: host.Boot, Comment: o.comment}
			return withTargets(env, cmd, "create target "+name, func(ctx context.Context, targets targetpb.TargetsClient) error {
				t, err := targets.CreateTarget(ctx, request)
				if err != nil {
					return err
				}
				view := views.NewTarget(t, host.As(t))
				return env.Show(view, func(w io.Writer) error {
					_, err := fmt.Fprintf(w, "IQN: %s\n", view.IQN)
					return err
				})
			})
		},
	}
	cmd.Flags().StringVarP(&name, "name", "n", "", "`NAME` of the target, unique in the cluster")
	addTargetOptions(env, cmd, &o)
	return cmd
}

func targetSetCommand(env *cmdutil.Env) *cobra.Command {
	var target targetFlag
	var o targetOptions
	var states []string
	cmd := &cobra.Command{
		Use: "set -t IQN [-a IP]... [-u ACCOUNT] [-m ACCOUNT] [-i IQN]... [--state GROUP=STATE]...", Short: "Change a target's addresses, accounts, initiators or paths",
		Long: `Change a stopped target: its addresses, its CHAP accounts (an empty name: none), the initiators that may log in (an empty name: all may). What is not
given stays as it is. The comment and the states of portal groups can be changed at any time; initiators are told of states.`,
		Example: "  pstorage-iscsi -c pcs1 set -t iqn.2014-04.com.pstorage:test1 -a 192.168.10.110\n  pstorage-iscsi -c pcs1 set -t iqn.2014-04.com.pstorage:test1 -u ''\n" +
			"  pstorage-iscsi -c pcs1 set -t iqn.2014-04.com.pstorage:test1 --state 2=standby",
		Args: cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			portals, err := env.Admin().Portals(cmd.Context(), o.addresses)
			if err != nil {
				return err
			}
			request, err := o.changes(cmd, portals)
			if err != nil {
				return err
			}
			if request.Name, err = target.name(); err != nil {
				return err
			}
			return withTargets(env, cmd, "target "+request.Name, func(ctx context.Context, targets targetpb.TargetsClient) error {
				if err := requestStates(ctx, targets, request, states); err != nil {
					return err
				}
				t, err := targets.SetTarget(ctx, request)
				if err != nil {
					return err
				}
				return done(env, t)
			})
		},
	}
	addTargetFlag(env, cmd, &target)
	addTargetOptions(env, cmd, &o)
	cmd.Flags().StringArrayVar(&states, "state", nil, "`GROUP=STATE` of the portals of a group: "+strings.Join(views.GroupStates, ", ")+"; may be repeated")
	return cmd
}

// changes converts the given flags to a request.
func (o *targetOptions) changes(cmd *cobra.Command, portals []*targetpb.Portal) (_ *targetpb.SetTargetRequest, err error) {
	request := &targetpb.SetTargetRequest{Portals: portals}
	given := len(portals) > 0 || cmd.Flags().Changed("state")
	for name, field := range map[string]struct {
		from string
		to   **string
	}{"user": {o.account, &request.Account}, "mutual": {o.mutual, &request.Mutual}, "comment": {o.comment, &request.Comment}} {
		if cmd.Flags().Changed(name) {
			*field.to, given = &field.from, true
		}
	}
	if cmd.Flags().Changed("initiator") {
		given, request.Initiators = true, &targetpb.InitiatorList{}
		if request.Initiators.Names, err = parseInitiators(o.initiators); err != nil {
			return nil, err
		}
	}
	if !given {
		return nil, cmdutil.Usagef("what is to be changed? Give -a, -u, -m, -i, --state or --comment")
	}
	return request, nil
}

func targetDeleteCommand(env *cmdutil.Env) *cobra.Command {
	var target targetFlag
	var yes, force bool
	cmd := &cobra.Command{
		Use: "delete -t IQN [--force]", Short: "Delete a stopped target with all its LUNs",
		Long:    "Delete a stopped target, its LUNs and all their data. It asks first. One that is registered on another host is deleted by --force only.",
		Example: "  pstorage-iscsi -c pcs1 delete -t iqn.2014-04.com.pstorage:test1\n  pstorage-iscsi -c pcs1 delete -t iqn.2014-04.com.pstorage:test1 --force",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			name, err := target.name()
			if err != nil {
				return err
			}
			return deleteTarget(env, cmd, name, yes || force, force)
		},
	}
	addTargetFlag(env, cmd, &target)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask")
	cmd.Flags().BoolVar(&force, "force", false, "do not ask, and delete even a target that is registered on another host")
	return cmd
}

func deleteTarget(env *cmdutil.Env, cmd *cobra.Command, name string, confirmed, force bool) error {
	host, err := env.Admin().ThisHost()
	if err != nil {
		return err
	}
	request := &targetpb.DeleteTargetRequest{Name: name, Host: host.Name, HostId: host.ID, Boot: host.Boot, Force: force}
	if !confirmed {
		t, err := lookAt(env, cmd, name)
		if err != nil {
			return err
		}
		if luns := t.GetLuns(); len(luns) > 0 {
			if err := env.Confirm(fmt.Sprintf("Delete target %s with %s and all their data?", name, lunsText(luns)), "--yes (or --force)"); err != nil {
				return err
			}
		}
		request.Revision = t.GetRevision() // removes only the target as it was confirmed
	}
	return withTargets(env, cmd, "target "+name, func(ctx context.Context, targets targetpb.TargetsClient) error {
		_, err := targets.DeleteTarget(ctx, request)
		return err
	})
}

// lookAt returns the current state of a target.
func lookAt(env *cmdutil.Env, cmd *cobra.Command, name string) (t *targetpb.Target, err error) {
	err = withTargets(env, cmd, "target "+name, func(ctx context.Context, targets targetpb.TargetsClient) (err error) {
		t, err = findTarget(ctx, targets, name, true)
		return err
	})
	return t, err
}

// lunsText lists LUNs with their sizes.
func lunsText(luns []*targetpb.Lun) string {
	texts := make([]string, 0, len(luns))
	for _, l := range luns {
		texts = append(texts, fmt.Sprintf("LUN %d (%s, %s used)", l.GetNumber(), size.Format(l.GetSize()), size.Format(l.GetUsed())))
	}
	return strings.Join(texts, ", ")
}
