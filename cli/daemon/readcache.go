package daemon

import (
	"bufio"
	"context"
	"errors"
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
	"pstorage/cli/cmdutil"
	"pstorage/cli/provision"
	"pstorage/cs/smart"
)

const (
	Megabyte = 1 << 20
	// cacheOpenTimeout is how long a daemon waits for its SSD before it starts without a cache.
	cacheOpenTimeout = 30 * time.Second
	// cacheCloseTimeout is how long it may take to save the cache, of closeTime.
	cacheCloseTimeout = 4 * time.Second
	noCache           = "read cache unavailable; all reads go to the cluster"
)

// CacheOptions are the options of the read cache, from flags or from /etc/fstab.
type CacheOptions struct {
	Path        string // empty: no cache
	Megabytes   string // empty: by the free space
	NoChecksums bool
	size        int64 // bytes, set by check
}

// Add adds the flags of the read cache.
func (o *CacheOptions) Add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVarP(&o.Path, "cache", "C", "", "cache frequently read data in `FILE` on a local SSD")
	flags.StringVarP(&o.Megabytes, "cache-size", "R", "",
		"cache `SIZE` in MiB (default: the current size; for a new cache, the free space minus 10 GiB and 10% of the SSD)")
	flags.BoolVarP(&o.NoChecksums, "no-cache-checksums", "S", false, "do not verify checksums when reading from the cache")
}

// ParseOne takes an option of /etc/fstab, and reports whether it is one of the cache.
func (o *CacheOptions) ParseOne(name, value string) (known bool, err error) {
	switch name {
	case "cache":
		o.Path = value
	case "cachesize":
		o.Megabytes = value
	case "cachechksum":
		if o.NoChecksums = value == "n"; value != "n" && value != "y" {
			return true, cmdutil.Usagef("cachechksum=%s: must be y or n", value)
		}
	default:
		return false, nil
	}
	if value == "" {
		return true, cmdutil.Usagef("mount option %s requires a value", name)
	}
	return true, nil
}

// Check refuses what is wrong whatever the state of the SSD. It makes the path absolute.
func (o *CacheOptions) Check() (err error) {
	if o.Path == "" {
		if o.Megabytes != "" || o.NoChecksums {
			return cmdutil.Usagef("the read cache options require a cache file; use -C FILE, or cache=FILE in /etc/fstab")
		}
		return nil
	}
	if o.Megabytes != "" {
		n, err := strconv.ParseInt(o.Megabytes, 10, 64)
		if err != nil || n < cache.MinSize/Megabyte || n > cache.MaxSize/Megabyte {
			return cmdutil.Usagef("invalid read cache size %q: must be a number of MiB from %d to %d", o.Megabytes, cache.MinSize/Megabyte, cache.MaxSize/Megabyte)
		}
		o.size = n * Megabyte
	}
	o.Path, err = filepath.Abs(o.Path)
	return err
}

// ReadCache is the read cache of a daemon.
type ReadCache struct {
	cache *cache.Cache // nil: there is none
	path  string
	log   *slog.Logger
}

// openCache opens the cache that the options ask for, if any. If that fails, the daemon goes
// without one: a broken SSD must not keep a host from its disks.
func openCache(alive context.Context, env *cmdutil.Env, h Runtime, o CacheOptions) *ReadCache {
	r := &ReadCache{path: o.Path, log: h.Logger.With("cache", o.Path)}
	if o.Path == "" {
		return r
	}
	ctx, cancel := context.WithTimeout(alive, cacheOpenTimeout)
	defer cancel()
	_, err := os.Stat(o.Path)
	if err != nil { // an existing cache is only reported, like other directories
		err = provision.CheckEncrypted(ctx, env, o.Path)
	}
	if err == nil {
		r.cache, err = cache.Open(ctx, o.Path, cache.Options{Size: o.size, NoChecksums: o.NoChecksums, Logger: r.log})
	}
	if err != nil {
		r.log.Error(noCache, "error", err)
	} else {
		allowMemory(r.cache.Memory(), env.Getenv)
		s := r.stats()
		r.log.Info("read cache opened", "size", s.MainSize+s.BootSize, "kept", s.Used)
	}
	h.upkeep.observe(alive, "read-cache", "repair or replace the SSD, and restart the front end", func() error {
		if err != nil || r.stats().Working {
			return err
		}
		return errors.New("its SSD has failed, so all reads go to the cluster")
	})
	h.Registry.MustRegister(cache.Collector(r.stats))
	h.disks.Watch(smart.Cache, 0, filepath.Dir(o.Path)) // also if the file could not be made
	return r
}

func (r *ReadCache) stats() cache.Stats {
	if r.cache == nil {
		return cache.Stats{}
	}
	return r.cache.Stats()
}

// Info returns the text of read_cache_info, which is empty unless there is a cache that works.
func (r *ReadCache) Info() string {
	s, checksum := r.stats(), "disabled"
	if !s.Working {
		return ""
	}
	if s.Checksums {
		checksum = "enabled"
	}
	return fmt.Sprintf("path            : %s\nmain  size (Mb) : %d\nboot  size (Mb) : %d\nblock size (Kb) : %d\nchecksum        : %s\n",
		r.path, (s.MainSize+Megabyte-1)/Megabyte, s.BootSize/Megabyte, cache.SlotSize>>10, checksum)
}

// close saves the cache. The volumes are closed already. If it fails, the daemon has not.
func (r *ReadCache) close() error {
	if r.cache == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), cacheCloseTimeout)
	defer cancel()
	if err := r.cache.Close(ctx); err != nil {
		r.log.Warn("cannot save the read cache; it will start empty", "error", err)
	}
	return nil
}

// RepeatNoCache is called before a process is started in the background with this log. The function
// that it returns shows the user if that process has said that it goes without its cache.
func RepeatNoCache(env *cmdutil.Env, log string) (started func()) {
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
		for lines := bufio.NewScanner(io.NewSectionReader(f, begun, Megabyte)); lines.Scan(); {
			if strings.Contains(lines.Text(), noCache) {
				fmt.Fprintln(env.Err, lines.Text())
			}
		}
	}
}
