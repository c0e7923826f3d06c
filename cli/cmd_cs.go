package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/cli/daemon"
	"pstorage/cs"
	"pstorage/cs/disk"
	"pstorage/meta/discovery"
	"pstorage/meta/metapb"
	"pstorage/meta/smallfile"
	"pstorage/meta/topology"
)

func (a *app) makeCSCommand() *cobra.Command {
	var o cs.CreateOptions
	var tier string
	var journalMB int64
	var noChecksums bool
	cmd := &cobra.Command{
		Use: "make-cs -r DIR [-t TIER] [-j PATH -s MB]", Short: "Create a chunk server",
		Long: `Create a chunk server in a folder, one per disk, and make it known to the cluster. Its metadata server must be running.

Where it stands, for failure domains, is read from /etc/pstorage/location (ROOM.ROW.RACK), and which machine it is on from /etc/pstorage/host_id; without
that, the machine's name counts. It is read again as long as the server runs: one whose disk was put into another machine stands there. What is given with --location or --host stays, until csd is given
something else. The tier cannot be changed later: remove the server and make a new one.`,
		Example: "  pstorage -c pcs1 make-cs -r /pstorage/pcs1-cs\n  pstorage -c pcs1 make-cs -r /ssd/pcs1-cs -t 1\n  pstorage -c pcs1 csd -r /pstorage/pcs1-cs\n" +
			"  pstorage -c pcs1 make-cs -r /pstorage/pcs1-cs -j /ssd/pcs1/cs1 -s 30720",
		Args: exactly(),
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if err := checkJournal(&o, journalMB, cmd.Flags().Changed("journal-size")); err != nil {
				return err
			}
			if o.Dir, err = a.newServer(o.Dir); err != nil {
				return err
			}
			if noChecksums {
				fmt.Fprintln(a.err, "warning: -S has no effect: checksums are always on, and need no space on an SSD")
			}
			place := csPlace{cmp.Or(o.Host, asMachine), cmp.Or(o.Location, asMachine)}
			if err := a.placeCS(&o, tier); err != nil {
				return err
			}
			return a.makeCS(cmd, o, place)
		},
	}
	cmd.Flags().StringVarP(&o.Dir, "repository", "r", "", "`DIR` for its data")
	cmd.Flags().StringVarP(&tier, "tier", "t", "0", "storage tier, 0 to 3")
	cmd.Flags().StringVar(&o.Location, "location", "", "`ROOM.ROW.RACK` instead of what /etc/pstorage/location says")
	cmd.Flags().StringVar(&o.Host, "host", "", "identity of the machine instead of what /etc/pstorage/host_id says")
	cmd.Flags().StringVarP(&o.Journal, "journal", "j", "", "`PATH` of a folder for a write journal, best on an SSD")
	cmd.Flags().Int64VarP(&journalMB, "journal-size", "s", 0, "size of the journal in `MB` (32 at least)")
	cmd.Flags().BoolVarP(&noChecksums, "no-checksums", "S", false, "has no effect: checksums are always on")
	cmd.Flags().StringVarP(&o.Address, "address", "a", "", "`HOST:PORT` for clients and other chunk servers, remembered (default: in the cluster's back network, or else where it reaches the metadata servers from, any port)")
	a.daemonFlags(cmd)
	return cmd
}

// placeCS determines the host, the location and the tier of a new chunk server.
func (a *app) placeCS(o *cs.CreateOptions, tier string) (err error) {
	sent, err := parseTier(tier)
	if err != nil {
		return err
	}
	o.Tier = sent - 1
	if o.Location, err = placeFrom(o.Location, a.layout().Location()); err != nil {
		return err
	}
	if o.Location != "" {
		if err := topology.CheckLocation(o.Location); err != nil {
			return coded(exitUsage, err)
		}
	}
	if o.Host == "" {
		o.Host, err = a.machineName()
	}
	return err
}

// placeFrom returns the given value, or else the content of a file, or else "".
func placeFrom(given, path string) (string, error) {
	if given != "" {
		return given, nil
	}
	text, err := smallfile.ReadText(path, smallfile.DefaultLimit)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	value, err := discovery.Value(text)
	if err != nil {
		return "", usagef("%s: %w", path, err)
	}
	return value, nil
}

// isClosed asks whether the cluster answers only machines that have joined.
func (a *app) isClosed(cmd *cobra.Command) (closed bool, err error) {
	err = a.withMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
		s, err := meta.Status(ctx, &metapb.StatusRequest{})
		closed = s.GetProtection().GetMode() == views.ModeClosed
		return err
	})
	if err != nil {
		return false, a.explain("cluster "+a.cluster, err)
	}
	return closed, nil
}

func (a *app) makeCS(cmd *cobra.Command, o cs.CreateOptions, place csPlace) (err error) {
	a.closed = func() (bool, error) { return a.isClosed(cmd) }
	if err := a.checkAddresses(o.Address); err != nil {
		return err
	}
	o.Cluster = a.cluster
	if o.MDS, err = a.addresses(); err != nil {
		return err
	}
	if err := a.checkUnregistered(cmd, o.Dir); err != nil {
		return err
	}
	address, err := a.newCSAddress(cmd.Context(), o.Address, o.MDS)
	if err != nil {
		return err
	}
	o.CallTime = max(a.timeout, 1) // 0 would mean no limit
	o.Furnish = func() error {
		// An attempt that has failed may have left another address.
		return errors.Join(os.RemoveAll(filepath.Join(o.Dir, addressName)), address.save(o.Dir), place.save(o.Dir))
	}
	id, err := cs.Create(cmd.Context(), o)
	if err != nil {
		return a.explain("create chunk server in "+o.Dir, err)
	}
	if err := (disk.OS{}).CheckHoles(o.Dir); err != nil {
		fmt.Fprintf(a.err, "warning: the first writes after a snapshot, and to clones, will be slow: %v\nbetter remove the chunk server and make it on XFS or ext4 with blocks of 4 KiB\n", err)
	}
	made := service{Kind: "cs", ID: uint64(id), Dir: o.Dir}
	if err := recordService(a.layout(), made); err != nil {
		return err
	}
	a.warnOfDisks(o)
	start := a.howToStart(cmd.Context(), made, address.address)
	return a.show(made, func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "created chunk server %d in %s\nstart it: %s\n", id, o.Dir, start)
		return err
	})
}

func (a *app) csdCommand() *cobra.Command {
	var dir, address, metrics string
	var given csPlace
	var removed removedExit
	cmd := &cobra.Command{
		Use: "csd -r DIR", Short: "Run a chunk server",
		Long: `Run the chunk server made in a folder with make-cs, until SIGTERM.

The address given with -a is remembered. Where this machine has other addresses than before, the server follows, if it is clear which one is in the place of the old one; else it says so, and needs -a.`,
		Example: "  pstorage -c pcs1 csd -r /pstorage/pcs1-cs\n  pstorage -c pcs1 csd -r /pstorage/pcs1-cs --metrics 127.0.0.1:9101",
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			dir, err := a.ownFolder(dir, "cs")
			if err != nil {
				return err
			}
			a.closed = func() (bool, error) { return cs.IsClosed(dir), nil }
			mds, err := a.addresses()
			if err != nil {
				return err
			}
			now, err := a.addressNow(cmd.Context(), dir, address, mds)
			if err != nil {
				return err
			}
			if err := a.checkAddresses(now); err != nil {
				return err
			}
			cluster, _ := clusterOf(dir, "cs")
			d := daemonCommand{app: a, cluster: cluster, name: dir, lock: filepath.Join(dir, lockName), services: 1, metrics: metrics}
			err = d.run(cmd, func(ctx context.Context, h serviceEnv) (*running, error) {
				where, err := a.applyPlace(dir, given)
				if err != nil {
					return nil, err
				}
				r, err := a.startCS(ctx, h, cs.Config{Dir: dir, MDS: mds, Address: now, FailureDomain: where})
				if err == nil && address != "" {
					if err := (savedAddress{address: address}).save(dir); err != nil {
						h.logger.Warn("the address cannot be remembered: give it again with -a at the next start", "error", err)
					}
				}
				if err == nil && address == "" {
					r.moved = readdressed(ctx, now, func() (string, error) { return a.addressNow(ctx, dir, "", mds) })
				}
				return r, err
			})
			if errors.Is(err, cs.ErrRemoved) {
				err = errors.Join(err, a.retire(cmd.Context(), cluster, dir))
			}
			return removed.mark(err)
		},
	}
	cmd.Flags().StringVarP(&dir, "repository", "r", "", "`DIR` given to make-cs (default: the only one made on this machine)")
	cmd.Flags().StringVarP(&address, "address", "a", "", "`HOST:PORT` instead of the one before, remembered")
	cmd.Flags().StringVar(&given.host, "host", "", "`NAME` of the machine for failure domains, remembered; auto: what the machine is called")
	cmd.Flags().StringVar(&given.location, "location", "", "`ROOM.ROW.RACK`, remembered; auto: what /etc/pstorage/location says")
	removed.add(cmd)
	metricsFlag(cmd, &metrics)
	a.daemonFlags(cmd)
	return cmd
}

func (a *app) startCS(ctx context.Context, h serviceEnv, config cs.Config) (*running, error) {
	config.Networks = (&followNetworks{app: a, log: h.logger}).learn
	config.Learned, config.Resolve = a.saveAddresses(h.logger), a.follow()
	config.Logger, config.Registry, config.InsecureNetwork, config.Version = h.logger, h.registry, a.insecure, version
	config.Connected = h.attend
	if id, err := cs.LoadIdentity(config.Dir); err == nil { // else Start says what is wrong
		h.self.Daemon.Number = uint64(id.Server)
	}
	config.Disks = h.disks
	told := false
	config.Replaying = func(done, total int64) {
		told = true
		h.notify(daemon.Starting(views.Replay{Done: uint64(done), Total: uint64(total)}.String()))
	}
	server, err := cs.Start(ctx, config)
	if told {
		h.notify(daemon.Started)
	}
	if err != nil {
		return nil, fmt.Errorf("chunk server in %s: %w", config.Dir, explainJournal(config.Dir, err))
	}
	return &running{urls: []string{fmt.Sprintf("cs %d %s", server.ID(), server.Addr())}, close: server.Close,
		busy: whileSyncing(server.Failed()), failed: server.Failed()}, nil
}
