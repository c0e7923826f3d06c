// Package service has the commands for this host's installation: list-services, host-id,
// upgrade-check, restart-services, install-files and the systemd generator.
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
	"pstorage/internal/lockfile"
)

type listServicesOptions struct {
	onlyCS, onlyMDS bool
}

// ListServicesCommand returns `pstorage list-services`.
func ListServicesCommand(env *cmdutil.Env) *cobra.Command {
	var o listServicesOptions
	cmd := &cobra.Command{
		Use: "list-services", Short: "List the servers on this host",
		Long: `List the metadata servers and chunk servers that were created on this host, with their directories
and whether their daemons are running.

With -M, list the metadata servers of the whole cluster instead. The table includes these columns:

  M         Marks the leader.
  STATUS    avail, joining (not yet a voter), standby (a spare) or unavail (down for 3 s).
  %CTIME    Percentage of time recently spent writing the log.
  COMMITS   Log entries written per second.
  %CPU      Recent CPU usage, as a percentage of one core.`,
		Example: "  pstorage -c pcs1 list-services\n  pstorage -c pcs1 list-services -C\n  pstorage -c pcs1 list-services -M",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.run),
	}
	cmd.Flags().BoolVarP(&o.onlyCS, "chunk-servers", "C", false, "list only chunk servers, with their state in the cluster")
	cmd.Flags().BoolVarP(&o.onlyMDS, "metadata-servers", "M", false, "list all metadata servers in the cluster, with their state and load")
	return cmd
}

func (o *listServicesOptions) run(ctx context.Context, env *cmdutil.Env, _ []string) error {
	if o.onlyMDS {
		return listMetadataServers(ctx, env)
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
		if s.Kind == "cs" || !o.onlyCS {
			s.PID, s.Running = lockfile.Held(filepath.Join(s.Dir, host.LockName))
			shown = append(shown, s)
		}
	}
	if o.onlyCS {
		addStates(ctx, env, shown)
	}
	return env.Show(shown, func(w io.Writer) error { return serviceTable(w, shown, o.onlyCS) })
}

func listMetadataServers(ctx context.Context, env *cmdutil.Env) error {
	all, err := env.Admin().MetadataServers(ctx)
	return cmdutil.Show(env, all, err, print.MDSTable)
}

// addStates adds the states of chunk servers, if their cluster answers.
func addStates(ctx context.Context, env *cmdutil.Env, services []host.Service) {
	ctx, cancel := context.WithTimeout(ctx, host.StateTimeout)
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
	columns := []string{"TYPE", ">ID", "STATUS", "DIRECTORY"}
	if states {
		columns = []string{"TYPE", ">ID", "STATE", "STATUS", "DIRECTORY"}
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
