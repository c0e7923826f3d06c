// Package cs has the commands for chunk servers: make-cs, configure-cs, rm-cs, cs-check, cs-dump,
// cs-export and cs-recover.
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
	"pstorage/cli/provision"
	"pstorage/cs"
	"pstorage/cs/disk"
	"pstorage/meta/chunks/topology"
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
		Use: "make-cs -r DIR [-t TIER] [-j PATH -s SIZE]", Short: "Create a chunk server",
		Long: `Create a chunk server in a directory and register it with the cluster, which must be running. Create
one chunk server per disk. The command warns if the disk is misaligned, is shared with another
server, or may ignore flushes.

The server's failure domain comes from /etc/pstorage/location (ROOM.ROW.RACK) and
/etc/pstorage/host_id, or from the host name if there is no host_id file. The daemon keeps following
these files, so a disk that is moved to another host joins that host's failure domain. Values set
with --location or --host remain fixed until you pass different ones to csd.

The tier cannot be changed later. To use a different tier, remove the server and create a new one.

The command exits with code 5 if the directory belongs to a registered chunk server whose data is
missing, because its disk may simply be unmounted. If the data is lost, run "rm-cs -f" first.`,
		Example: "  pstorage -c pcs1 make-cs -r /pstorage/pcs1-cs\n  pstorage -c pcs1 make-cs -r /ssd/pcs1-cs -t 1\n  pstorage -c pcs1 csd -r /pstorage/pcs1-cs\n" +
			"  pstorage -c pcs1 make-cs -r /pstorage/pcs1-cs -j /ssd/pcs1/cs1 -s 30720",
		Args: cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, args []string) error { return o.run(cmd, env, args) },
	}
	cmd.Flags().StringVarP(&o.server.Dir, "repository", "r", "", "`DIR` in which to store the server's data")
	cmd.Flags().StringVarP(&o.tier, "tier", "t", "0", "storage `TIER`, from 0 to 3")
	cmd.Flags().StringVar(&o.server.Location, "location", "", "location as `ROOM.ROW.RACK` (default: from /etc/pstorage/location)")
	cmd.Flags().StringVar(&o.server.Host, "host", "", "host `ID` for failure domains (default: from /etc/pstorage/host_id)")
	cmd.Flags().StringVarP(&o.server.Journal, "journal", "j", "", "create a write journal in the directory `PATH`, preferably on an SSD")
	cmd.Flags().Int64VarP(&o.journalMB, "journal-size", "s", 0, "journal `SIZE` in MiB (minimum 32)")
	cmd.Flags().BoolVarP(&o.noChecksums, "no-checksums", "S", false, "accepted for compatibility; checksums are always enabled")
	cmd.Flags().StringVarP(&o.server.Address, "address", "a", "",
		"`HOST:PORT` to listen on (default: any free port on this host's address in the back network, or on the address that "+
			"reaches the metadata servers)")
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
		fmt.Fprintln(env.Err, "warning: -S has no effect because checksums are always enabled; they need no SSD space")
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
	if err := provision.CheckEncrypted(cmd.Context(), env, o.Dir, o.Journal); err != nil {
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
		return env.Admin().Explain("cannot create a chunk server in "+o.Dir, err)
	}
	if err := (disk.OS{}).CheckHoles(o.Dir); err != nil {
		fmt.Fprintf(env.Err, "warning: the first writes to a clone or after a snapshot will be slow: %v; consider recreating "+
			"the chunk server on XFS or ext4 with 4 KiB blocks\n", err)
	}
	made := host.Service{Kind: "cs", ID: uint64(id), Dir: o.Dir}
	if err := host.RecordService(env.Layout(), made); err != nil {
		return err
	}
	host.WarnOfDisks(env, o)
	start := host.HowToStart(cmd.Context(), env, made, address.Address)
	return env.Print(made, "created chunk server %d in %s\nstart it: %s", id, o.Dir, start)
}
