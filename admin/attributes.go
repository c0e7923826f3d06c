package admin

import (
	"cmp"
	"context"
	"slices"

	"pstorage/admin/attr"
	"pstorage/admin/views"
	"pstorage/internal/english"
	"pstorage/meta/chunks/topology"
	"pstorage/meta/metapb"
	"pstorage/meta/packpb"
)

// AttributeOptions are the options of SetAttributes.
type AttributeOptions struct {
	Values    attr.Values
	Recursive bool // also for everything below that has other attributes of its own
	// AcceptWeaker allows an encoding that survives fewer failures than the replicas do.
	AcceptWeaker bool
}

// SetAttributes sets attributes of a volume or directory, and removes those whose value is
// attr.Inherit. It warns if writes have to wait then.
func (c *Client) SetAttributes(ctx context.Context, name string, o AttributeOptions) (views.Volume, error) {
	set, inherit := o.Values.Split()
	attributes, err := c.protoAttributes(ctx, set)
	if err != nil {
		return views.Volume{}, err
	}
	path := NamespacePath(name)
	if attributes.GetWriteCache() != 0 {
		f, err := c.lookup(ctx, path)
		if err := cmp.Or(c.Explain(name, err), checkCacheOfLUN(f.GetDisk(), attributes)); err != nil {
			return views.Volume{}, err
		}
	}
	request := &metapb.SetAttributesRequest{Path: path, Attributes: attributes, Inherit: inherit, Check: encodingCheck(o.AcceptWeaker), Recursive: o.Recursive}
	file, err := callMeta(ctx, c, metapb.MetaClient.SetAttributes, request)
	if err = cmp.Or(asWeaker(err), c.Explain(name, err)); err == nil && o.Recursive {
		err = c.setAttributesBelow(unconditional(ctx), path, o.Values, request.Check) // the first change has met the condition
	}
	if mode := o.Values[attr.WriteCache]; err == nil && mode != "" && mode != "on" {
		err = awaitWriteCaches(ctx, c, path)
	}
	if err == nil {
		c.warnOfWaits(ctx, file)
	}
	if err == nil && o.Values["encoding"]+o.Values["replicas"] != "" {
		c.warnOfAddedReplicas(ctx, file)
	}
	if err == nil && o.Values["encoding"]+o.Values["replicas"]+o.Values["compression"] != "" {
		spaceCheck{c}.warn(ctx, "the change", &metapb.SpaceDemand{Volume: volumeQuery(path), Change: true})
	}
	if file.GetTarget() != "" && attributes.GetMultiAttach() == metapb.MultiAttachOn {
		c.notify(Warning, "multi-attach has no effect while %s is a LUN of target %s", name, file.GetTarget())
	}
	return views.NewVolume(file), err
}

// setAttributesBelow applies valid values to everything below a directory whose own attributes
// differ from them.
func (c *Client) setAttributesBelow(ctx context.Context, directory string, ofDirectories attr.Values, check packpb.Check) error {
	ofVolumes := ofDirectories.Changeable()
	return c.eachFile(ctx, directory, ListOptions{Recursive: true}, func(f *metapb.FileInfo) error {
		values := ofVolumes
		if f.Directory {
			values = ofDirectories
		}
		set, inherit := values.Split()
		attributes, _ := set.Proto()
		own := attr.ValuesOf(f.Own)
		differs := attr.Conflict(f.Own, attributes) || slices.ContainsFunc(inherit, func(name string) bool { return own[name] != "" })
		if f.Path == directory || !differs {
			return nil
		}
		_, err := callMeta(ctx, c, metapb.MetaClient.SetAttributes,
			&metapb.SetAttributesRequest{Path: f.Path, Attributes: attributes, Inherit: inherit, Check: check, Recursive: true})
		return cmp.Or(asWeaker(err), c.Explain(f.Path, err))
	})
}

// SetQuota limits the total size of the volumes below a directory, in bytes. 0 removes the quota.
func (c *Client) SetQuota(ctx context.Context, directory string, limit uint64) (views.Volume, error) {
	path := NamespacePath(directory)
	file, err := callMeta(ctx, c, metapb.MetaClient.SetQuota, &metapb.SetQuotaRequest{Path: path, Limit: limit})
	return views.NewVolume(file), c.Explain(path, err)
}

// warnOfWaits warns if writes to a volume, or to the volumes in a directory, have to wait with the
// current attributes: for more chunk servers, or for further replicas. Otherwise only the log of
// the client that serves the volume would say so. It does not warn about a cluster without chunk
// servers, which is still being set up.
func (c *Client) warnOfWaits(ctx context.Context, file *metapb.FileInfo) {
	if c.config.Notify == nil { // the status takes time in proportion to the number of volumes
		return
	}
	reply, err := callMeta(ctx, c, metapb.MetaClient.Status, &metapb.StatusRequest{})
	if err != nil || len(reply.GetServers()) == 0 {
		return // the operation itself has succeeded
	}
	minimum := file.GetEffective().GetReplicasMin()
	switch places, domain := availablePlaces(reply, file.GetEffective().GetFailureDomain()); {
	case places < int(minimum):
		c.notify(Warning, "writes will block: they require %s, each on a different %s, but chunk servers are "+
			"up on only %d; add chunk servers, or change the replicas or failure-domain attribute", english.Count(minimum, "replica"), domain, places)
	case file.GetUnwritableChunks() > 0:
		c.notify(Warning, "writes to %s will block until %d replicas exist; lower the minimum replica count to resume writes immediately",
			english.Count(file.GetUnwritableChunks(), "chunk"), minimum)
	}
}

// availablePlaces returns in how many failure domains replicas can be placed now, and the level of
// those domains.
func availablePlaces(cluster *metapb.StatusReply, domain string) (int, string) {
	if cluster.GetConfig()["mds.alloc.strict_failure_domain"] == "0" {
		domain = topology.Disk
	}
	var up []topology.Place
	for _, s := range cluster.GetServers() {
		if s.GetState() == metapb.Server_ACTIVE && !s.GetReleasing() {
			up = append(up, topology.Place{Server: s.GetId(), Host: s.GetHost(), Location: s.GetLocation()})
		}
	}
	return topology.Spread(domain, up), domain
}
