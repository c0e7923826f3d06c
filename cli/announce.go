package cli

import (
	"errors"
	"log/slog"
	"net/netip"

	"pstorage/meta"
	"pstorage/meta/discovery/zeroconf"
)

// announceMDS announces the metadata server in a folder on its network, so that other machines find
// it. The function that it returns ends the announcement and closes the server. A server that
// cannot be announced still runs.
func announceMDS(dir string, log *slog.Logger, closeServer func() error) func() error {
	cluster, nameErr := meta.ClusterOf(dir)
	address, addressErr := meta.AddressOf(dir)
	at, parseErr := netip.ParseAddrPort(address)
	err := errors.Join(nameErr, addressErr, parseErr)
	var announcement *zeroconf.Announcement
	if err == nil {
		announcement, err = zeroconf.Announce(zeroconf.Server{Cluster: cluster, Address: at})
	}
	if err != nil {
		log.Warn("the metadata server is not announced by zeroconf", "error", err)
		return closeServer
	}
	return func() error { return errors.Join(announcement.Close(), closeServer()) }
}
