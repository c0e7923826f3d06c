package admin

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"regexp"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"pstorage/admin/views"
	"pstorage/meta/client"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/raft/requestid"
)

// Roles of API tokens.
const (
	RoleViewer      = fsm.RoleViewer      // reads
	RoleProvisioner = fsm.RoleProvisioner // also manages volumes and snapshots
	RoleAdmin       = fsm.RoleAdmin
)

// secretPrefix lets people and secret scanners recognize an API token.
const secretPrefix = "pst_"

var apiSecret = regexp.MustCompile(`^` + secretPrefix + `[A-Z2-7]{52}$`)

// hashSecret needs no salt and no slow hash, because a secret has 260 random bits.
func hashSecret(secret string) []byte { return new(sha256.Sum256([]byte(secret)))[:] }

// APITokenOptions describe a new API token.
type APITokenOptions struct {
	Role      string
	Directory string        // confines the token, and must exist; empty: the whole cluster
	Lifetime  time.Duration // 0: the token does not expire
}

// ParseLifetime parses a duration such as 12h, or a number of days such as 90d. The empty text
// stands for an unlimited lifetime, which is 0.
func ParseLifetime(text string) (time.Duration, error) {
	if text == "" {
		return 0, nil
	}
	lifetime, err := time.ParseDuration(text)
	if number, inDays := strings.CutSuffix(text, "d"); inDays {
		var days uint64
		days, err = strconv.ParseUint(number, 10, 16)
		lifetime = time.Duration(days) * 24 * time.Hour
	}
	if err != nil || lifetime < time.Second {
		return 0, Errorf(Invalid, "invalid lifetime %q: specify a time between 1s and 36500d, such as 12h or 90d", text)
	}
	return lifetime, nil
}

// CreateAPIToken creates a bearer token for the REST API. The cluster stores only a hash, so the
// secret cannot be shown again.
func (c *Client) CreateAPIToken(ctx context.Context, name string, o APITokenOptions) (secret string, _ views.APIToken, _ error) {
	if strings.HasPrefix(name, secretPrefix) { // it would appear in events
		return "", views.APIToken{}, Errorf(Invalid, "the name of an API token cannot begin with %s", secretPrefix)
	}
	if o.Lifetime != 0 && o.Lifetime < time.Second {
		return "", views.APIToken{}, Errorf(Invalid, "invalid lifetime %v: the minimum is 1s", o.Lifetime)
	}
	secret = secretPrefix + rand.Text()[:26] + rand.Text()[:26]
	request := &metapb.CreateApiTokenRequest{Id: randomBytes(fsm.APITokenIDSize), Hash: hashSecret(secret),
		Name: name, Role: o.Role, Seconds: int64(o.Lifetime / time.Second)}
	if o.Directory != "" {
		request.Directory = NamespacePath(o.Directory)
	}
	token, err := callAutomation(ctx, c, metapb.AutomationClient.CreateApiToken, request)
	switch status.Code(err) {
	case codes.OK:
		c.warnOfNoQuota(ctx, o)
		return secret, views.NewAPIToken(token), nil
	case codes.NotFound:
		err = Errorf(NotFound, "cannot create API token %s: directory %s does not exist; create it first", name, o.Directory)
	case codes.AlreadyExists:
		err = Errorf(Exists, "API token %s already exists; revoke it first, or choose another name", name)
	}
	return "", views.APIToken{}, c.Explain("API token "+name, err)
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // never fails
	return b
}

// APITokens returns the API tokens by name, including the expired ones.
func (c *Client) APITokens(ctx context.Context) ([]views.APIToken, error) {
	reply, err := callAutomation(ctx, c, metapb.AutomationClient.ListApiTokens, &metapb.ListApiTokensRequest{})
	return append([]views.APIToken{}, views.Map(reply.GetTokens(), views.NewAPIToken)...), c.Explain("list API tokens", err)
}

// RevokeAPIToken deletes an API token. No server accepts it afterwards, but requests that were
// already accepted and its tasks continue.
func (c *Client) RevokeAPIToken(ctx context.Context, name string) error {
	if strings.HasPrefix(name, secretPrefix) { // the message must not quote a secret
		return Errorf(Invalid, "specify the name of the API token, not its secret; run %q to list the names", "pstorage api-token list")
	}
	_, err := callAutomation(ctx, c, metapb.AutomationClient.RevokeApiToken, &metapb.RevokeApiTokenRequest{Name: name})
	if status.Code(err) == codes.NotFound {
		return Errorf(NotFound, "API token %s does not exist", name)
	}
	return c.Explain("API token "+name, err)
}

// VerifyAPIToken returns the token with a secret, or an error with the code Unauthenticated. The
// leader confirms its quorum first, so the reads that follow see all earlier changes.
func (c *Client) VerifyAPIToken(ctx context.Context, secret string) (views.APIToken, error) {
	if !apiSecret.MatchString(secret) {
		return views.APIToken{}, Errorf(Unauthenticated, "the API token is malformed; create one with %q", "pstorage api-token create")
	}
	token, err := callAutomation(ctx, c, metapb.AutomationClient.VerifyApiToken, &metapb.VerifyApiTokenRequest{Hash: hashSecret(secret)})
	switch {
	case status.Code(err) == codes.NotFound:
		return views.APIToken{}, Errorf(Unauthenticated, "the API token is unknown or was revoked")
	case err != nil:
		return views.APIToken{}, c.Explain("verify the API token", err)
	case token.Expired:
		return views.APIToken{}, Errorf(Unauthenticated, "API token %s has expired", token.Name)
	}
	return views.NewAPIToken(token), nil
}

type tokenKey struct{}

// WithToken returns a context whose operations act for an API token. Events name the token, and it
// owns the idempotency keys and the tasks. The leader enforces the tenant limits of a confined
// token, but it is the caller that enforces the token's role and directory.
func WithToken(ctx context.Context, token views.APIToken) context.Context {
	if token.Directory != "" {
		ctx = requestid.WithTenant(ctx, NamespacePath(token.Directory))
	}
	return metadata.AppendToOutgoingContext(context.WithValue(ctx, tokenKey{}, token), client.TokenHeader, token.Name)
}

// tokenOf returns the zero value if the context acts for no token.
func tokenOf(ctx context.Context) views.APIToken {
	token, _ := ctx.Value(tokenKey{}).(views.APIToken)
	return token
}

// callAutomation sends a request about tokens, tasks or tenants. The caller explains the error.
func callAutomation[R, T any](ctx context.Context, c *Client, method rpc[metapb.AutomationClient, R, T], request R) (reply T, err error) {
	err = c.Call(ctx, func(ctx context.Context, conn *Conn) (err error) {
		reply, err = method(metapb.NewAutomationClient(conn.Client), ctx, request)
		return err
	})
	return reply, err
}
