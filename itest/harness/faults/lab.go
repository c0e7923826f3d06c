package faults

import (
	"context"
	"strconv"

	"pstorage/itest/harness/cluster"
)

// Lab is a cluster whose daemons run on separate hosts.
type Lab struct{ *cluster.Cluster }

// Second is the host of a second targetd.
const Second = "targetd2"

// NewLab starts a cluster in a directory, with the numbers of servers that o gives.
func NewLab(ctx context.Context, binary, dir string, o cluster.Options) (*Lab, error) {
	names := []string{cluster.Admin, "targetd", Second}
	for i := range max(o.MDS, 1) {
		names = append(names, "mds"+strconv.Itoa(i+1))
	}
	for i := range o.Servers {
		names = append(names, "cs"+strconv.Itoa(i+1))
	}
	o.Hosts = cluster.SeparateHosts(names...)
	c, err := cluster.New(ctx, binary, dir, o)
	if err != nil {
		return nil, err
	}
	return &Lab{c}, nil
}

// Heal ends all faults of the network.
func (l *Lab) Heal() error { return l.Net.Heal() }
