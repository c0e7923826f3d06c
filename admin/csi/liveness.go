package csi

import (
	"context"
	"strings"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"pstorage/admin"
	"pstorage/admin/csi/datapath"
)

// Probe fails if a driver listens at an endpoint but does not answer. It is a liveness probe, and
// does not depend on the cluster.
func Probe(ctx context.Context, endpoint string) error {
	socket := strings.TrimPrefix(endpoint, "unix://")
	if datapath.HasNoListener(socket) {
		return nil
	}
	conn, err := grpc.NewClient("unix:"+socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, datapath.ProbeTimeout)
	defer cancel()
	if _, err := spec.NewIdentityClient(conn).Probe(ctx, &spec.ProbeRequest{}); err != nil {
		return admin.Errorf(admin.Unavailable, "the driver did not answer: %w", err)
	}
	return nil
}
