package fuse

import (
	"context"
	"log/slog"
	"path"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"pstorage/blockstore/files"
	"pstorage/blockstore/files/filestest"
)

const stale = fuse.Status(unix.ESTALE)

// sharedTree is a namespace that a test changes behind the mount, as another host does.
type sharedTree struct {
	*filestest.Memory
	calls  int    // of Lookup and Locate
	onOpen func() // nil: nothing
}

func (s *sharedTree) Lookup(ctx context.Context, parent files.ID, name string) (files.Info, error) {
	s.calls++
	return s.Memory.Lookup(ctx, parent, name)
}

func (s *sharedTree) Open(ctx context.Context, id files.ID) (files.File, error) {
	if s.onOpen != nil {
		s.onOpen()
	}
	return s.Memory.Open(ctx, id)
}

func (s *sharedTree) Locate(ctx context.Context, id files.ID) (files.Location, error) {
	s.calls++
	for queue, paths := []files.ID{files.Root}, map[files.ID]string{}; len(queue) > 0; queue = queue[1:] {
		entries, _ := s.List(ctx, queue[0], "", files.MaxPage) // files have none
		for _, e := range entries {
			if paths[e.ID] = paths[queue[0]] + "/" + e.Name; e.ID == id {
				target, _ := s.Readlink(ctx, id) // only links have one
				return files.Location{Parent: queue[0], Name: e.Name, Path: paths[id], Target: target}, nil
			}
			queue = append(queue, e.ID)
		}
	}
	return files.Location{}, unix.ENOENT
}

// cachedPath is a mount whose kernel has looked up top/cur/f. The file has one byte.
type cachedPath struct {
	*system
	t           *testing.T
	tree        *sharedTree
	top, cur, f files.ID
}

func newCachedPath(t *testing.T) *cachedPath {
	p := &cachedPath{t: t, tree: &sharedTree{Memory: filestest.New()}}
	p.system = newSystem(extend(p.tree, Options{}), slog.New(slog.DiscardHandler))
	p.top = p.add(files.Root, "top", files.New{Kind: files.Folder})
	p.cur = p.add(p.top, "cur", files.New{Kind: files.Folder})
	p.f = p.add(p.cur, "f", files.New{})
	file, err := p.tree.Open(t.Context(), p.f)
	must(t, err)
	must(t, file.WriteAt(t.Context(), []byte{1}, 0))
	must(t, file.Close())
	return p
}

func header(id files.ID) fuse.InHeader { return fuse.InHeader{NodeId: uint64(id)} }

func (p *cachedPath) add(parent files.ID, name string, n files.New) files.ID {
	info, err := p.tree.Create(p.t.Context(), parent, name, n)
	must(p.t, err)
	p.want("lookup", p.Lookup(nil, new(header(parent)), name, &fuse.EntryOut{}), fuse.OK)
	return info.ID
}

// renameElsewhere renames an entry on another host.
func (p *cachedPath) renameElsewhere(parent files.ID, name string) {
	must(p.t, p.tree.Rename(p.t.Context(), parent, name, parent, name+".bak", files.Replace))
}

func (p *cachedPath) want(what string, got, want fuse.Status) {
	p.t.Helper()
	if got != want {
		p.t.Fatalf("%s: %v, want %v", what, got, want)
	}
}

func (p *cachedPath) openWith(flags, thread uint32) fuse.Status {
	in := &fuse.OpenIn{InHeader: header(p.f), Flags: flags}
	in.Pid = thread
	return p.Open(nil, in, &fuse.OpenOut{})
}

func (p *cachedPath) truncateWith(valid uint32) fuse.Status {
	in := fuse.SetAttrInCommon{InHeader: header(p.f), Valid: fuse.FATTR_SIZE | valid}
	return p.SetAttr(nil, &fuse.SetAttrIn{SetAttrInCommon: in}, &fuse.AttrOut{})
}

func (p *cachedPath) renameHere(from files.ID, name string, to files.ID, newName string) fuse.Status {
	return p.Rename(nil, &fuse.RenameIn{InHeader: header(from), Newdir: uint64(to)}, name, newName)
}

func (p *cachedPath) wantIntact() {
	p.t.Helper()
	if info, err := p.tree.Stat(p.t.Context(), p.f); err != nil || info.Size != 1 {
		p.t.Fatalf("the file: %+v, %v", info, err)
	}
}

// The second attempt stands for a working directory or a descriptor below the renamed entry.
func TestAnOutdatedPathRefusesTheFirstAttemptToDestroyData(t *testing.T) {
	for name, request := range map[string]func(*cachedPath) fuse.Status{
		"file/write":    func(p *cachedPath) fuse.Status { return p.openWith(unix.O_WRONLY, 0) },
		"file/O_TRUNC":  func(p *cachedPath) fuse.Status { return p.openWith(unix.O_TRUNC, 0) },
		"file/truncate": func(p *cachedPath) fuse.Status { return p.truncateWith(0) },
		"entry/unlink":  func(p *cachedPath) fuse.Status { return p.Unlink(nil, new(header(p.cur)), "f") },
		"entry/move":    func(p *cachedPath) fuse.Status { return p.renameHere(p.cur, "f", files.Root, "g") },
		"entry/replace": func(p *cachedPath) fuse.Status { return p.renameHere(files.Root, "g", p.cur, "f") },
	} {
		for _, renamed := range []string{"top", "cur", "f"} {
			if renamed == "f" && strings.HasPrefix(name, "entry") { // the request has that name itself
				continue
			}
			t.Run(path.Join(name, renamed), func(t *testing.T) {
				p := newCachedPath(t)
				p.add(files.Root, "g", files.New{})
				p.renameElsewhere(map[string]files.ID{"top": files.Root, "cur": p.top, "f": p.cur}[renamed], renamed)
				p.want("first attempt", request(p), stale)
				p.wantIntact()
				p.want("second attempt", request(p), fuse.OK)
			})
		}
	}
}

func TestAnOutdatedNameIsRememberedWhileTheKernelMayUseIt(t *testing.T) {
	p := newCachedPath(t)
	p.renameElsewhere(p.cur, "f")
	p.want("new name", p.Lookup(nil, new(header(p.cur)), "f.bak", &fuse.EntryOut{}), fuse.OK)
	p.add(p.cur, "f", files.New{})
	p.Forget(uint64(p.f), 1)
	p.want("one thread", p.openWith(unix.O_WRONLY, 1), stale)
	p.want("another thread", p.openWith(unix.O_WRONLY, 2), stale)
	p.want("second attempt", p.openWith(unix.O_WRONLY, 1), fuse.OK)
	p.want("next call", p.openWith(unix.O_WRONLY, 1), stale)
	p.Forget(uint64(p.f), 1)
	if names := p.dentries.leadingTo(p.f); len(names) > 0 {
		t.Errorf("%d names are left of a forgotten file", len(names))
	}
}

func TestDescriptorsAndReadersIgnoreARename(t *testing.T) {
	p := newCachedPath(t)
	p.renameElsewhere(p.cur, "f")
	p.want("open for reading", p.openWith(unix.O_RDONLY, 0), fuse.OK)
	p.want("ftruncate", p.truncateWith(fuse.FATTR_FH), fuse.OK)
}

func TestANameThatThisHostHasGivenIsChecked(t *testing.T) {
	p := newCachedPath(t)
	p.want("rename", p.renameHere(p.cur, "f", p.top, "g"), fuse.OK)
	p.want("open", p.openWith(unix.O_WRONLY, 0), fuse.OK)
	p.renameElsewhere(p.top, "g")
	p.want("open after another rename", p.openWith(unix.O_WRONLY, 0), stale)
}

func TestAFileThatIsRenamedWhileOpenWaitsIsNotTruncated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newCachedPath(t)
		p.tree.onOpen = func() {
			time.Sleep(5 * time.Second)
			p.renameElsewhere(p.cur, "f")
		}
		p.want("open", p.openWith(unix.O_WRONLY|unix.O_TRUNC, 0), stale)
		p.wantIntact()
	})
}

func TestARenamedSymbolicLinkIsNotFollowed(t *testing.T) {
	p := newCachedPath(t)
	link := new(header(p.add(files.Root, "link", files.New{Kind: files.Symlink, Target: "top"})))
	if target, status := p.Readlink(nil, link); string(target) != "top" {
		t.Errorf("the target is %q: %v", target, status)
	}
	p.renameElsewhere(files.Root, "link")
	_, status := p.Readlink(nil, link)
	p.want("readlink", status, stale)
}

func TestCheckingAPathTakesOneCallAndCreatingNone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newCachedPath(t)
		p.tree.calls = 0
		create := &fuse.CreateIn{InHeader: header(p.cur), Flags: unix.O_WRONLY | unix.O_TRUNC}
		p.want("create", p.Create(nil, create, "new", &fuse.CreateOut{}), fuse.OK)
		p.want("open", p.openWith(unix.O_WRONLY, 0), fuse.OK)
		if p.tree.calls != 1 {
			t.Errorf("%d calls, want 1", p.tree.calls)
		}
	})
}

// fixedLength is a file that cannot grow, as at a quota.
type fixedLength struct{ files.File }

func (fixedLength) Allocate(context.Context, int64, int64, bool) error { return unix.EDQUOT }

func TestARefusedZeroRangeKeepsTheData(t *testing.T) {
	p := newCachedPath(t)
	file, err := p.tree.Open(t.Context(), p.f)
	must(t, err)
	handle, _ := p.addHandle(p.f, fixedLength{file})
	in := &fuse.FallocateIn{Fh: handle, Length: 1 << 20, Mode: unix.FALLOC_FL_ZERO_RANGE}
	p.want("fallocate", p.Fallocate(nil, in), fuse.Status(unix.EDQUOT))
	data := []byte{0}
	if _, err := file.ReadAt(t.Context(), data, 0); err != nil || data[0] != 1 {
		t.Errorf("the file has %v: %v", data, err)
	}
}
