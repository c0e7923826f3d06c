package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"golang.org/x/sys/unix"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/cs"
	"pstorage/meta"
	"pstorage/meta/discovery"
	"pstorage/meta/networks"
)

// moveMDS changes the address of the metadata server in a directory permanently, to the one that it
// was started with. With an empty address it changes nothing.
func moveMDS(ctx context.Context, env *cmdutil.Env, dir, address string) error {
	before, err := meta.AddressOf(dir)
	if err != nil || address == "" {
		return err
	}
	if address, err = cmdutil.WithPort(address, discovery.DefaultPort); err != nil || address == before {
		return err
	}
	if err := cmdutil.CheckAddress(address, env.Insecure || meta.IsClosed(dir)); err != nil {
		return cmdutil.Coded(cmdutil.ExitUsage, err)
	}
	ctx, cancel := context.WithTimeout(ctx, max(env.Timeout, admin.DefaultTimeout))
	defer cancel()
	if err := meta.Move(ctx, dir, address); err != nil {
		if errors.Is(err, unix.EADDRNOTAVAIL) {
			return cmdutil.Usagef("the address %s does not belong to this host: %w", address, err)
		}
		return env.Admin().Explain("cannot move the metadata server", fmt.Errorf("%w (if other metadata servers have also moved, use configure-mds)", err))
	}
	env.Cluster = cmp.Or(env.Cluster, ClusterName(dir))
	return ReaddressBootstrap(env, []meta.Relocation{{From: before, To: address}})
}

// ExplainMDS tells the administrator what to do if this machine no longer has the metadata server's
// address.
func ExplainMDS(dir string, err error) error {
	if address, unknown := meta.AddressOf(dir); unknown == nil && errors.Is(err, unix.EADDRNOTAVAIL) {
		return fmt.Errorf("%w: the address %s no longer belongs to this host; specify the new one with -a while the other "+
			"metadata servers are running, or use configure-mds if several have moved", err, address)
	}
	return err
}

// StartLine returns the command that starts the daemon of a new server, to listen at an address.
func StartLine(env *cmdutil.Env, command, dir, address string) string {
	line := fmt.Sprintf("pstorage -c %s %s -r %s", cmp.Or(env.Cluster, ClusterName(dir)), command, dir)
	if address != "" && cmdutil.CheckAddress(address, false) != nil && !meta.IsClosed(dir) && !cs.IsClosed(dir) {
		line += " --insecure-network"
	}
	return line
}

// quorumTimeout is how long a metadata server that moves to the back network waits for the others
// to respond. Their agreement can take longer, because it may need an election.
const quorumTimeout = 5 * time.Second

// SettleMDS gives a metadata server another address before it starts: the given one, or this host's
// own address in the back network, if the server's is not there.
//
// That needs the consent of the others. If they do not run either, as after a power cut, the server
// starts where they know it; else nobody could agree to anything.
func SettleMDS(ctx context.Context, env *cmdutil.Env, dir, given string, log *slog.Logger) error {
	t, err := meta.NetworksOf(dir)
	if err != nil {
		return err
	}
	before, err := meta.AddressOf(dir)
	if err != nil {
		return err
	}
	layout := layoutOf(env, dir, "mds")
	awaited := before
	if given != "" {
		awaited = "" // the old address may be gone for good
	}
	here, err := KeepAddresses(ctx, layout, t, awaited, log)
	if err != nil {
		return err
	}
	if given != "" {
		if given, err = OwnAddress(given, discovery.DefaultPort); err == nil {
			err = here.CheckBack(given)
		}
		if err != nil {
			return err
		}
		if err := moveMDS(ctx, env, dir, given); err != nil || given == before {
			return err
		}
		return SelectAddress(layout, given)
	}
	if keeps(here, before) {
		return nil
	}
	_, port, err := net.SplitHostPort(before)
	if err != nil {
		return err
	}
	now, err := here.OnBack(port)
	if errors.Is(err, networks.ErrNone) {
		err = fmt.Errorf("%w; if the setting is wrong and no metadata server is running, change it with configure-mds --net-back", err)
	}
	if err != nil {
		return err
	}
	waiting, cancel := context.WithTimeout(ctx, quorumTimeout)
	defer cancel()
	if err = meta.AwaitQuorum(waiting, dir); err == nil {
		err = moveMDS(ctx, env, dir, now)
	}
	switch {
	case !errors.Is(err, meta.ErrNoQuorum) && cmdutil.ExitCode(err) != cmdutil.ExitUnreachable:
		return err
	case NotLocal(before):
		return cmdutil.Coded(cmdutil.ExitUnreachable,
			fmt.Errorf("there is no quorum to record this server's new address %s (previously %s); start the other metadata "+
				"servers, or run configure-mds on all of them if they have also moved: %w", now, before, err))
	}
	log.Warn("cannot move to the back network while the other metadata servers are unreachable; restart this server once they are running",
		"address", before, "new_address", now)
	return nil
}
