package upgrade

import (
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/metapb"
)

// answerTime is how long a metadata server may take to answer that it runs.
const answerTime = 2 * time.Second

// Cluster is the way to a running cluster.
type Cluster struct {
	Meta    metapb.MetaClient
	Daemons metapb.DaemonsClient // nil: front ends are not listed
	// Answers reports whether a metadata server runs at an address for clients. The leader takes
	// seconds to notice that one has stopped.
	Answers func(ctx context.Context, address string) bool
	// CallTime limits each reading of the state, and each change of the lock.
	CallTime time.Duration
}

// Read returns the state of the cluster, without its volumes. Errors are those of gRPC.
func (c Cluster) Read(ctx context.Context) (s State, err error) {
	ctx, cancel := context.WithTimeout(ctx, c.CallTime)
	defer cancel()
	if s.Restarting, err = c.lockHolders(ctx); err != nil {
		return s, err
	}
	if s.Status, err = c.Meta.Status(ctx, &metapb.StatusRequest{}); err != nil {
		return s, err
	}
	if c.Daemons != nil {
		reply, err := c.Daemons.ListDaemons(ctx, &metapb.ListDaemonsRequest{})
		if err != nil {
			return s, err
		}
		s.Daemons = reply.GetDaemons()
	}
	s.Silent = c.silent(ctx, s.Status.Mds)
	return s, nil
}

func (c Cluster) silent(ctx context.Context, servers []*metapb.Mds) []uint64 {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	silent := make([]uint64, len(servers))
	var asking sync.WaitGroup
	for i, m := range servers {
		asking.Go(func() {
			if !c.Answers(ctx, m.ClientAddress) {
				silent[i] = m.Id
			}
		})
	}
	asking.Wait()
	return slices.DeleteFunc(silent, func(id uint64) bool { return id == 0 })
}

// Volumes returns all volumes, and perhaps directories and small files. Errors are those of gRPC.
func (c Cluster) Volumes(ctx context.Context) ([]*metapb.FileInfo, error) { return c.below(ctx, "/") }

// below lists a directory and all that is below it. If that is too much for one reply, it asks for
// each of its directories separately.
func (c Cluster) below(ctx context.Context, folder string) ([]*metapb.FileInfo, error) {
	all, err := c.list(ctx, folder, true)
	if status.Code(err) != codes.InvalidArgument {
		return all, err
	}
	entries, err := c.list(ctx, folder, false)
	for _, f := range entries {
		if all = append(all, f); f.Directory {
			more, err := c.below(ctx, f.Path)
			if err != nil {
				return nil, err
			}
			all = append(all, more...)
		}
	}
	return all, err
}

// list lists a directory. One that does not exist is empty.
func (c Cluster) list(ctx context.Context, folder string, recursive bool) ([]*metapb.FileInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, c.CallTime)
	defer cancel()
	reply, err := c.Meta.List(ctx, &metapb.ListRequest{Path: folder, Recursive: recursive, Volumes: recursive})
	if status.Code(err) == codes.NotFound {
		return nil, nil
	}
	return reply.GetFiles(), err
}
