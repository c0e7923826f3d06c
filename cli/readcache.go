package cli

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"pstorage/blockstore/cache"
	"pstorage/cli/daemon"
	"pstorage/cs/smart"
)

const (
	megabyte = 1 << 20
	// cacheOpenTime is how long a daemon waits for its SSD before it starts without a cache.
	cacheOpenTime = 30 * time.Second
	// cacheCloseTime is how long it may take to save the cache, of closeTime.
	cacheCloseTime = 4 * time.Second
	noCache        = "the read cache cannot be used; all reads go to the cluster"
)

// cacheOptions are the options of the read cache, from flags or from /etc/fstab.
type cacheOptions struct {
	path        string // empty: no cache
	megabytes   string // empty: by the free space
	noChecksums bool
	size        int64 // bytes, set by check
}

func (o *cacheOptions) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVarP(&o.path, "cache", "C", "", "`FILE` on an SSD of this host, for a cache of what is read again and again")
	flags.StringVarP(&o.megabytes, "cache-size", "R", "", "size of the cache in `MB` (default: as it is; for a new one the SSD's free space, less 10 GB and a tenth of the SSD)")
	flags.BoolVarP(&o.noChecksums, "no-cache-checksums", "S", false, "do not verify what is read from the cache")
}

// parseOne takes an option of /etc/fstab, and reports whether it is one of the cache.
func (o *cacheOptions) parseOne(name, value string) (known bool, err error) {
	switch name {
	case "cache":
		o.path = value
	case "cachesize":
		o.megabytes = value
	case "cachechksum":
		if o.noChecksums = value == "n"; value != "n" && value != "y" {
			return true, usagef("cachechksum=%s: must be y or n", value)
		}
	default:
		return false, nil
	}
	if value == "" {
		return true, usagef("mount option %s needs a value", name)
	}
	return true, nil
}

// check refuses what is wrong whatever the state of the SSD. It makes the path absolute.
func (o *cacheOptions) check() (err error) {
	if o.path == "" {
		if o.megabytes != "" || o.noChecksums {
			return usagef("the read cache needs a file: -C FILE, or cache=FILE in /etc/fstab")
		}
		return nil
	}
	if o.megabytes != "" {
		n, err := strconv.ParseInt(o.megabytes, 10, 64)
		if err != nil || n < cache.MinSize/megabyte || n > cache.MaxSize/megabyte {
			return usagef("size of the read cache %q: must be a number of MB from %d to %d", o.megabytes, cache.MinSize/megabyte, cache.MaxSize/megabyte)
		}
		o.size = n * megabyte
	}
	o.path, err = filepath.Abs(o.path)
	return err
}

// readCache is the read cache of a daemon.
type readCache struct {
	cache *cache.Cache // nil: there is none
	path  string
	log   *slog.Logger
}

// openCache opens the cache that the options ask for, if any. If that fails, the daemon goes
// without one: a broken SSD must not keep a host from its disks.
func (a *app) openCache(ctx context.Context, h serviceEnv, o cacheOptions) *readCache {
	r := &readCache{path: o.path, log: h.logger.With("cache", o.path)}
	if o.path == "" {
		return r
	}
	ctx, cancel := context.WithTimeout(ctx, cacheOpenTime)
	defer cancel()
	var err error
	if r.cache, err = cache.Open(ctx, o.path, cache.Options{Size: o.size, NoChecksums: o.noChecksums, Logger: r.log}); err != nil {
		r.log.Error(noCache, "error", err)
	} else {
		daemon.AllowMemory(r.cache.Memory(), a.env)
		s := r.stats()
		r.log.Info("read cache open", "size", s.MainSize+s.BootSize, "kept", s.Used)
	}
	h.registry.MustRegister(cache.Collector(r.stats))
	h.disks.Watch(smart.Cache, 0, filepath.Dir(o.path)) // also if the file could not be made
	return r
}

func (r *readCache) stats() cache.Stats {
	if r.cache == nil {
		return cache.Stats{}
	}
	return r.cache.Stats()
}

// info returns the text of read_cache_info, which is empty unless there is a cache that works.
func (r *readCache) info() string {
	s, checksum := r.stats(), "disabled"
	if !s.Working {
		return ""
	}
	if s.Checksums {
		checksum = "enabled"
	}
	return fmt.Sprintf("path            : %s\nmain  size (Mb) : %d\nboot  size (Mb) : %d\nblock size (Kb) : %d\nchecksum        : %s\n",
		r.path, (s.MainSize+megabyte-1)/megabyte, s.BootSize/megabyte, cache.SlotSize>>10, checksum)
}

// close saves the cache. The volumes are closed already. If it fails, the daemon has not.
func (r *readCache) close() error {
	if r.cache == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), cacheCloseTime)
	defer cancel()
	if err := r.cache.Close(ctx); err != nil {
		r.log.Warn("the read cache was not saved, and will start empty", "error", err)
	}
	return nil
}

// repeatNoCache is called before a process is started in the background with this log. The function
// that it returns shows the user if that process has said that it goes without its cache.
func (a *app) repeatNoCache(log string) (started func()) {
	begun := int64(0)
	if info, err := os.Stat(log); err == nil {
		begun = info.Size()
	}
	return func() {
		f, err := os.Open(log)
		if err != nil {
			return
		}
		defer f.Close()
		for lines := bufio.NewScanner(io.NewSectionReader(f, begun, megabyte)); lines.Scan(); {
			if strings.Contains(lines.Text(), noCache) {
				fmt.Fprintln(a.err, lines.Text())
			}
		}
	}
}
