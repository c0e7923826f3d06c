package csi

import (
	"cmp"
	"context"
	"slices"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/meta/fsm"
)

const (
	// keptRecords is how many attachment records a volume keeps before the oldest fences are
	// forgotten. Orchestrators that replace their nodes would otherwise reach the maximum.
	keptRecords = fsm.MaxAttachments / 16
	// closeTimeout is how long a node may take to close a volume before it is fenced by force.
	closeTimeout = time.Second
)

// ControllerPublishVolume attaches the node's host to a volume. If the node was reinstalled, it
// first fences the earlier installation.
func (c *controller) ControllerPublishVolume(ctx context.Context, r *spec.ControllerPublishVolumeRequest) (*spec.ControllerPublishVolumeResponse, error) {
	if err := cmp.Or(required("node ID", r.GetNodeId()), checkCapability(r.GetVolumeCapability())); err != nil {
		return nil, err
	}
	v, err := c.volume(ctx, r.GetVolumeId())
	if err != nil {
		return nil, err
	}
	records, err := c.Admin.Attachments(ctx, v.Name, "")
	if err != nil {
		return nil, err
	}
	nodes, err := c.runningNodes(ctx)
	if err != nil {
		return nil, err
	}
	if err := c.fencePredecessors(admin.IfSame(ctx, v), nodes, r.GetNodeId(), records); err != nil {
		return nil, err
	}
	records = slices.DeleteFunc(records, func(a views.Attachment) bool { return a.State != "detached" && nodes.isReplaced(a) })
	o := admin.AttachOptions{ReadOnly: r.GetReadonly() || isReaderOnly(r.GetVolumeCapability()), Exclusive: !isMultiNode(r.GetVolumeCapability())}
	if i := slices.IndexFunc(records, func(a views.Attachment) bool { return a.State == "attached" && c.isNode(a, r.GetNodeId()) }); i < 0 {
		o.Host, o.HostID, err = nodes.find(r.GetNodeId())
	} else if a := records[i]; a.ReadOnly != o.ReadOnly {
		err = admin.Errorf(admin.Exists, "%s is already published to node %s as %s", v.Name, r.GetNodeId(), a.Mode())
	} else {
		o.Host, o.HostID = a.Host, a.HostID
	}
	if err != nil {
		return nil, err
	}
	c.forgetOldFences(ctx, records)
	o.Alias = r.GetNodeId()
	a, err := c.Admin.Attach(admin.IfSame(ctx, v), v.Name, o)
	if o.HostID == "" && admin.CodeOf(err) == admin.Invalid {
		err = admin.Errorf(admin.NotFound, "node %s is unknown; check that its CSI driver is running and has joined the cluster (%v)", r.GetNodeId(), err)
	} else if err == nil && !c.isNode(a, r.GetNodeId()) {
		err = refusef("%s is already attached to the host of node %s under the name %s", v.Name, r.GetNodeId(), a.Host)
	} else if err == nil {
		err = c.passOnFormatting(ctx, v, r.GetNodeId(), a)
	}
	return &spec.ControllerPublishVolumeResponse{}, err
}

// fencePredecessors fences the earlier installations of a node. They may still be running.
func (c *controller) fencePredecessors(ctx context.Context, nodes nodeHosts, nodeID string, records []views.Attachment) error {
	for _, a := range records {
		if a.Host != nodeID || a.State == "detached" || !nodes.isReplaced(a) {
			continue
		}
		c.Logger.Warn("fencing an earlier installation of a node", "volume", a.Volume, "node", nodeID, "host_id", a.HostID)
		if err := c.fence(ctx, a); err != nil {
			return err
		}
	}
	return nil
}

// isNode reports whether a record was created for a node. The record of a host without an ID
// cannot have an alias.
func (c *Config) isNode(a views.Attachment, nodeID string) bool {
	return a.Host == nodeID || a.HostID == nodeID || a.HostID == "" && a.Local && nodeID == c.NodeID
}

// forgetOldFences deletes the oldest records of detached hosts. Their devices stay dead, because a
// device works only while its own attachment exists.
func (c *controller) forgetOldFences(ctx context.Context, records []views.Attachment) {
	fenced := slices.DeleteFunc(slices.Clone(records), func(a views.Attachment) bool { return a.State != "detached" })
	slices.SortFunc(fenced, func(a, b views.Attachment) int { return a.ChangedAt.Compare(b.ChangedAt) })
	for _, a := range fenced[:max(0, len(fenced)-keptRecords)] {
		if _, err := c.Admin.Detach(ctx, a.Volume, admin.DetachOptions{Host: cmp.Or(a.HostID, a.Host), Forget: true}); err != nil {
			c.Logger.Warn("cannot delete the record of a detached host", "volume", a.Volume, "host", a.Host, "error", err)
		}
	}
}

// ControllerUnpublishVolume fences a node, or all nodes, off a volume. After it has succeeded, no
// write from that node can take effect. The node need not be reachable.
func (c *controller) ControllerUnpublishVolume(ctx context.Context, r *spec.ControllerUnpublishVolumeRequest) (
	*spec.ControllerUnpublishVolumeResponse, error) {
	v, err := c.volume(ctx, r.GetVolumeId())
	if isNotFound(err) {
		return &spec.ControllerUnpublishVolumeResponse{}, nil
	} else if err != nil {
		return nil, err
	}
	records, err := c.Admin.Attachments(ctx, v.Name, "")
	for _, a := range records {
		if err == nil && a.State != "detached" && (r.GetNodeId() == "" || c.isNode(a, r.GetNodeId())) {
			err = c.fence(admin.IfSame(ctx, v), a)
		}
	}
	return &spec.ControllerUnpublishVolumeResponse{}, retryIfRenamed(err)
}

// fence detaches a host. A front end keeps a volume open for some seconds after its last use. It is
// first asked to close the volume, which is faster than waiting for its lease to expire.
func (c *controller) fence(ctx context.Context, a views.Attachment) error {
	o := admin.DetachOptions{Host: cmp.Or(a.HostID, a.Host)}
	closing, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()
	_, err := c.Admin.Detach(closing, a.Volume, o)
	if err != nil {
		o.Force = true
		_, err = c.Admin.Detach(ctx, a.Volume, o)
	}
	return err
}

// publishedNodes returns the nodes that are not fenced off a volume.
func publishedNodes(records []views.Attachment) (nodes []string) {
	for _, a := range records {
		if a.State != "detached" {
			nodes = append(nodes, a.Host)
		}
	}
	return nodes
}
