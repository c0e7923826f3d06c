// Package cs has the commands for chunk servers: make-cs, configure-cs, rm-cs, cs-check, cs-dump
// and cs-recover.
package cs

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/attr"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cs"
	"pstorage/cs/disk"
	"pstorage/meta/topology"
)

type makeOptions struct {
	server      cs.CreateOptions
	tier        string
	journalMB   int64
	noChecksums bool
}

// MakeCommand returns `pstorage make-cs`.
func MakeCommand(env *cmdutil.Env) *cobra.Command {
	var o makeOptions
	cmd := &cobra.Command{
		Use: "make-cs -r DIR [-t TIER] [-j PATH -s MB]", Short: "Create a chunk server",
		Long: `Create a chunk server in a folder, one per disk, and make it known to the cluster. Its metadata server must be running.

Where it stands, for failure domains, is read from /etc/pstorage/location (ROOM.ROW.RACK), and which machine it is on from /etc/pstorage/host_id; without
that, the machine's name counts. It is read again as long as the server runs: one whose disk was put into another machine stands there. What is given with --location or --host stays, until csd is given
something else. The tier cannot be changed later: remove the server and make a new one.`,
		Example: "  pstorage -c pcs1 make-cs -r /pstorage/pcs1-cs\n  pstorage -c pcs1 make-cs -r /ssd/pcs1-cs -t 1\n  pstorage -c pcs1 csd -r /pstorage/pcs1-cs\n" +
			"  pstorage -c pcs1 make-cs -r /pstorage/pcs1-cs -j /ssd/pcs1/cs1 -s 30720",
		Args: cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, args []string) error { return o.run(cmd, env, args) },
	}
	cmd.Flags().StringVarP(&o.server.Dir, "repository", "r", "", "`DIR` for its data")
	cmd.Flags().StringVarP(&o.tier, "tier", "t", "0", "storage tier, 0 to 3")
	cmd.Flags().StringVar(&o.server.Location, "location", "", "`ROOM.ROW.RACK` instead of what /etc/pstorage/location says")
	cmd.Flags().StringVar(&o.server.Host, "host", "", "identity of the machine instead of what /etc/pstorage/host_id says")
	cmd.Flags().StringVarP(&o.server.Journal, "journal", "j", "", "`PATH` of a folder for a write journal, best on an SSD")
	cmd.Flags().Int64VarP(&o.journalMB, "journal-size", "s", 0, "size of the journal in `MB` (32 at least)")
	cmd.Flags().BoolVarP(&o.noChecksums, "no-checksums", "S", false, "has no effect: checksums are always on")
	cmd.Flags().StringVarP(&o.server.Address, "address", "a", "",
		"`HOST:PORT` for clients and other chunk servers, remembered (default: "+
			"in the cluster's back network, or else where it reaches the metadata servers from, any port)")
	env.DaemonFlags(cmd)
	return cmd
}

func (o *makeOptions) run(cmd *cobra.Command, env *cmdutil.Env, _ []string) (err error) {
	if err := checkJournal(&o.server, o.journalMB, cmd.Flags().Changed("journal-size")); err != nil {
		return err
	}
	if o.server.Dir, err = host.NewServer(env, o.server.Dir); err != nil {
		return err
	}
	if o.noChecksums {
		fmt.Fprintln(env.Err, "warning: -S has no effect: checksums are always on, and need no space on an SSD")
	}
	place := host.CSPlace{Host: cmp.Or(o.server.Host, host.AsMachine), Location: cmp.Or(o.server.Location, host.AsMachine)}
	if err := placeCS(env, &o.server, o.tier); err != nil {
		return err
	}
	return makeCS(env, cmd, o.server, place)
}

// placeCS determines the host, the location and the tier of a new chunk server.
func placeCS(env *cmdutil.Env, o *cs.CreateOptions, tier string) (err error) {
	if o.Tier, err = attr.ParseTier(tier); err != nil {
		return cmdutil.Usagef("%w", err)
	}
	if o.Location, err = admin.ValueOrFile(o.Location, env.Layout().Location()); err != nil {
		return err
	}
	if o.Location != "" {
		if err := topology.CheckLocation(o.Location); err != nil {
			return cmdutil.Coded(cmdutil.ExitUsage, err)
		}
	}
	if o.Host == "" {
		o.Host, err = host.MachineName(env)
	}
	return err
}

func makeCS(env *cmdutil.Env, cmd *cobra.Command, o cs.CreateOptions, place host.CSPlace) (err error) {
	env.Closed = func() (bool, error) { return env.Admin().AuthRequired(cmd.Context()) }
	if err := env.CheckAddresses(o.Address); err != nil {
		return err
	}
	o.Cluster = env.Cluster
	if o.MDS, err = env.Admin().Addresses(); err != nil {
		return err
	}
	if err := host.CheckUnregistered(cmd.Context(), env, o.Dir); err != nil {
		return err
	}
	address, err := host.NewCSAddress(cmd.Context(), env, o.Address, o.MDS)
	if err != nil {
		return err
	}
	o.CallTime = max(env.Timeout, 1) // 0 would mean no limit
	o.Furnish = func() error {
		// An attempt that has failed may have left another address.
		return errors.Join(os.RemoveAll(filepath.Join(o.Dir, host.AddressName)), address.Save(o.Dir), place.Save(o.Dir))
	}
	id, err := cs.Create(cmd.Context(), o)
	if err != nil {
		return env.Admin().Explain("create chunk server in "+o.Dir, err)
	}
	if err := (disk.OS{}).CheckHoles(o.Dir); err != nil {
		fmt.Fprintf(env.Err, "warning: the first writes after a snapshot, and to clones, will be slow: "+
			"%v\nbetter remove the chunk server and make it on XFS or ext4 with blocks of 4 KiB\n", err)
	}
	made := host.Service{Kind: "cs", ID: uint64(id), Dir: o.Dir}
	if err := host.RecordService(env.Layout(), made); err != nil {
		return err
	}
	host.WarnOfDisks(env, o)
	start := host.HowToStart(cmd.Context(), env, made, address.Address)
	return env.Print(made, "created chunk server %d in %s\nstart it: %s", id, o.Dir, start)
}
