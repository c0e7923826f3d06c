package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"time"

	"pstorage/meta"
	"pstorage/meta/config"
	"pstorage/meta/discovery"
	"pstorage/meta/networks"
)

// settleTime is how long a metadata server that moves to the back network waits for the others to
// agree.
const settleTime = 5 * time.Second

// placeMDS determines the cluster's networks, and the address of a new metadata server: the given
// one, or this host's own in the back network, or one on loopback.
func (a *app) placeMDS(ctx context.Context, m *makeMDS) error {
	if !m.first && m.networks != (networks.Texts{}) {
		return usagef("a cluster that exists has its networks: change them with set-config %s=CIDR", config.Back)
	}
	here, err := parseNetworks(m.networks)
	if !m.first {
		here, err = a.networksWithin(ctx, a.timeout)
	}
	if err != nil {
		return err
	}
	m.networks = here.texts
	switch {
	case m.address != "":
		if m.address, err = withPort(m.address, discovery.DefaultPort); err == nil {
			err = here.checkBack(m.address)
		}
	case here.Back.IsSet():
		m.address, err = here.onBack(strconv.Itoa(discovery.DefaultPort))
	default:
		m.address = localMDS
	}
	return err
}

// settleMDS gives a metadata server another address before it starts: the given one, or this host's
// own address in the back network, if the server's is not there.
//
// That needs the consent of the others. If they do not run either, as after a power cut, the server
// starts where they know it; else nobody could agree to anything.
func (a *app) settleMDS(ctx context.Context, dir, given string, log *slog.Logger) error {
	t, err := meta.NetworksOf(dir)
	if err != nil {
		return err
	}
	here, err := parseNetworks(t)
	if err != nil {
		return err
	}
	if given != "" {
		if given, err = withPort(given, discovery.DefaultPort); err == nil {
			err = here.checkBack(given)
		}
		if err != nil {
			return err
		}
		return a.moveMDS(ctx, dir, given)
	}
	before, err := meta.AddressOf(dir)
	if err != nil || here.keeps(before) {
		return err
	}
	_, port, err := net.SplitHostPort(before)
	if err != nil {
		return err
	}
	now, err := here.onBack(port)
	if errors.Is(err, networks.ErrNone) {
		err = fmt.Errorf("%w; if the setting is wrong, and no metadata server runs, change it with configure-mds --net-back", err)
	}
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, settleTime)
	defer cancel()
	err = a.moveMDS(ctx, dir, now)
	switch {
	case exitCode(err) != exitUnreachable:
		return err
	case notLocal(before):
		return coded(exitUnreachable, fmt.Errorf("too few of the others run to agree that this server is at %s now, and not at %s: start them; if they have moved, too, use configure-mds on all: %w", now, before, err))
	}
	log.Warn("the metadata server stays outside the back network: the others do not answer, and would not find it; restart it once they run", "address", before, "would be", now)
	return nil
}
