package interop

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gostor/gotgt/pkg/config"
	_ "github.com/gostor/gotgt/pkg/port/iscsit" // registers the driver "iscsi"
	"github.com/gostor/gotgt/pkg/scsi"
	_ "github.com/gostor/gotgt/pkg/scsi/backingstore" // registers the store of LUN 0
	"github.com/gostor/gotgt/pkg/scsi/backingstore/remote"
	"github.com/pojntfx/go-nbd/pkg/server"
	"github.com/sirupsen/logrus"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/internal/retry"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/ports"
	"pstorage/meta/client"
)

// disk is an open volume with the blocking calls that both libraries want.
type disk struct{ block.Device }

// openVolume opens a volume through the client library. The test closes it, or its end does.
func openVolume(t testing.TB, c *cluster.Cluster, name string) (d disk, closeVolume func()) {
	t.Helper()
	meta, err := client.New([]string{strings.TrimPrefix(c.MDS[0].URL("mds "), "mds ")})
	must(t, err)
	identity := blockstore.Identity{Incarnation: 1}
	_, _ = rand.Read(identity.ID[:]) // never fails
	volumes, err := blockstore.New(blockstore.Config{Meta: meta, Identity: identity})
	must(t, err)
	device, err := volumes.Open(t.Context(), "/"+name, blockstore.OpenOptions{})
	must(t, err)
	closeVolume = sync.OnceFunc(func() {
		must(t, device.Close())
		volumes.Close()
		meta.Close()
	})
	t.Cleanup(closeVolume)
	return disk{device}, closeVolume
}

type completion chan struct{}

func (c completion) Complete([]*block.Request) { close(c) }

// do returns the number of bytes of a request, if it has succeeded.
func (d disk) do(op block.Op, offset, length int64, data []byte) (int, error) {
	done := make(completion)
	r := &block.Request{Op: op, Offset: offset, Length: length, Data: data, Done: done}
	d.Submit([]*block.Request{r})
	if <-done; r.Err != nil {
		return 0, r.Err
	}
	return int(length), nil
}

func (d disk) ReadAt(p []byte, at int64) (int, error) { return d.do(block.Read, at, int64(len(p)), p) }
func (d disk) WriteAt(p []byte, at int64) (int, error) {
	return d.do(block.Write, at, int64(len(p)), p)
}

// nbdBackend is a disk for go-nbd.
type nbdBackend struct{ disk }

func (b nbdBackend) Size() (int64, error) { return b.Device.Size(), nil }

func (b nbdBackend) Sync() error {
	_, err := b.do(block.Flush, 0, 0, nil)
	return err
}

// scsiBackend is a disk for gotgt.
type scsiBackend struct{ disk }

func (b scsiBackend) Sync() (int, error) { return b.do(block.Flush, 0, 0, nil) }
func (b scsiBackend) Unmap(at, length int64) (int, error) {
	return b.do(block.Discard, at, length, nil)
}

// serveGoNBD serves a disk by go-nbd until the test ends, and returns its URI.
func serveGoNBD(t testing.TB, d disk) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	var serving sync.WaitGroup
	t.Cleanup(func() { listener.Close(); serving.Wait() })
	serving.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			serving.Go(func() {
				defer conn.Close()
				// An error ends the connection, which the client reports. Without SupportsMultiConn the
				// server leaves out a flag that QEMU needs.
				_ = server.Handle(conn, []*server.Export{{Name: "v", Backend: nbdBackend{d}}}, &server.Options{MinimumBlockSize: 512, SupportsMultiConn: true})
			})
		}
	})
	return fmt.Sprintf("nbd://%s/v", listener.Addr())
}

// gotgtDevices numbers gotgt's devices, which it keeps in one table for the whole process.
var gotgtDevices atomic.Uint64

// serveGotgt serves a disk by gotgt until the test ends, and returns its URI.
func serveGotgt(t testing.TB, d disk) string {
	logrus.SetLevel(logrus.FatalLevel)
	port, err := ports.Free()
	must(t, err)
	id := gotgtDevices.Add(1)
	name := fmt.Sprintf("iqn.2026-01.local.interop:%d", id)
	remote.Size = uint64(d.Size())
	must(t, scsi.InitSCSILUMapEx(&config.BackendStorage{DeviceID: id, Path: "RemBs:" + name, Online: true, BlockShift: 9}, name, 0, scsiBackend{d}))
	driver, err := scsi.NewTargetDriver("iscsi", scsi.NewSCSITargetService())
	must(t, err)
	must(t, driver.NewTarget(name, &config.Config{
		ISCSIPortals: []config.ISCSIPortalInfo{{Portal: ports.Local(port)}},
		ISCSITargets: map[string]config.ISCSITarget{name: {TPGTs: map[string][]uint64{"1": {0}}}}}))
	go func() { _ = driver.Run(port) }() // it returns no error: it ends the process instead
	t.Cleanup(func() { must(t, driver.Close()) })
	awaitListener(t, ports.Local(port))
	return fmt.Sprintf("iscsi://%s/%s/0", ports.Local(port), name)
}

func awaitListener(t testing.TB, address string) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for {
		if conn, err := net.Dial("tcp", address); err == nil {
			must(t, conn.Close())
			return
		}
		must(t, retry.Sleep(ctx, 10*time.Millisecond))
	}
}
