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

// awaitWriteCaches waits until the holders of the open volumes at or below a path have applied the
// attribute write-cache, and flushed their earlier writes.
func awaitWriteCaches(ctx context.Context, c *Client, path string) error {
	deadline := time.Now().Add(cacheFlushTimeout)
	return c.eachFile(ctx, path, ListOptions{Recursive: true, Brief: true}, func(f *metapb.FileInfo) error {
		// A later holder has received the new value with its lease.
		for epoch := f.Epoch; f.CacheState == metapb.FileInfo_CACHE_PENDING && f.Epoch == epoch; {
			current, err := callMeta(ctx, c, metapb.MetaClient.Lookup, &metapb.LookupRequest{Id: f.Id})
			if err = c.Explain(f.Path, err); CodeOf(err) == NotFound {
				return nil
			} else if err != nil {
				return err
			}
			if f = current; f.CacheState != metapb.FileInfo_CACHE_PENDING {
				break
			}
			if time.Now().After(deadline) {
				return Errorf(Refused, "write-cache is set, but the front end on %s has not flushed %s yet; check stat, and repeat the command",
					f.HolderHost, f.Path[1:])
			}
			if err := retry.Sleep(ctx, cachePollInterval); err != nil {
				return err
			}
		}
		if f.CacheState == metapb.FileInfo_CACHE_IGNORED {
			c.notify(Warning, "%s keeps its write cache until the front end on %s is upgraded", f.Path[1:], f.HolderHost)
		}
		return nil
	})
}

// checkCacheOfLUN refuses write-cache for a LUN that shows a ploop disk, whose images have the
// data.
func checkCacheOfLUN(disk string, a *metapb.Attributes) error {
	if disk == "" || a.GetWriteCache() == 0 {
		return nil
	}
	return Errorf(Invalid, "write-cache has no effect on a LUN that shows a ploop disk; set it on the directory of %s", disk)
}
