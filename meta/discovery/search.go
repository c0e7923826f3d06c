package discovery

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"pstorage/meta/discovery/nameserver"
	"pstorage/meta/discovery/zeroconf"
)

const (
	// askTime bounds each way to find something; zeroconfTime is how long servers on the network may
	// take to answer.
	askTime, zeroconfTime = 2 * time.Second, time.Second
	// followInterval is the shortest time between two searches for servers that have moved.
	followInterval = 10 * time.Second
)

var (
	errNobody = errors.New("no response")
	errNone   = errors.New("none found")
)

// Attempt is the result of one way to find clusters, or the metadata servers of one.
type Attempt struct {
	Way   string   // its name for people: "DNS TXT records"
	Found []string // names of clusters, or client addresses
	Err   error    // why nothing was found
}

// way is one way to find something.
type way struct {
	name string
	ask  func(context.Context) ([]string, error)
}

func (w way) try(ctx context.Context) Attempt {
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	found, err := w.ask(ctx)
	if len(found) == 0 && err == nil {
		err = errNone
	}
	return Attempt{w.name, found, err}
}

// search tries the ways to find the cluster's metadata servers on the network, one after the other.
// Its error adds the result of each to why.
func search(ctx context.Context, paths Layout, why error) ([]string, error) {
	for _, w := range networkWays(paths) {
		a := w.try(ctx)
		if a.Err == nil {
			return a.Found, nil
		}
		why = fmt.Errorf("%w; %s: %w", why, a.Way, a.Err)
	}
	return nil, why
}

// Servers looks for the cluster's metadata servers in all ways at once. It calls tell with the
// result of each, in order, and returns the client addresses of all servers that it found.
func Servers(ctx context.Context, paths Layout, tell func(Attempt)) []string {
	ways := []way{
		{"bootstrap list", func(context.Context) ([]string, error) { return listed(paths) }},
		{"learned addresses", func(context.Context) ([]string, error) { return learned(paths), nil }},
	}
	return tryAll(ctx, append(ways, networkWays(paths)...), tell)
}

// networkWays returns the ways to find a cluster's metadata servers on the network, the better one
// first.
func networkWays(paths Layout) []way {
	ways := []way{{"DNS SRV records", throughDNS(paths, func(c *nameserver.Client, ctx context.Context) ([]string, error) {
		found, err := c.Servers(ctx, paths.Cluster)
		return forClients(found), err
	})}}
	if paths.isMachine() {
		ways = append(ways, way{"Zeroconf", func(ctx context.Context) ([]string, error) {
			found, err := browse(ctx, func(s []zeroconf.Server) bool { return len(of(s, paths.Cluster)) > 0 })
			return forClients(of(found, paths.Cluster)), err
		}})
	}
	return ways
}

// Clusters looks for the names of clusters in the same manner.
func Clusters(ctx context.Context, paths Layout, tell func(Attempt)) []string {
	var ways []way
	if here := clustersHere(paths); len(here) > 0 {
		ways = append(ways, way{"bootstrap lists", func(context.Context) ([]string, error) { return here, nil }})
	}
	ways = append(ways,
		way{"DNS TXT records", throughDNS(paths, (*nameserver.Client).Clusters)},
		way{"DNS zone transfer", throughDNS(paths, (*nameserver.Client).Transfer)})
	if paths.isMachine() {
		ways = append(ways, way{"Zeroconf", func(ctx context.Context) (names []string, err error) {
			found, err := browse(ctx, func([]zeroconf.Server) bool { return false })
			for _, s := range found {
				names = append(names, s.Cluster)
			}
			return names, err
		}})
	}
	for i, w := range ways {
		ways[i].ask = func(ctx context.Context) ([]string, error) {
			names, err := w.ask(ctx)
			return slices.DeleteFunc(names, func(name string) bool { return CheckName(name) != nil }), err
		}
	}
	found := tryAll(ctx, ways, tell)
	slices.Sort(found)
	return found
}

// clustersHere returns the clusters that this machine has a bs.list of.
func clustersHere(paths Layout) (names []string) {
	lists, _ := filepath.Glob(Paths(paths.Root, "*").BootstrapList()) // the pattern is valid
	for _, list := range lists {
		if info, err := os.Stat(list); err == nil && info.Size() > 0 {
			names = append(names, filepath.Base(filepath.Dir(list)))
		}
	}
	return names
}

// tryAll tries all ways at once, and returns each result once.
func tryAll(ctx context.Context, ways []way, tell func(Attempt)) (found []string) {
	attempts := make([]chan Attempt, len(ways))
	for i, w := range ways {
		attempts[i] = make(chan Attempt, 1)
		go func() { attempts[i] <- w.try(ctx) }()
	}
	for _, attempt := range attempts {
		a := <-attempt
		tell(a)
		found = with(found, a.Found)
	}
	return found
}

// with adds the elements of more that all does not have.
func with(all, more []string) []string {
	for _, one := range more {
		if !slices.Contains(all, one) {
			all = append(all, one)
		}
	}
	return all
}

func throughDNS(paths Layout, ask func(*nameserver.Client, context.Context) ([]string, error)) func(context.Context) ([]string, error) {
	return func(ctx context.Context) ([]string, error) {
		c, err := nameserver.Read(paths.resolvConf())
		if err != nil {
			return nil, err
		}
		found, err := ask(c, ctx)
		if err != nil && !errors.Is(err, nameserver.ErrAbsent) {
			err = fmt.Errorf("%w: %w", ErrNotNow, err)
		}
		return found, err
	}
}

// browse waits until the servers on this machine's networks have had the time to answer.
func browse(ctx context.Context, enough func([]zeroconf.Server) bool) ([]zeroconf.Server, error) {
	ctx, cancel := context.WithTimeout(ctx, zeroconfTime)
	defer cancel()
	found, err := zeroconf.Browse(ctx, enough)
	if err == nil && len(found) == 0 {
		err = errNobody
	}
	return found, err
}

// of returns the addresses of the cluster's servers.
func of(servers []zeroconf.Server, cluster string) (out []netip.AddrPort) {
	for _, s := range servers {
		if s.Cluster == cluster {
			out = append(out, s.Address)
		}
	}
	return out
}

// forClients returns the client addresses of metadata servers.
func forClients(servers []netip.AddrPort) (out []string) {
	for _, s := range servers {
		if a, err := ClientAddress(s.String()); err == nil {
			out = with(out, []string{a})
		}
	}
	return out[:min(len(out), maxServers)]
}

// Follow returns a function that finds the present addresses of the cluster's metadata servers.
// Clients call it when none of the servers that they know answers, since all may have moved. Unless
// the servers were given explicitly, it reads this machine's files each time, and searches the
// network at intervals.
func Follow(explicit []string, paths Layout) func() ([]string, error) {
	var mu sync.Mutex
	var asked time.Time
	due := func() bool {
		mu.Lock()
		defer mu.Unlock()
		if !asked.IsZero() && time.Since(asked) < followInterval {
			return false
		}
		asked = time.Now()
		return true
	}
	return func() ([]string, error) {
		known, err := Known(explicit, paths)
		if len(explicit) > 0 || err != nil && !errors.Is(err, ErrUnknown) || !due() {
			return known, err
		}
		found, failed := search(context.Background(), paths, ErrUnknown)
		if known = with(known, found); len(known) == 0 {
			return nil, failed
		}
		return known, nil
	}
}
