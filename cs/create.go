package cs

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"pstorage/cs/disk"
	"pstorage/cs/store"
	"pstorage/cs/wire/access"
	"pstorage/internal/lockfile"
	"pstorage/meta/client"
	"pstorage/meta/discovery"
	"pstorage/meta/metapb"
)

// CreateOptions of a new chunk server.
type CreateOptions struct {
	Dir     string
	Cluster string   // expected name of the cluster; empty: any
	MDS     []string // their client addresses; not used if Meta is given
	Address string   // HOST:PORT at which it will be reached; may be empty: each start reports it
	Host    string   // identity of the machine, for failure domains; empty: its host name
	// Location is room.row.rack; empty: unknown. Tier is 0 to 3.
	Location string
	Tier     uint32
	Meta     metapb.MetaClient
	Disk     disk.FS // holds the store, for simulations; nil: the operating system's, in Dir

	Journal     string // folder of a write journal; empty: none
	JournalSize int64  // in bytes

	// Furnish writes the caller's own files into Dir, if it is not nil. It is called before the
	// server is registered, so that no crash leaves a server without them.
	Furnish func() error

	CallTime time.Duration // bounds each call to the metadata servers, but not the work on the disk; 0: no bound of its own
}

// Create makes the folder of a new chunk server and registers it with the metadata servers. After a
// failure, Create may be called for the same folder again.
func Create(ctx context.Context, o CreateOptions) (id uint32, err error) {
	if o.Host == "" {
		if o.Host, err = os.Hostname(); err != nil {
			return 0, err
		}
	}
	if err := os.MkdirAll(o.Dir, 0o700); err != nil {
		return 0, err
	}
	if o.Journal != "" {
		if err := CheckJournalSize(o.JournalSize); err != nil {
			return 0, err
		}
	}
	lock, err := lockfile.Take(filepath.Join(o.Dir, lockName))
	if err != nil {
		return 0, err
	}
	defer lock.Release()
	if _, err := LoadIdentity(o.Dir); err == nil {
		return 0, fmt.Errorf("%s: %w", o.Dir, ErrExists)
	} else if !errors.Is(err, ErrNoIdentity) {
		return 0, err
	}
	at := filepath.Join(o.Dir, storeName)
	if err := unused(at); err != nil {
		return 0, err
	}
	if o.Meta == nil {
		c, err := client.New(o.MDS, client.WithNode(discovery.Paths("", o.Cluster)))
		if err != nil {
			return 0, err
		}
		defer c.Close()
		o.Meta = c
	}
	if err := rightCluster(ctx, o); err != nil {
		return 0, err
	}
	if err := makeStore(o.Disk, at); err != nil {
		return 0, err
	}
	if o.Furnish != nil {
		if err := o.Furnish(); err != nil {
			return 0, err
		}
	}
	if err := makeJournal(o, at); err != nil {
		return 0, err
	}
	who, err := enrol(ctx, o) // last, as the cluster reports a registered server that never comes as missing
	if err != nil {
		return 0, errors.Join(err, unmakeJournal(o, at))
	}
	if err := saveIdentity(o.Dir, who); err != nil {
		return 0, fmt.Errorf("cannot save the chunk server identity in %s: %w", o.Dir, errors.Join(err, unmakeJournal(o, at)))
	}
	return who.Server, nil
}

func (o CreateOptions) calling(ctx context.Context) (context.Context, context.CancelFunc) {
	if o.CallTime == 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, o.CallTime)
}

// enrol registers the chunk server and returns its identity, with the number that it got.
func enrol(ctx context.Context, o CreateOptions) (Identity, error) {
	ctx, cancel := o.calling(ctx)
	defer cancel()
	r, err := o.Meta.CreateServer(ctx, &metapb.CreateServerRequest{Address: o.Address, Host: o.Host, Location: o.Location, Tier: o.Tier})
	if err != nil {
		return Identity{}, fmt.Errorf("cannot register the chunk server: %w", err)
	}
	who := Identity{Cluster: r.Cluster, Server: r.Id, Host: o.Host, Tier: o.Tier}
	if len(r.ClusterId) != len(who.ClusterID) || r.Id == 0 {
		return Identity{}, fmt.Errorf("%w: received server ID %d and a cluster ID of %d bytes", ErrIdentity, r.Id, len(r.ClusterId))
	}
	copy(who.ClusterID[:], r.ClusterId)
	if r.Protection != nil {
		err = saveRules(o.Dir, access.RulesOf(r.Protection))
	}
	return who, err
}

// rightCluster checks the cluster's name before the server is registered. A wrong cluster would
// miss a server that it never had.
func rightCluster(ctx context.Context, o CreateOptions) error {
	if o.Cluster == "" {
		return nil
	}
	ctx, cancel := o.calling(ctx)
	defer cancel()
	r, err := o.Meta.Status(ctx, &metapb.StatusRequest{})
	if err != nil {
		return fmt.Errorf("cannot get the cluster name: %w", err)
	}
	if r.Cluster != o.Cluster {
		return fmt.Errorf("%w: %q, not %q", ErrCluster, r.Cluster, o.Cluster)
	}
	return nil
}

// unused checks that a store may be made in a folder: there is no such folder, or it has only what
// a failed attempt leaves, which is folders and a store's database. Any other file belongs to
// somebody: to a chunk server that has lost its identity, or to another program.
func unused(dir string) error {
	err := filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || filepath.Dir(name) == dir && strings.HasPrefix(entry.Name(), "state.") {
			return err
		}
		return fmt.Errorf("%s: %w; choose another directory, or delete %s if its contents are no longer needed", name, ErrInTheWay, dir)
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// makeStore makes an empty store in an unused folder.
func makeStore(fsys disk.FS, dir string) error {
	if fsys == nil {
		fsys = disk.OS{}
		if err := os.RemoveAll(dir); err != nil {
			return err
		}
	}
	if err := store.Create(fsys, dir); err != nil {
		return fmt.Errorf("chunk store in %s: %w", dir, err)
	}
	return nil
}
