package daemon

import (
	"context"
	"fmt"
	"path/filepath"

	"pstorage/blockstore"
	"pstorage/cli/cmdutil"
	"pstorage/meta/client"
)

// ClusterStore is a daemon's access to the volumes of a cluster.
type ClusterStore struct {
	Meta     *client.Client
	Identity blockstore.Identity
	Cached   *ReadCache
	Store    *blockstore.Client
}

// ConnectStore makes a client of the cluster whose identity is kept in a directory. It adds to c
// what has to be closed, also if it fails.
func ConnectStore(ctx context.Context, env *cmdutil.Env, h Runtime, c *cmdutil.Closers, state string, mds []string, o CacheOptions) (*ClusterStore, error) {
	meta, err := client.New(mds, client.WithCluster(env.Cluster), client.WithLearned(env.SaveAddresses(env.Cluster, h.Logger)),
		client.WithResolver(env.Admin().Follow()))
	if err != nil {
		return nil, err
	}
	c.Add(meta.Close)
	if err := checkCluster(ctx, meta); err != nil {
		return nil, err
	}
	s, err := openStore(ctx, env, h, c, meta, state, o)
	if err == nil {
		h.attend(meta)
	}
	return s, err
}

// openStore starts a client of the data path, with the identity in the directory state.
func openStore(ctx context.Context, env *cmdutil.Env, h Runtime, c *cmdutil.Closers, meta *client.Client, state string, o CacheOptions) (*ClusterStore, error) {
	identity, err := blockstore.LoadPlacedIdentity(filepath.Join(state, "client"))
	if err != nil {
		return nil, fmt.Errorf("cannot load the client identity in %s: %w", state, err)
	}
	c.Add(identity.Release)
	here, err := env.Admin().ThisHost()
	if err != nil {
		return nil, err
	}
	h.self.Ended = predecessors(state, identity, here.Name)
	cached := openCache(ctx, env, h, o)
	c.Add(cached.close)
	store, err := blockstore.New(blockstore.Config{Meta: meta, Identity: identity, Host: here.Name, HostID: here.ID,
		Logger: h.Logger, Registry: h.Registry, Cache: cached.cache})
	if err != nil {
		return nil, err
	}
	c.Add(store.Close)
	return &ClusterStore{meta, identity, cached, store}, nil
}
