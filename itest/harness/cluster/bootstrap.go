package cluster

import "strings"

// Bootstrap returns the value of -b with which another host finds the cluster.
func (c *Cluster) Bootstrap() string { return strings.Join(c.mdsAddresses, ",") }
