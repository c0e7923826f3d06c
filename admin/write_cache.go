package admin

import (
	"context"
	"time"

	"pstorage/internal/retry"
	"pstorage/meta/metapb"
)

const (
	cacheFlushTimeout = time.Minute
	cachePollInterval = 200 * time.Millisecond
)

// awaitWriteCaches waits until the attribute write-cache is applied to the volumes at or below a
// path, and their earlier writes are flushed.
func awaitWriteCaches(ctx context.Context, c *Client, path string) error {
	deadline := time.Now().Add(cacheFlushTimeout)
	return c.eachFile(ctx, path, ListOptions{Recursive: true, Brief: true}, func(f *metapb.FileInfo) error {
		current, err := awaitWriteCache(ctx, f, deadline, func() (*metapb.FileInfo, error) {
			current, err := callMeta(ctx, c, metapb.MetaClient.Lookup, &metapb.LookupRequest{Id: f.Id})
			return current, c.Explain(f.Path, err)
		})
		if CodeOf(err) == NotFound {
			return nil
		}
		if current.GetCacheState() == metapb.FileInfo_CACHE_IGNORED {
			c.notify(Warning, "%s keeps its write cache until the front end on %s is upgraded", current.Path[1:], current.HolderHost)
		}
		return err
	})
}

// awaitWriteCache looks a volume up until its attribute is no longer pending.
func awaitWriteCache(ctx context.Context, f *metapb.FileInfo, deadline time.Time, lookup func() (*metapb.FileInfo, error)) (_ *metapb.FileInfo, err error) {
	for first := true; err == nil && f.CacheState == metapb.FileInfo_CACHE_PENDING; first = false {
		switch {
		case first: // the listing may be long ago
		case time.Now().Before(deadline):
			err = retry.Sleep(ctx, cachePollInterval)
		case f.Holder == "":
			return nil, Errorf(Refused, "write-cache is set, but %s was not closed cleanly, so its earlier writes may not be durable; "+
				"open it once from a client, and repeat the command", f.Path[1:])
		default:
			return nil, Errorf(Refused, "write-cache is set, but the front end on %s has not flushed %s yet; check stat, and repeat the command",
				f.HolderHost, f.Path[1:])
		}
		if err == nil {
			f, err = lookup()
		}
	}
	return f, err
}

// checkCacheOfLUN refuses write-cache for a LUN that shows a ploop disk, whose images have the
// data.
func checkCacheOfLUN(disk string, a *metapb.Attributes) error {
	if disk == "" || a.GetWriteCache() == 0 {
		return nil
	}
	return Errorf(Invalid, "write-cache has no effect on a LUN that shows a ploop disk; set it on the directory of %s", disk)
}
