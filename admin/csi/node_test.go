package csi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin"
	"pstorage/admin/attr"
	"pstorage/admin/csi/datapath"
	"pstorage/admin/views"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/itest/harness/eventually"
	"pstorage/meta/metapb"
	"pstorage/target"
	"pstorage/target/nbd/attach"
)

// needDevices skips a test unless it can create real loop devices and file systems.
func needDevices(t *testing.T, programs ...string) {
	for _, path := range []string{"/dev/fuse", "/dev/loop-control"} {
		if err := unix.Access(path, unix.W_OK); err != nil || os.Getenv(isolated) == "" {
			t.Skipf("this test needs root and %s", path)
		}
	}
	for _, program := range append(programs, "losetup", "mkfs.ext4") {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(err)
		}
	}
}

// worker is a node whose data path runs in this process.
type worker struct {
	*driver
	site   *site
	config Config
	dir    string
	leave  func() // the leader no longer lists its driver
}

func (s *site) worker(nodeID string, host *admin.Client) *worker {
	leave := s.announce(nodeID, host)
	dir, store := shortDirectory(s.t), ok(host.BlockClient())
	catalog := target.NewVolumes(store, ok(host.Conn()).Meta, time.Second)
	catalog.Share(func() (netip.Addr, error) { return netip.ParseAddr("127.0.0.1") }, 0, slog.New(slog.DiscardHandler))
	server := ok(datapath.Start(datapath.Config{Directory: dir, Kind: datapath.Loop, Admin: host, Catalog: catalog, Logger: slog.New(slog.DiscardHandler),
		Flush: flush}))
	s.t.Cleanup(func() {
		server.Close()
		catalog.Close()
		store.Close()
	})
	w := &worker{site: s, config: Config{Admin: host, NodeID: nodeID, DataPath: datapath.NewClient(dir, nil)}, dir: dir, leave: leave}
	w.restart()
	return w
}

// flush is patient, because a program that a parallel test starts briefly inherits open devices.
func flush(_ context.Context, device string, readOnly bool) (err error) {
	for range 100 {
		if err = attach.FlushUnused(device, readOnly); !errors.Is(err, attach.ErrInUse) {
			break
		}
	}
	return err
}

// restart replaces the node's driver with a new one.
func (w *worker) restart() { w.driver = startDriver(w.site.t, w.config) }

// claim is a volume on a node.
type claim struct {
	*worker
	id, staging, path string
	capability        *spec.VolumeCapability
}

// claim publishes a volume to the node. The end of the test removes its mounts and devices.
func (w *worker) claim(id string, capability *spec.VolumeCapability) *claim {
	check(w.site.publish(id, w.config.NodeID, capability))
	c := &claim{w, id, filepath.Join(w.dir, "staging-"+id), filepath.Join(w.dir, "pod-"+id), capability}
	n := &node{DataPath: w.config.DataPath, run: datapath.Run}
	w.t.Cleanup(func() {
		if err := errors.Join(unmount(c.path), unmount(c.path+"-2"), n.unstage(w.ctx, id, c.staging)); err != nil {
			w.t.Error(err)
		}
	})
	return c
}

func (c *claim) stage() error {
	return errorOf(c.NodeStageVolume(c.ctx, &spec.NodeStageVolumeRequest{VolumeId: c.id, StagingTargetPath: c.staging, VolumeCapability: c.capability}))
}

func (c *claim) bind(path string, readOnly bool) error {
	return errorOf(c.NodePublishVolume(c.ctx,
		&spec.NodePublishVolumeRequest{VolumeId: c.id, StagingTargetPath: c.staging, TargetPath: path, VolumeCapability: c.capability, Readonly: readOnly}))
}

func (c *claim) unbind(path string) error {
	return errorOf(c.NodeUnpublishVolume(c.ctx, &spec.NodeUnpublishVolumeRequest{VolumeId: c.id, TargetPath: path}))
}

func (c *claim) unstage() error {
	return errorOf(c.NodeUnstageVolume(c.ctx, &spec.NodeUnstageVolumeRequest{VolumeId: c.id, StagingTargetPath: c.staging}))
}

func (c *claim) start() *claim {
	check(c.stage())
	check(c.bind(c.path, false))
	return c
}

func (c *claim) stop() {
	check(c.unbind(c.path))
	check(c.unstage())
	check(c.site.unpublish(c.id, c.config.NodeID))
}

func (c *claim) grow(bytes int64) error {
	check(c.site.expand(c.id, bytes))
	return errorOf(c.NodeExpandVolume(c.ctx, &spec.NodeExpandVolumeRequest{VolumeId: c.id, VolumePath: c.path, StagingTargetPath: c.staging}))
}

func (c *claim) total() int64 {
	return ok(c.NodeGetVolumeStats(c.ctx, &spec.NodeGetVolumeStatsRequest{VolumeId: c.id, VolumePath: c.path})).GetUsage()[0].GetTotal()
}

func (c *claim) health() string {
	return reasons(ok(c.NodeGetVolumeHealth(c.ctx, &spec.NodeGetVolumeHealthRequest{VolumeId: c.id})).GetVolumeHealth())
}

// file returns the raw device, or a file in the file system.
func (c *claim) file(path string) string {
	if c.capability.GetBlock() != nil {
		return path
	}
	return filepath.Join(path, "data")
}

func content(seed uint64) []byte { return blocktest.Bytes(seed, 64<<10) }

func (c *claim) put(path string, seed uint64) error {
	f, err := os.OpenFile(c.file(path), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(errorOf(f.Write(content(seed))), f.Sync(), f.Close())
}

func (c *claim) want(seed uint64) {
	c.t.Helper()
	f, got := ok(os.Open(c.file(c.path))), make([]byte, len(content(seed)))
	defer f.Close()
	if ok(f.ReadAt(got, 0)); !bytes.Equal(got, content(seed)) {
		c.t.Errorf("%s does not contain data %d", c.path, seed)
	}
}

func TestDataSurvivesSnapshotsClonesExpansionAndRestarts(t *testing.T) {
	for name, capability := range map[string]*spec.VolumeCapability{
		"ext4": mounted("", singleWriter, "noatime,nodev", "nodiscard"), "xfs": mounted("xfs", singleWriter), "block": rawBlock(singleWriter),
	} {
		t.Run(name, func(t *testing.T) {
			if needDevices(t, "mkfs.xfs"); name != "block" {
				long(t)
			}
			s, size := newSite(t, 1), max(32*mib, minimumSize([]*spec.VolumeCapability{capability}))
			w := s.worker("a", s.NewClient(nil))
			c := w.claim(s.create("v", size, nil), capability).start()
			check(c.put(c.path, 1))
			snapshot := s.snapshot("s", c.id)
			w.restart()
			c.start()
			check(c.put(c.path, 2))
			clone := w.claim(s.create("clone", 0, fromVolume(c.id)), capability).start()
			check(c.put(c.path, 3))
			restored := w.claim(s.create("restored", 2*size, fromSnapshot(snapshot)), capability).start()
			grows := name != "ext4" || canGrowExt4Online()
			if (restored.total() > size) != grows {
				t.Errorf("the larger volume offers %d bytes", restored.total())
			}
			if err := c.grow(2 * size); grows {
				check(err)
			} else {
				wantStatus(t, err, codes.FailedPrecondition, "requires CAP_SYS_RESOURCE")
			}
			if (c.total() > size) != grows || (c.health() == "") != grows {
				t.Errorf("the expanded volume offers %d bytes; problems: %q", c.total(), c.health())
			}
			restored.want(1)
			clone.want(2)
			c.stop()
			s.worker("b", s.NewClient(nil)).claim(c.id, capability).start().want(3)
		})
	}
}

// onEachFileSystem runs a test on a small volume v of each type, which a pod has mounted.
func onEachFileSystem(t *testing.T, test func(*testing.T, *site, *claim)) {
	for _, f := range fileSystems {
		t.Run(f.name, func(t *testing.T) {
			long(t)
			needDevices(t, "mkfs.xfs")
			s := newSite(t, 1)
			c := s.worker("a", s.NewClient(nil)).claim(s.create("v", max(32*mib, f.minimumSize), nil), mounted(f.name, singleWriter)).start()
			test(t, s, c)
		})
	}
}

func TestDeletedFilesFreeTheirSpace(t *testing.T) {
	onEachFileSystem(t, func(t *testing.T, s *site, c *claim) {
		root := ok(os.Open(c.path))
		defer root.Close()
		used := func() int64 {
			check(unix.Syncfs(int(root.Fd())))
			return ok(s.Admin.VolumeUsage(s.ctx, "csi/v"))[0].Data
		}
		check(os.WriteFile(c.file(c.path), blocktest.Bytes(1, 8*mib), 0o600))
		before := used()
		check(os.Remove(c.file(c.path)))
		eventually.Succeeds(t, patience, func() error {
			if now := used(); now > before-4*mib {
				return fmt.Errorf("the volume has %d bytes, and had %d with the file", now, before)
			}
			return nil
		})
	})
}

func TestAClassCanTurnDiscardsOff(t *testing.T) {
	if options := xfs.options([]string{"nodiscard"}, false); options[len(options)-1] != "nodiscard" {
		t.Errorf("the driver overrides the class: %v", options)
	}
}

func TestAccessModesAreEnforced(t *testing.T) {
	needDevices(t)
	s := newSite(t, 1)
	a, b := s.worker("a", s.NewClient(nil)), s.worker("b", s.NewClient(nil))
	for i, capability := range []*spec.VolumeCapability{mounted("ext4", singleWriter), rawBlock(singleWriter)} {
		c := a.claim(s.create(fmt.Sprint("v", i), 16*mib, nil), capability).start()
		check(errors.Join(c.put(c.path, 1), c.bind(c.path+"-2", true), c.bind(c.path+"-2", true)))
		if c.put(c.path+"-2", 2) == nil {
			t.Errorf("%v: a read-only path is writable", capability)
		}
		wantStatus(t, c.bind(c.path+"-2", false), codes.AlreadyExists, "another access mode")
		check(c.unbind(c.path))
		capability.AccessMode.Mode = singlePod
		wantStatus(t, c.bind(c.path, false), codes.FailedPrecondition, "still in use at "+c.path+"-2")
		check(c.unbind(c.path + "-2"))
		c.start().stop()

		capability.AccessMode.Mode = multiReader
		for _, reader := range []*claim{a.claim(c.id, capability).start(), b.claim(c.id, capability).start()} {
			if reader.want(1); reader.put(reader.path, 3) == nil {
				t.Errorf("%v: a reader can write", capability)
			}
		}
	}
	id := s.create("shared", mib, nil)
	source, destination := a.claim(id, rawBlock(multiWriter)).start(), b.claim(id, rawBlock(multiWriter)).start()
	check(source.put(source.path, 4))
	destination.want(4)
	source.stop()
	check(destination.put(destination.path, 5))
	destination.want(5)
}

func TestAFencedNodeNeverWritesAgain(t *testing.T) {
	for name, capability := range map[string]*spec.VolumeCapability{"ext4": mounted("ext4", singleWriter), "block": rawBlock(singleWriter)} {
		t.Run(name, func(t *testing.T) {
			if needDevices(t); name != "block" {
				long(t)
			}
			s := newSite(t, 1)
			id := s.create("v", 16*mib, nil)
			old := s.worker("a", s.NewClient(nil)).claim(id, capability).start()
			check(old.put(old.path, 1))
			pending := ok(os.OpenFile(old.file(old.path), os.O_WRONLY, 0))
			defer pending.Close()
			ok(pending.Write(content(1))) // stays in the page cache

			check(s.unpublish(id, "a"))
			wantStatus(t, old.stage(), codes.FailedPrecondition, "not published to node a")
			successor := s.worker("b", s.NewClient(nil)).claim(id, capability).start()
			successor.want(1)
			check(successor.put(successor.path, 2))
			successor.stop()

			check(s.publish(id, "a", capability)) // the old container is still running
			if err := errors.Join(pending.Sync(), pending.Close()); err == nil || old.put(old.path, 3) == nil || old.health() == "" {
				t.Errorf("the fenced device accepts writes; problems: %q", old.health())
			}
			wantStatus(t, old.bind(old.path+"-2", false), codes.FailedPrecondition, "stop the containers that use it")
			check(old.unbind(old.path))
			check(old.bind(old.path, false)) // a kubelet does not stage it again
			old.want(2)
		})
	}
}

// republishing simulates the kernel's reuse of a device number, by binding each new device.
type republishing struct {
	DataPath
	path string
}

func (r republishing) Map(ctx context.Context, request datapath.Request) (datapath.Device, error) {
	d := ok(r.DataPath.Map(ctx, request))
	return d, publishDevice(d.Path, r.path)
}

func (r republishing) Unmap(ctx context.Context, id string) error {
	return errors.Join(unmount(r.path), r.DataPath.Unmap(ctx, id)) // otherwise parallel tests would find it
}

func TestADeviceThatAnEarlierContainerCanOpenIsNotUsed(t *testing.T) {
	needDevices(t)
	s := newSite(t, 1)
	w := s.worker("a", s.NewClient(nil))
	w.config.DataPath = republishing{w.config.DataPath, filepath.Join(w.dir, "earlier")}
	w.restart()
	c := w.claim(s.create("v", mib, nil), rawBlock(singleWriter))
	wantStatus(t, c.stage(), codes.FailedPrecondition, "/earlier for an earlier volume")
	if _, err := w.config.DataPath.Device(w.ctx, c.id); !isNotFound(err) {
		t.Errorf("the volume is still mapped: %v", err)
	}
}

// crash fails a staging at its nth point. There is a point before and after each step. All later
// steps fail too, as if the driver had died.
type crash struct {
	DataPath
	remaining atomic.Int32
	formats   atomic.Int32
}

var errCrashed = status.Error(codes.Internal, "crashed")

func (c *crash) step(do func() error) error {
	if c.remaining.Add(-1) <= 0 {
		return errCrashed
	}
	err := do()
	if c.remaining.Add(-1) <= 0 {
		return errCrashed
	}
	return err
}

func (c *crash) Map(ctx context.Context, r datapath.Request) (d datapath.Device, _ error) {
	err := c.step(func() (err error) { d, err = c.DataPath.Map(ctx, r); return err })
	return d, err
}

func (c *crash) Unmap(ctx context.Context, id string) error {
	if c.remaining.Load() <= 0 {
		return errCrashed
	}
	return c.DataPath.Unmap(ctx, id)
}

func (c *crash) run(program string, args ...string) (out string, _ error) {
	err := c.step(func() (err error) {
		if out, err = datapath.Run(program, args...); !strings.HasPrefix(program, "mkfs") {
			return err
		}
		if c.formats.Add(1); c.remaining.Load() == 1 { // leaves a valid superblock without the rest
			f := ok(os.OpenFile(args[len(args)-1], os.O_WRONLY, 0))
			check(errors.Join(errorOf(f.WriteAt(make([]byte, mib), block.Size)), f.Sync(), f.Close()))
		}
		return err
	})
	return out, err
}

func (c *crash) intercept(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, o ...grpc.CallOption) error {
	if method != metapb.Meta_SetLabels_FullMethodName {
		return invoke(ctx, method, request, reply, conn, o...)
	}
	return c.step(func() error { return invoke(ctx, method, request, reply, conn, o...) })
}

func TestStagingSurvivesACrashAtEachStep(t *testing.T) {
	long(t)
	needDevices(t)
	s, crash := newSite(t, 1), &crash{}
	const never = 1 << 20
	a := s.worker("a", s.intercepted(crash.intercept))
	crash.DataPath, a.config.DataPath, a.config.run = a.config.DataPath, crash, crash.run
	nodes := []*worker{a, s.worker("b", s.NewClient(nil))}
	for point, crashed := 1, true; crashed; point++ {
		for _, next := range nodes {
			a.restart()
			c := a.claim(s.create(fmt.Sprint(next.config.NodeID, point), 8*mib, nil), mounted("ext4", singleWriter))
			crash.remaining.Store(int32(point))
			err := c.stage()
			if crashed = crash.remaining.Swap(never) <= 0; crashed != (err != nil) || !crashed && point <= 10 {
				t.Fatalf("point %d: crashed: %v, error: %v", point, crashed, err)
			}
			if a.restart(); next != a {
				c.stop()
				c = next.claim(c.id, c.capability)
			}
			check(c.start().put(c.path, 1))
			c.stop()
			formats := crash.formats.Load()
			c = a.claim(c.id, c.capability).start()
			if c.want(1); crash.formats.Load() != formats {
				t.Errorf("point %d: the volume was formatted again", point)
			}
			c.stop()
		}
	}
}

func TestOnlyVolumesThatWereNeverUsedAreFormatted(t *testing.T) {
	long(t)
	needDevices(t)
	s, asExt4 := newSite(t, 1), mounted("ext4", singleWriter)
	var full atomic.Bool
	w := s.worker("a", s.intercepted(reportFull(&full)))
	wantKept := func(id string, seed uint64) {
		t.Helper()
		c := w.claim(id, asExt4)
		wantStatus(t, c.stage(), codes.FailedPrecondition, "is not formatted because it may contain other data")
		c.stop()
		c = w.claim(id, rawBlock(singleWriter)).start()
		c.want(seed)
		c.stop()
	}
	relabel := func(id string, labels views.Labels) {
		ok(s.Admin.SetLabels(s.ctx, ok(s.Admin.VolumeByUUID(s.ctx, id)).Name, admin.LabelChange{Set: labels}))
	}

	raw := w.claim(s.create("raw", 8*mib, nil), rawBlock(singleWriter)).start()
	check(raw.put(raw.path, 1))
	raw.stop()
	wantKept(s.create("clone", 0, fromVolume(raw.id)), 1)
	wantKept(s.create("restored", 0, fromSnapshot(s.snapshot("s", raw.id))), 1)
	relabel(raw.id, views.Labels{labelFormatting: raw.id}) // by a delayed request of a fenced node
	wantKept(raw.id, 1)

	imported := s.create("imported", 8*mib, nil)
	s.write(imported, 0, content(2))
	wantKept(s.create("clone-of-imported", 0, fromVolume(imported)), 2)
	wantKept(imported, 2)

	corrupt := w.claim(s.create("corrupt", 8*mib, nil), asExt4).start()
	corrupt.stop()
	corrupt = w.claim(corrupt.id, mounted("xfs", singleWriter))
	wantStatus(t, corrupt.stage(), codes.FailedPrecondition, "contains ext4, but xfs was requested")
	corrupt.stop()
	corrupt = w.claim(corrupt.id, rawBlock(singleWriter)).start()
	check(corrupt.put(corrupt.path, 3))
	corrupt.stop()
	wantKept(corrupt.id, 3)

	foreign := w.claim(ok(s.Admin.CreateVolume(s.ctx, "foreign", admin.VolumeOptions{Size: 8 * mib})).UUID, asExt4)
	wantStatus(t, foreign.stage(), codes.FailedPrecondition, "is not formatted")
	relabel(foreign.id, views.Labels{labelUnformatted: "true"})
	full.Store(true)
	wantStatus(t, foreign.stage(), codes.ResourceExhausted, "cannot format foreign: the pstorage cluster is full")
	full.Store(false)
	foreign.start()

	unused := s.create("unused", 8*mib, nil)
	w.claim(s.create("clone-of-unused", 0, fromVolume(unused)), asExt4).start()
	w.claim(s.create("restored-unused", 0, fromSnapshot(s.snapshot("unused", unused))), asExt4).start()
}

// An administrator restores a backup into a volume whose first mkfs was interrupted.
func TestDataWrittenAfterAnInterruptedFormatIsKept(t *testing.T) {
	long(t)
	needDevices(t, "mkfs.xfs")
	s := newSite(t, 1)
	w := s.worker("a", s.NewClient(nil))
	interrupt := func(name string, f *fileSystem) *claim {
		w.config.run = func(program string, args ...string) (string, error) {
			return ok(datapath.Run(program, args...)), errCrashed
		}
		w.restart()
		c := w.claim(s.create(name, f.minimumSize, nil), mounted(f.name, singleWriter))
		wantStatus(t, c.stage(), codes.Internal, "crashed")
		w.config.run = nil
		w.restart()
		return c
	}
	snapshots := func(name string) []views.Snapshot { return ok(s.Admin.ListSnapshots(s.ctx, "csi/"+name)) }

	if interrupt("repeated", xfs).start(); len(snapshots("repeated")) > 0 {
		t.Error("a repetition under the same attachment took a snapshot")
	}

	c := interrupt("image", ext4)
	c.stop()
	s.write(c.id, 0, content(1))
	c = w.claim(c.id, c.capability)
	wantStatus(t, c.stage(), codes.FailedPrecondition, "is not formatted because it may contain other data")
	c.stop()
	w.claim(c.id, rawBlock(singleWriter)).start().want(1)

	c = interrupt("unrecognizable", ext4)
	c.stop()
	s.write(c.id, mib, content(2))
	ok(s.Admin.Attach(s.ctx, "csi/unrecognizable", admin.AttachOptions{HostID: ok(w.config.Admin.ThisHost()).ID, Alias: "a"}))
	wantStatus(t, c.stage(), codes.FailedPrecondition, "interrupted under an earlier attachment")
	check(s.publish(c.id, "a", c.capability))
	w.claim(c.id, c.capability).start()
	kept := snapshots("unrecognizable")
	if len(kept) != 1 || !bytes.Equal(s.read(s.create("recovered", 0, fromSnapshot(kept[0].UUID)), mib, len(content(2))), content(2)) {
		t.Errorf("the snapshots %v do not have the data that was formatted", kept)
	}
}

func TestAVolumeThatCannotBePlacedIsNotUsed(t *testing.T) {
	needDevices(t)
	s := newSite(t, 1)
	request := createRequest("v", 8*mib, nil, nil)
	request.Parameters = map[string]string{"replicas": "9"}
	wantStatus(t, errorOf(s.CreateVolume(s.ctx, request)), codes.ResourceExhausted, "cannot create csi/v: new data needs")
	id := s.create("v", 8*mib, nil)
	ok(s.Admin.SetAttributes(s.ctx, "csi/v", admin.AttributeOptions{Values: request.Parameters}))
	awaitState := func(want string) {
		eventually.Succeeds(t, patience, func() error {
			if state := ok(s.Admin.VolumeByUUID(s.ctx, id)).State(); state != want {
				return errors.New(state)
			}
			return nil
		})
	}
	awaitState("blocked")
	c := s.worker("a", s.NewClient(nil)).claim(id, mounted("ext4", singleWriter))
	wantStatus(t, c.stage(), codes.FailedPrecondition, "csi/v is blocked from allocating new chunks")
	if _, err := c.config.DataPath.Device(c.ctx, id); !isNotFound(err) {
		t.Errorf("the failed staging has left its device: %v", err)
	}
	ok(s.Admin.SetAttributes(s.ctx, "csi/v", admin.AttributeOptions{Values: attr.Values{"replicas": "1"}}))
	awaitState("healthy")
	check(c.start().put(c.path, 1))
}

func TestAReinstalledNodeFencesItsPredecessor(t *testing.T) {
	for _, mode := range []spec.VolumeCapability_AccessMode_Mode{singleWriter, multiWriter} {
		t.Run(mode.String(), func(t *testing.T) {
			long(t)
			needDevices(t)
			s := newSite(t, 1)
			s.driver = startDriver(t, Config{Admin: s.intercepted(reportComplete), Controller: true})
			old := s.worker("a", s.NewClient(nil)).claim(s.create("v", mib, nil), rawBlock(mode)).start()
			c := s.worker("a", s.NewClient(nil)).claim(old.id, old.capability)
			wantStatus(t, c.stage(), codes.FailedPrecondition, "another host that had the node ID a")
			check(old.put(old.path, 1)) // a node whose driver is running keeps its volume

			old.leave()
			if nodes := ok(s.ListVolumes(s.ctx, nil)).GetEntries()[0].GetStatus().GetPublishedNodeIds(); len(nodes) > 0 {
				t.Errorf("Kubernetes sees the volume on %v, so it would not publish it again", nodes)
			}
			check(s.publish(c.id, "a", c.capability))
			if old.put(old.path, 2) == nil || !slices.Equal(s.nodesOf(c.id), []string{"a"}) {
				t.Errorf("the predecessor can write, or the volume is published to %v", s.nodesOf(c.id))
			}
			c.start().want(1)
		})
	}
}

func TestAMissingModuleOrDataPathIsExplained(t *testing.T) {
	s, dir := newSite(t, 1), shortDirectory(t)
	host := s.host("a")
	w := &worker{site: s, config: Config{Admin: host, NodeID: "a", DataPath: datapath.NewClient(dir, nil)}, dir: dir}
	w.restart()
	c := w.claim(s.create("v", 8*mib, nil), mounted("", singleWriter))
	wantStatus(t, c.stage(), codes.Unavailable, "cannot map csi/v on node a: the data path is not running")
	check(c.unstage())

	server := ok(datapath.Start(datapath.Config{Directory: dir, Kind: datapath.NBD, Admin: host, Logger: slog.New(slog.DiscardHandler),
		Kernel: func() (*attach.Host, error) { return nil, attach.ErrNoModule }}))
	defer server.Close()
	wantStatus(t, c.stage(), codes.FailedPrecondition, `cannot map csi/v on node a: the nbd kernel module is not loaded; run "modprobe nbd"`)
	problems := ok(w.NodeGetStorageHealth(w.ctx, nil)).GetBackendHealth()
	if !slices.ContainsFunc(problems, func(p *spec.NodeGetStorageHealthResponse_StorageBackendHealth) bool {
		return strings.Contains(p.GetMessage(), "nbd")
	}) {
		t.Errorf("storage health: %v", problems)
	}
	check(c.unstage())
}
