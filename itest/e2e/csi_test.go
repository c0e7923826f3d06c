//go:build e2e

package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/csi"
	"pstorage/itest/harness/eventually"
)

func startCSI(t *testing.T, c *cluster.Cluster, name, token string, args ...string) (*csi.Host, *csi.Driver) {
	t.Helper()
	host, err := csi.NewHost(c, name, token)
	must(t, err)
	t.Cleanup(func() { must(t, host.Close()) })
	driver, err := host.StartDriver(t.Context(), args...)
	must(t, err)
	return host, driver
}

// The runner starts this test before all others, so that no compiler runs beside a cluster.
func TestBuildCSISanity(t *testing.T) {
	_, err := csi.BuildSanity(t.Context(), filepath.Dir(binary))
	must(t, err)
}

func TestTheCSIControllerPassesCSISanity(t *testing.T) {
	dir := t.TempDir()
	program, err := csi.BuildSanity(t.Context(), filepath.Dir(binary))
	must(t, err)
	_, driver := startCSI(t, newCluster(t, cluster.Options{Servers: 1}), "node1", "")
	eventually.Succeeds(t, time.Minute, func() error { // it is unknown until the chunk server has reported
		_, err := driver.GetCapacity(t.Context(), &spec.GetCapacityRequest{})
		return err
	})
	result, err := csi.RunSanity(t.Context(), program, dir, driver, driver, "-ginkgo.skip", "Node Service")
	must(t, err)
	// The skipped tests need topology, ControllerGetNodeInfo or a limit of volumes per node, or are
	// disabled in csi-sanity.
	if result.Passed != 73 || len(result.Skipped) != 7 {
		t.Errorf("%d tests passed, and these were skipped:\n%s", result.Passed, strings.Join(result.Skipped, "\n"))
	}
}

func TestCSIDriversJoinWithATokenAndReportAWrongOne(t *testing.T) {
	c, ctx, capability := newCluster(t, cluster.Options{Servers: 1, Closed: true}), eventually.Context(t), csi.Capability("")
	other := t.TempDir()
	must(t, c.Join(ctx, other, "admin"))
	used, err := os.ReadFile(filepath.Join(other, "token"))
	must(t, err)
	host, controller := startCSI(t, c, "controller", string(used), "--services", "controller")
	eventually.Succeeds(t, time.Minute, func() error {
		_, err := controller.Create(ctx, "v", mib, capability)
		if s := status.Convert(err); s.Code() != codes.Unauthenticated || !strings.Contains(s.Message(), "create a new token with make-token") {
			return fmt.Errorf("with a used token: %v", err)
		}
		return nil
	})
	must(t, host.SetToken(command(t, c, "make-token", "--roles", "admin")))
	token := command(t, c, "make-token", "--roles", "client", "--reusable")
	for _, node := range []string{"node1", "node2"} {
		startCSI(t, c, node, token, "--services", "node", "--data-path", "external")
		eventually.Succeeds(t, time.Minute, func() error {
			id, err := controller.Create(ctx, "for-"+node, mib, capability)
			_, publishing := controller.ControllerPublishVolume(ctx, &spec.ControllerPublishVolumeRequest{VolumeId: id, NodeId: node, VolumeCapability: capability})
			return errors.Join(err, publishing)
		})
		if out := command(t, c, "attachments", "csi/for-"+node); !strings.Contains(out, " "+node+" ") {
			t.Errorf("attachments:\n%s", out)
		}
	}
}
