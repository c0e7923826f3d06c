package service

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/print"
	"pstorage/meta/discovery"
	"pstorage/meta/lockfile"
)

func HostIDCommand(env *cmdutil.Env) *cobra.Command {
	var renew bool
	cmd := &cobra.Command{
		Use: "host-id", Short: "Show this machine's identity, or give a copied machine one of its own",
		Long: `Show the identity by which clusters know this machine, whatever its name and addresses are. iSCSI targets are registered under it. It is made once, and kept below /var/lib/pstorage.

A machine that was cloned has the identity of the original. While both live, the second that starts its target daemon serves no targets. --new gives this machine an identity
of its own; then restart its target daemon. Targets stay with the original.`,
		Example: "  pstorage host-id\n  pstorage host-id --new && systemctl restart pstorage-targetd    # on the copy",
		Args:    cmdutil.Exactly(),
		RunE: func(*cobra.Command, []string) error {
			get := discovery.MachineID
			if renew {
				get = discovery.RenewMachineID
			}
			id, err := get(env.Layout())
			if err != nil {
				return fmt.Errorf("this machine's identity: %w", err)
			}
			return env.Show(map[string]string{"host_id": id}, func(w io.Writer) error {
				_, err := fmt.Fprintln(w, id)
				return err
			})
		},
	}
	cmd.Flags().BoolVar(&renew, "new", false, "make another identity")
	return cmd
}

func ListServicesCommand(env *cmdutil.Env) *cobra.Command {
	var onlyCS, onlyMDS bool
	cmd := &cobra.Command{
		Use: "list-services", Short: "List the servers made on this machine",
		Long:    "List the cluster's servers that were made on this machine with make-mds and make-cs, their folders, and whether their daemons run.",
		Example: "  pstorage -c pcs1 list-services\n  pstorage -c pcs1 list-services -C\n  pstorage -c pcs1 list-services -M",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if onlyMDS {
				return listMetadataServers(cmd.Context(), env)
			}
			if err := env.NeedCluster(); err != nil {
				return err
			}
			all, err := host.ReadServices(env.Layout())
			if err != nil {
				return err
			}
			shown := make([]host.Service, 0, len(all))
			for _, s := range all {
				if s.Kind == "cs" || !onlyCS {
					s.PID, s.Running = lockfile.Held(filepath.Join(s.Dir, host.LockName))
					shown = append(shown, s)
				}
			}
			if onlyCS {
				addStates(cmd.Context(), env, shown)
			}
			return env.Show(shown, func(w io.Writer) error { return serviceTable(w, shown, onlyCS) })
		},
	}
	cmd.Flags().BoolVarP(&onlyCS, "chunk-servers", "C", false, "chunk servers only, with what the cluster says of them")
	cmd.Flags().BoolVarP(&onlyMDS, "metadata-servers", "M", false, "all metadata servers of the cluster, on whatever machine, with their state and load")
	return cmd
}

func listMetadataServers(ctx context.Context, env *cmdutil.Env) error {
	all, err := env.Admin().MetadataServers(ctx)
	if err != nil {
		return err
	}
	return env.Show(all, func(w io.Writer) error { return print.MDSTable(w, all) })
}

// addStates adds the states of chunk servers, if their cluster answers.
func addStates(ctx context.Context, env *cmdutil.Env, services []host.Service) {
	ctx, cancel := context.WithTimeout(ctx, host.StateTime)
	defer cancel()
	all, _ := env.Admin().ChunkServers(ctx)
	for i := range services {
		for _, s := range all {
			if uint64(s.ID) == services[i].ID {
				services[i].State = s.Status
			}
		}
	}
}

func serviceTable(w io.Writer, services []host.Service, states bool) error {
	columns := []string{"TYPE", ">ID", "STATUS", "FOLDER"}
	if states {
		columns = []string{"TYPE", ">ID", "STATE", "STATUS", "FOLDER"}
	}
	rows := make([][]string, 0, len(services))
	for _, s := range services {
		state := "stopped"
		switch {
		case s.PID != 0:
			state = fmt.Sprintf("running (%d)", s.PID)
		case s.Running:
			state = "running"
		}
		row := []string{strings.ToUpper(s.Kind), strconv.FormatUint(s.ID, 10)}
		if states {
			row = append(row, cmp.Or(s.State, "-"))
		}
		rows = append(rows, append(row, state, s.Dir))
	}
	return print.Table(w, columns, rows)
}
