package transport

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health/grpc_health_v1"

	"pstorage/meta/trust"
	"pstorage/meta/trust/trusttest"
)

// teller is a gRPC service that keeps who has called.
type teller struct {
	grpc_health_v1.UnimplementedHealthServer
	callers chan trust.Identity
}

func (s *teller) Check(ctx context.Context, _ *grpc_health_v1.HealthCheckRequest) (*grpc_health_v1.HealthCheckResponse, error) {
	peer, known := PeerOf(ctx)
	if known != (peer != trust.Identity{}) {
		peer.Machine = "contradiction"
	}
	s.callers <- peer
	return &grpc_health_v1.HealthCheckResponse{}, nil
}

func serveGRPC(t *testing.T, e *Endpoint) (string, *teller) {
	t.Helper()
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	service := &teller{callers: make(chan trust.Identity, 10)}
	server := grpc.NewServer(grpc.Creds(e.GRPC(0)))
	grpc_health_v1.RegisterHealthServer(server, service)
	go func() { _ = server.Serve(e.Listen(inner, everybody, nil)) }()
	t.Cleanup(server.Stop)
	return inner.Addr().String(), service
}

func call(t *testing.T, address string, by credentials.TransportCredentials) error {
	t.Helper()
	c, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(by))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	_, err = grpc_health_v1.NewHealthClient(c).Check(ctx, &grpc_health_v1.HealthCheckRequest{})
	return err
}

func TestHandlersKnowWhoCalls(t *testing.T) {
	ours := trusttest.New(t, "pcs1")
	address, service := serveGRPC(t, endpoint(ours.Join("server", trust.Metadata), Both))
	if err := call(t, address, endpoint(ours.Join("admin", trust.Admin), Closed).GRPC(trust.Metadata)); err != nil {
		t.Fatal(err)
	}
	if caller := <-service.callers; caller != ours.Identity("admin", trust.Admin) {
		t.Errorf("the caller is %+v", caller)
	}
	if err := call(t, address, insecure.NewCredentials()); err != nil {
		t.Fatalf("a client of a release without credentials: %v", err)
	}
	if caller := <-service.callers; caller != (trust.Identity{}) {
		t.Errorf("a plain caller is %+v", caller)
	}
}

func TestAClientIsToldWhyItCannotCall(t *testing.T) {
	ours := trusttest.New(t, "pcs1")
	address, _ := serveGRPC(t, endpoint(ours.Join("server", trust.Metadata), Closed))
	for what, test := range map[string]struct {
		by   credentials.TransportCredentials
		says string
	}{
		"no credentials":         {endpoint(foreignNode(), Closed).GRPC(trust.Metadata), trust.ErrNoCredentials.Error()},
		"the wrong server":       {endpoint(ours.Join("client", trust.Client), Closed).GRPC(trust.Chunks), trust.ErrRole.Error()},
		"another cluster":        {endpoint(trusttest.New(t, "pcs2").Join("client", trust.Client), Closed).GRPC(trust.Metadata), trust.ErrForeign.Error()},
		"a release without them": {insecure.NewCredentials(), "this cluster requires authentication"},
	} {
		if err := call(t, address, test.by); err == nil || !strings.Contains(err.Error(), test.says) {
			t.Errorf("%s: %v", what, err)
		}
	}
}
