package admin

import (
	"context"

	"pstorage/admin/views"
	"pstorage/meta/metapb"
)

// DiskKey identifies a generation of the disk key without revealing it.
type DiskKey struct {
	Generation uint32
	ID         string
	Host       string // that has recorded it, or has it
}

// DiskKeys returns the generations that the cluster knows, the newest first. A generation has
// several keys if hosts disagree about it, and none was recorded.
func (c *Client) DiskKeys(ctx context.Context) ([]DiskKey, error) {
	reply, err := callHosts(ctx, c, "disk keys", metapb.HostsClient.ListDiskKeys, &metapb.ListDiskKeysRequest{})
	return views.Map(reply.GetKeys(), func(k *metapb.DiskKey) DiskKey { return DiskKey{k.Generation, k.Id, k.Host} }), err
}

// RecordDiskKey makes a key the cluster's for its generation, and can be repeated. It fails with
// Exists if another key was recorded first.
func (c *Client) RecordDiskKey(ctx context.Context, k DiskKey) error {
	_, err := callHosts(ctx, c, "disk keys", metapb.HostsClient.RecordDiskKey, &metapb.DiskKey{Generation: k.Generation, Id: k.ID, Host: k.Host})
	return err
}
