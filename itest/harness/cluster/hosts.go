package cluster

import (
	"errors"
	"slices"

	"pstorage/itest/harness/hosts"
)

// Admin stands for the commands of Run among the names of daemons.
const Admin = "admin"

// Host describes a host of a cluster.
type Host struct {
	Name string   // its host name; empty: that of this machine
	Runs []string // daemons (mds1, cs1, targetd, ...), or Admin
	// On is an existing network namespace, for clusters that share a switch. It must be set for all
	// hosts or for none.
	On *hosts.Host
}

// StorageHosts returns a host for each name, with one metadata server and one chunk server.
func StorageHosts(names ...string) (all []Host) {
	for i, name := range names {
		all = append(all, Host{Name: name, Runs: []string{mdsName(i), csName(i)}})
	}
	return all
}

// SeparateHosts returns a host for each daemon.
func SeparateHosts(daemons ...string) (all []Host) {
	for _, name := range daemons {
		all = append(all, Host{Runs: []string{name}})
	}
	return all
}

// connect creates the hosts, unless they exist.
func (c *Cluster) connect() (err error) {
	if len(c.options.Hosts) == 0 || c.options.Hosts[0].On != nil {
		return nil
	}
	if c.Net, err = c.options.Layout.New(len(c.options.Hosts)); err != nil {
		return err
	}
	c.options.Hosts = slices.Clone(c.options.Hosts)
	for i := range c.options.Hosts {
		c.options.Hosts[i].On = c.Net.Host(i)
	}
	return nil
}

func (c *Cluster) host(name string) Host {
	i := slices.IndexFunc(c.options.Hosts, func(h Host) bool { return h.Name == name || slices.Contains(h.Runs, name) })
	return c.options.Hosts[max(i, 0)]
}

// Host returns the network namespace of a host or a daemon.
func (c *Cluster) Host(name string) *hosts.Host { return c.host(name).On }

// Close stops the cluster, and removes the hosts that it has created.
func (c *Cluster) Close() error {
	if c.Net == nil {
		return c.Stop()
	}
	defer c.Net.Close()
	return errors.Join(c.Net.Heal(), c.Stop())
}
