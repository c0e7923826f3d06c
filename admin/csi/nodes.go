package csi

import (
	"context"
	"slices"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/daemons"
)

// DaemonName returns the name under which a node's driver must register with the leader. From it,
// controllers learn which host has a node ID.
func DaemonName(nodeID string, host admin.Host) string { return daemons.NameOnHost(nodeID, host.ID) }

// nodeHosts has the hosts on which CSI daemons are running.
type nodeHosts struct {
	drivers   map[string][]admin.Host // by node ID
	dataPaths map[string]bool         // by host ID
	// complete is false while daemons may still be looking for a new leader.
	complete bool
	// foundDevices has the IDs of the hosts whose drivers have started beside mapped volumes.
	foundDevices map[string]bool
}

func (c *controller) runningNodes(ctx context.Context) (nodeHosts, error) {
	var reply *metapb.ListDaemonsReply
	err := c.Admin.Call(ctx, func(ctx context.Context, conn *admin.Conn) (err error) {
		reply, err = metapb.NewDaemonsClient(conn.Client).ListDaemons(ctx, &metapb.ListDaemonsRequest{})
		return c.Admin.Explain("list the nodes", err)
	})
	if err != nil {
		return nodeHosts{}, err
	}
	nodes := newNodeHosts(reply)
	if c.NodeID != "" { // the leader may not list this driver yet
		var here admin.Host
		here, err = c.Admin.ThisHost()
		nodes.add(c.NodeID, here)
		nodes.foundDevices[here.ID] = c.DataPath != nil && c.DataPath.HasDevices()
	}
	return nodes, err
}

func newNodeHosts(list *metapb.ListDaemonsReply) nodeHosts {
	nodes := nodeHosts{drivers: map[string][]admin.Host{}, dataPaths: map[string]bool{}, complete: list.GetComplete(), foundDevices: map[string]bool{}}
	for _, d := range list.GetDaemons() {
		nodeID, hostID := daemons.SplitName(d.GetName())
		switch running := d.GetSilentUnix() == 0; {
		case hostID == "":
		case d.GetKind() == daemons.CSIDataPath && running:
			nodes.dataPaths[hostID] = true
		case d.GetKind() == daemons.CSIDriver && running:
			nodes.add(nodeID, admin.Host{Name: d.GetHost(), ID: hostID})
			nodes.foundDevices[hostID] = d.GetFoundDevices()
		}
	}
	return nodes
}

func (n nodeHosts) add(nodeID string, host admin.Host) {
	if !n.runsOn(nodeID, host.ID) {
		n.drivers[nodeID] = append(n.drivers[nodeID], host)
	}
}

func (n nodeHosts) runsOn(nodeID, hostID string) bool {
	return slices.ContainsFunc(n.drivers[nodeID], func(h admin.Host) bool { return h.ID == hostID })
}

// find returns the name and ID of a node's host. If no driver has that node ID, the metadata
// servers look for a host with that name.
func (n nodeHosts) find(nodeID string) (name, id string, _ error) {
	switch hosts := n.drivers[nodeID]; len(hosts) {
	case 0:
		return nodeID, "", nil
	case 1:
		return hosts[0].Name, hosts[0].ID, nil
	default:
		return "", "", refusef("the drivers on hosts %s and %s both use the node ID %s; node IDs must be unique", hosts[0].Name, hosts[1].Name, nodeID)
	}
}

// isReplaced reports whether a record belongs to an earlier installation of its node: that host
// runs neither the node's driver nor a data path, and exactly one other host runs the driver.
func (n nodeHosts) isReplaced(a views.Attachment) bool {
	if !n.complete || a.HostID == "" || len(n.drivers[a.Host]) != 1 || n.runsOn(a.Host, a.HostID) || n.dataPaths[a.HostID] {
		return false
	}
	// Devices without a data path of the new host belong to the old one, which may be reconnecting.
	successor := n.drivers[a.Host][0].ID
	return n.dataPaths[successor] || !n.foundDevices[successor]
}

// published is publishedNodes without the nodes that were reinstalled. Kubernetes compares this
// list with its own, and publishes a volume again if a node is missing.
func (n nodeHosts) published(records []views.Attachment) []string {
	return publishedNodes(slices.DeleteFunc(slices.Clone(records), n.isReplaced))
}
