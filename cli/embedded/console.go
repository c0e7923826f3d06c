package embedded

import "pstorage/meta"

// MetadataServer returns the one of this process, for its web console.
func (c *Cluster) MetadataServer() *meta.Server { return c.mds }

// FrontEnds returns where NBD and iSCSI are served.
func (c *Cluster) FrontEnds() (nbd, iscsi []string) { return c.targets.NBD(), c.targets.ISCSI() }
