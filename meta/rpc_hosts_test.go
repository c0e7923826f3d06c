package meta

import (
	"errors"
	"testing"

	"google.golang.org/grpc/codes"

	"pstorage/meta/client"
	"pstorage/meta/metapb"
	"pstorage/meta/trust"
	"pstorage/meta/trust/join"
)

func TestOnlyTheCurrentPasswordAdmitsAHost(t *testing.T) {
	c := foundWith(t, "old", 1)
	admin, user := c.joined(trust.Admin).client(), c.joined(trust.Client).client()
	plain, err := client.New(c.addresses())
	if err != nil {
		t.Fatal(err)
	}
	defer plain.Close()
	set := func(by *client.Client, password string) error {
		return errorOf(metapb.NewHostsClient(by).SetPassword(within(t), &metapb.SetPasswordRequest{Password: password}))
	}
	joins := func(password string, want error) {
		t.Helper()
		if err := c.machine(trust.Client).withPassword(password); !errors.Is(err, want) {
			t.Errorf("with password %q: got %v, want %v", password, err, want)
		}
	}
	wantCode(t, "without a certificate", set(plain, "new"), codes.FailedPrecondition)
	wantCode(t, "without the admin role", set(user, "new"), codes.PermissionDenied)
	wantCode(t, "change", set(admin, "new"), codes.OK)
	joins("old", join.ErrPassword)
	joins("new", nil)
	wantCode(t, "remove", set(admin, ""), codes.OK)
	joins("new", join.ErrNoPassword)
	wantCode(t, "a host that has joined", errorOf(user.Status(within(t), &metapb.StatusRequest{})), codes.OK)
}
