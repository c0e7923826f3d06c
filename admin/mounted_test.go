package admin_test

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"pstorage/admin"
	"pstorage/admin/admintest"
	"pstorage/admin/attr"
	"pstorage/blockstore"
	"pstorage/blockstore/files"
	"pstorage/ploop/namespace"
)

// mounted is a host that uses a cluster as a mount does.
type mounted struct {
	*files.Client
	t     *testing.T
	disks *namespace.Disks
}

// startMounted starts a cluster with one chunk server, and a host that uses its files.
func startMounted(t *testing.T) (*admintest.Cluster, mounted) {
	cluster := admintest.Start(t, 1)
	ok(cluster.Admin.SetAttributes(t.Context(), "/", admin.AttributeOptions{Values: attr.Values{"replicas": "1", "chunk-size": "1M"}}))
	identity := blockstore.Identity{ID: uuid.New(), Incarnation: 1}
	store := ok(cluster.Admin.BlockClientAs(identity))
	meta := ok(cluster.Admin.Conn()).Meta.(files.Meta)
	names := files.NewClient(files.Config{Meta: meta, Store: store, Identity: identity, Idle: 10 * time.Millisecond})
	t.Cleanup(func() { check(errors.Join(names.Close(), store.Close())) })
	return cluster, mounted{names, t, namespace.New(names)}
}

func (m mounted) id(name string) files.ID {
	id := files.Root
	for part := range strings.SplitSeq(name, "/") {
		if part != "" && part != "." {
			id = ok(m.Lookup(m.t.Context(), id, part)).ID
		}
	}
	return id
}

func (m mounted) make(name string, n files.New) files.ID {
	return ok(m.Create(m.t.Context(), m.id(path.Dir(name)), path.Base(name), n)).ID
}

func (m mounted) mkdir(name string) { m.make(name, files.New{Kind: files.Folder, Mode: 0o750, UID: 7}) }

func (m mounted) write(id files.ID, offset int64, data []byte) {
	f := ok(m.Open(m.t.Context(), id))
	check(errors.Join(f.WriteAt(m.t.Context(), data, offset), f.Sync(m.t.Context()), f.Close()))
}

// put creates or replaces a file as sed -i does.
func (m mounted) put(name string, data []byte) {
	m.write(m.make(name+".new", files.New{Mode: 0o640, UID: 1000, GID: 100}), 0, data)
	m.move(name+".new", name, files.Replace)
}

func (m mounted) move(from, to string, how files.RenameMode) {
	check(m.Rename(m.t.Context(), m.id(path.Dir(from)), path.Base(from), m.id(path.Dir(to)), path.Base(to), how))
}

func (m mounted) remove(name string, kind files.Kind) {
	check(m.Remove(m.t.Context(), m.id(path.Dir(name)), path.Base(name), kind))
}

func (m mounted) read(name string) []byte {
	f := ok(m.OpenForReading(m.t.Context(), m.id(name)))
	data := make([]byte, ok(f.Info(m.t.Context())).Size)
	if _, err := f.ReadAt(m.t.Context(), data, 0); !errors.Is(err, io.EOF) {
		check(err)
	}
	check(f.Close())
	return data
}

// tree describes everything at and below a directory, by relative path.
func (m mounted) tree(root string) map[string]string {
	ctx, all := m.t.Context(), map[string]string{}
	var visit func(name string, info files.Info)
	visit = func(name string, info files.Info) {
		all[name] = fmt.Sprintf("%v %o %d:%d %d %q", info.Kind, info.Mode, info.UID, info.GID, info.Modified.UnixNano(), ok(m.Attributes(ctx, info.ID)))
		switch info.Kind {
		case files.Symlink:
			all[name] += " -> " + ok(m.Readlink(ctx, info.ID))
		case files.Regular:
			all[name] += fmt.Sprintf(" %d %.4x", info.Size, sha256.Sum256(m.read(path.Join(root, name))))
		default:
			for _, e := range ok(m.List(ctx, info.ID, "", files.MaxPage)) {
				visit(path.Join(name, e.Name), e.Info)
			}
		}
	}
	visit(".", ok(m.Stat(ctx, m.id(root))))
	return all
}

func (m mounted) wantTree(root string, want map[string]string) {
	m.t.Helper()
	got, names := m.tree(root), maps.Clone(want)
	maps.Copy(names, got)
	for _, name := range slices.Sorted(maps.Keys(names)) {
		if got[name] != want[name] {
			m.t.Errorf("%s in %s is %q, want %q", name, root, got[name], want[name])
		}
	}
}

// backUpDirectory returns the name of the directory's own backup.
func backUpDirectory(t *testing.T, c *admin.Client, r *admin.Repository, directory string) string {
	t.Helper()
	results := ok(c.CreateBackups(t.Context(), r, []string{directory}, admin.CreateBackupOptions{}))
	i := slices.IndexFunc(results, func(r admin.BackupResult) bool { return r.Backup.Directory })
	if i < 0 {
		t.Fatalf("%s has no backup of its own: %+v", directory, results)
	}
	return results[i].Backup.At()
}
