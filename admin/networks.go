package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"pstorage/meta/client"
	"pstorage/meta/config"
	"pstorage/meta/discovery"
	"pstorage/meta/metapb"
	"pstorage/meta/networks"
)

// networksTimeout is how long a daemon waits at its start for the cluster to name its networks.
// Then it goes by what this host has kept.
const networksTimeout = time.Second

// Networks are the cluster's networks, and this host's addresses.
type Networks struct {
	networks.Settings
	Texts   networks.Texts
	Chooser networks.Chooser
}

// ParseNetworks adds this host's addresses to the settings, without the choices that it has kept.
func ParseNetworks(t networks.Texts) (n Networks, err error) {
	return HostNetworks(discovery.Layout{}, t)
}

// HostNetworks is ParseNetworks with the choices that this host has kept for a cluster.
func HostNetworks(l discovery.Layout, t networks.Texts) (n Networks, err error) {
	n.Texts = t
	if n.Settings, err = t.Parse(); err != nil {
		return n, &Error{Invalid, err}
	}
	n.Chooser, err = networks.NewChooser(l.Addresses())
	return n, err
}

// Networks returns the cluster's current networks, or else those that this host saved last. It
// waits for the metadata servers for the given time, and at least networksTimeout.
func (c *Client) Networks(ctx context.Context, wait time.Duration) (Networks, error) {
	saved, unknown := networks.Load(c.layout().Networks())
	if unknown != nil && c.config.Cluster != "" { // it would use any network
		wait = c.config.Timeout
	}
	ctx, cancel := context.WithTimeout(ctx, max(wait, networksTimeout))
	defer cancel()
	now, err := c.askNetworks(ctx)
	if err != nil {
		return HostNetworks(c.layout(), saved)
	}
	_ = c.SaveNetworks(now) // users who may not write there need it less than daemons
	return HostNetworks(c.layout(), now)
}

// askNetworks uses a connection of its own, since it must not report unreachable servers.
func (c *Client) askNetworks(ctx context.Context) (t networks.Texts, err error) {
	if c.config.Networks != nil {
		return c.config.Networks(), nil
	}
	mds, err := c.Addresses()
	if err != nil {
		return t, err
	}
	prove := []client.Option{client.WithCluster(c.config.Cluster), client.WithNode(c.layout())}
	meta, err := client.New(mds, prove...)
	if err != nil {
		return t, err
	}
	defer meta.Close()
	reply, err := meta.Members(ctx, &metapb.MembersRequest{})
	if leader := reply.GetLeader(); leader != "" { // others may not know of a change yet
		if now, err := client.Ask(ctx, leader, prove...); err == nil {
			reply = now
		}
	}
	return networks.Texts{Back: reply.GetBack(), Front: reply.GetFront()}, err
}

// SaveNetworks saves the settings for daemons that start while no metadata server answers.
func (c *Client) SaveNetworks(t networks.Texts) error {
	if c.config.Cluster == "" {
		return nil
	}
	return t.Save(c.layout().Networks())
}

// FollowNetworks tracks the cluster's networks for a daemon that runs.
type FollowNetworks struct {
	Client *Client
	Log    *slog.Logger
	Now    atomic.Pointer[Networks]
}

// Learn is for client.WithNetworks.
func (f *FollowNetworks) Learn(back, front string) {
	t := networks.Texts{Back: back, Front: front}
	if err := f.Client.SaveNetworks(t); err != nil {
		f.Log.Warn("cannot save the cluster's networks for the next start", "error", err)
	}
	if settings, err := t.Parse(); err == nil {
		f.Now.Store(&Networks{Settings: settings})
	}
}

// Allowed refuses an address at which no portal may be served.
func (f *FollowNetworks) Allowed(address string) error {
	if now := f.Now.Load(); now != nil {
		return now.checkFront(address)
	}
	return nil
}

// Ports of front ends, where none is given.
const (
	nbdPort   = 10809
	iscsiPort = 3260
)

// OnBack returns this host's own address in the back network, with a port.
func (n Networks) OnBack(port string) (string, error) {
	chosen, err := n.Chooser.Back(n.Back)
	if err != nil {
		if errors.Is(err, networks.ErrSeveral) {
			err = fmt.Errorf("%w; select one with -a", err)
		}
		return "", &Error{Invalid, err}
	}
	return net.JoinHostPort(chosen.String(), port), nil
}

// CheckBack refuses an address outside the back network.
func (n Networks) CheckBack(address string) error { return checkIn(n.Back, address) }

func checkIn(n networks.Network, address string) error {
	host := address
	if h, _, err := net.SplitHostPort(address); err == nil {
		host = cmp.Or(h, "::") // without a host it is every address of this machine
	}
	if !n.IsSet() || address == "" || host == "localhost" || strings.HasPrefix(address, "unix:") {
		return nil
	}
	ip, err := networks.IPOf(host)
	if err == nil {
		err = n.Check(ip)
	}
	if err != nil {
		return &Error{Invalid, err}
	}
	return nil
}

// needBack refuses to run a front end on a host without an address in the back network, where the
// chunk servers are.
func (n Networks) needBack() error {
	if !n.Back.IsSet() {
		return nil
	}
	if _, err := n.Chooser.Back(n.Back); errors.Is(err, networks.ErrNone) {
		return Errorf(Invalid, "%w; a host that serves volumes needs one to reach the metadata and chunk servers", err)
	}
	return nil
}

// FrontEnds returns the addresses for NBD and iSCSI on this host.
func (n Networks) FrontEnds(nbd, iscsi []string) (atNBD, atISCSI []string, err error) {
	if err := n.needBack(); err != nil {
		return nil, nil, err
	}
	if atNBD, err = n.OnFront(nbd, nbdPort); err == nil {
		atISCSI, err = n.OnFront(iscsi, iscsiPort)
	}
	return atNBD, atISCSI, err
}

// OnFront replaces names of front networks in a list of addresses by this host's own addresses
// there. It refuses addresses outside them.
func (n Networks) OnFront(entries []string, port int) (addresses []string, err error) {
	for _, entry := range entries {
		ips, at, err := n.named(entry)
		if err == nil && len(ips) == 0 {
			addresses, err = append(addresses, entry), n.checkFront(entry)
		}
		if err != nil {
			return nil, err
		}
		for _, ip := range ips {
			addresses = append(addresses, net.JoinHostPort(ip, cmp.Or(at, strconv.Itoa(port))))
		}
	}
	return addresses, nil
}

// named returns this host's own address in each front network that an entry, NAME[:PORT], stands
// for: "front" stands for all. It returns none if the entry is no such name.
func (n Networks) named(entry string) (ips []string, port string, err error) {
	name := entry
	if word, at, found := strings.Cut(entry, ":"); found && (word == networks.All || len(n.Named(word)) > 0) {
		name, port = word, at
	}
	if name == networks.All && len(n.Front) == 0 {
		return nil, "", Errorf(Invalid, "the cluster has no front network; define one with \"set-config %s=CIDR\"", config.Front)
	}
	for _, network := range n.Named(name) {
		chosen, err := n.Chooser.Front(network)
		switch {
		case errors.Is(err, networks.ErrSeveral):
			return nil, "", Errorf(Invalid, "%w; specify one of them instead of %s", err, name)
		case errors.Is(err, networks.ErrNone) && name == networks.All && len(n.Front) > 1:
			return nil, "", Errorf(Invalid, "%w; specify the networks that this host should serve: %s", err, strings.Join(n.frontNames(), ", "))
		case err != nil:
			return nil, "", &Error{Invalid, err}
		}
		ips = append(ips, chosen.String())
	}
	return ips, port, nil
}

// checkFront refuses an address outside the front networks.
func (n Networks) checkFront(address string) error {
	all := networks.Network{Name: strings.Join(n.frontNames(), ", ")}
	for _, f := range n.Front {
		all.Prefixes = append(all.Prefixes, f.Prefixes...)
	}
	return checkIn(all, address)
}

func (n Networks) frontNames() (names []string) {
	for _, f := range n.Front {
		names = append(names, f.Name)
	}
	return names
}
