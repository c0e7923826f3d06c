package api

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"pstorage/admin"
	"pstorage/meta/client"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// withoutDetails makes refusals look like those of an older leader.
func withoutDetails(ctx context.Context, method string, in, out any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, o ...grpc.CallOption) error {
	s := status.Convert(invoke(ctx, method, in, out, conn, o...))
	return status.Error(s.Code(), s.Message())
}

func TestANameDoesNotChangeTheCodeOfARefusal(t *testing.T) {
	s := newSite(t, 0)
	older := admin.New(admin.Config{Root: t.TempDir(), Dial: func(o ...client.Option) (*admin.Conn, error) {
		return s.Dial(append(o, client.WithDialOptions(grpc.WithChainUnaryInterceptor(withoutDetails)))...)
	}})
	defer older.Close()
	root := s.administrator()
	for _, name := range []string{"quota exceeded", "in use", "x: directory is not empty"} {
		root.do(fmt.Sprintf(`POST /volumes {"name":%q,"size":1048576}`, name))
		root.do(fmt.Sprintf(`POST /snapshots {"volume":%q,"name":%q,"protected":true}`, name, name))
	}
	root.do(createA)
	root.do(`POST /snapshots {"volume":"a","name":"s"}`)
	ok(s.Admin.Clone(t.Context(), "a@s", []string{"x: " + fsm.ErrProtected.Error()}, nil))
	root.do(`POST /directories {"name":"d","quota":1048576}`)

	for _, c := range []*admin.Client{s.Admin, older} {
		u := root.via(New(Config{Admin: c, Limits: DefaultLimits}))
		for _, name := range []string{"quota exceeded", "in use", "x: directory is not empty"} {
			u.send("DELETE /volumes/" + url.PathEscape(name)).fails(admin.Refused).has("protected against deletion")
		}
		u.send("DELETE /volumes/a").fails(inUse)
		u.send("DELETE /snapshots/a@s").fails(inUse)
		u.send(`POST /volumes {"name":"d/v","size":2097152}`).fails(quotaExceeded)

		_, err := ok(c.Conn()).Meta.Remove(t.Context(), &metapb.RemoveRequest{Path: "/quota exceeded"})
		if !errors.Is(err, fsm.ErrProtected) || errors.Is(err, fsm.ErrQuota) {
			t.Errorf("the client of the metadata servers has another reason for %v", err)
		}
	}
}
