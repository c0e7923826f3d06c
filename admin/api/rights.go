package api

import (
	"context"
	"crypto/sha256"
	"net/http"
	"slices"
	"strings"
	"time"

	"pstorage/admin"
	"pstorage/admin/views"
)

// right says which tokens can use a route.
type right struct {
	roles      []string
	unconfined bool // the route is about the whole cluster, and closed to confined tokens
}

var (
	viewers        = right{roles: []string{admin.RoleViewer, admin.RoleProvisioner, admin.RoleAdmin}}
	provisioners   = right{roles: []string{admin.RoleProvisioner, admin.RoleAdmin}}
	admins         = right{roles: []string{admin.RoleAdmin}}
	clusterViewers = right{roles: viewers.roles, unconfined: true}
	clusterAdmins  = right{roles: admins.roles, unconfined: true}
)

func (r right) String() string {
	text := "a token with the role " + strings.Join(r.roles, " or ")
	if len(r.roles) == len(viewers.roles) {
		text = "a token"
	}
	if r.unconfined {
		text += " that is not confined to a directory"
	}
	return text
}

// caller is the token of a request. The handlers are its methods.
type caller struct {
	admin *admin.Client
	token views.APIToken
	scope scope
}

type callerKey struct{}

func (c *caller) require(r right, what string) error {
	if !slices.Contains(r.roles, c.token.Role) || r.unconfined && c.scope.confined() {
		return problem(forbidden, "%s requires %v", what, r)
	}
	return nil
}

// bearer returns the token of a request, or "" if it has none.
func bearer(r *http.Request) string {
	if scheme, secret, _ := strings.Cut(r.Header.Get("Authorization"), " "); strings.EqualFold(scheme, "Bearer") {
		return strings.TrimSpace(secret)
	}
	return ""
}

// digest identifies a token in the limits, so that they keep no secrets.
func digest(secret string) string { return string(new(sha256.Sum256([]byte(secret)))[:]) }

// authenticate verifies a token. Failures are limited by address, but never lock out a
// valid token from the same address.
func (a *API) authenticate(ctx context.Context, secret, address string) (*caller, error) {
	refusal := problem(admin.Unauthenticated, `send a token in the header "Authorization: Bearer TOKEN"; "pstorage api-token create" creates one`)
	if secret != "" {
		token, err := a.admin.VerifyAPIToken(ctx, secret)
		if err == nil {
			a.requests.of(digest(secret)) // from now on, admit limits its rate
			return &caller{a.admin, token, scope(strings.Trim(token.Directory, "/"))}, nil
		}
		if admin.CodeOf(err) != admin.Unauthenticated {
			return nil, err
		}
		refusal = problem(admin.Unauthenticated, "the token is unknown, revoked or expired")
	}
	if !a.failures.allow(address) {
		return nil, problem(rateLimited, "too many requests without a valid token came from this address")
	}
	return nil, refusal
}

// Token describes the token of the request.
type Token struct {
	Name      string     `json:"name"`
	Role      string     `json:"role" doc:"viewer, provisioner or admin."`
	Directory string     `json:"directory,omitempty" doc:"The directory to which the token is confined."`
	Expires   *time.Time `json:"expires,omitempty"`
}

func (c *caller) getToken(context.Context, *struct{}) (*reply[Token], error) {
	return &reply[Token]{Token{c.token.Name, c.token.Role, string(c.scope), c.token.Expires}}, nil
}
