// Package api is the REST API that each metadata server serves on the console's port.
//
// # DESIGN
//
// The table in routes.go is the single source of the routes, their rights and the OpenAPI document,
// which huma derives from the types of the handlers. A handler performs operations of package
// admin. The server keeps no state but its rate limits: tokens, idempotency keys and tasks are in
// the metadata, so any server can answer any request.
//
// Invariants:
//   - Only a bearer token that arrives over TLS authorizes a request. Cookies are ignored.
//   - The leader verifies the token of each request after it has confirmed its quorum. The reads
//     that follow therefore see all earlier writes.
//   - Every name in a request passes through scope.name, and every object that is found by another
//     key is checked against the scope. An object outside the scope looks like a missing one.
//   - Responses have types of their own, so that a field that is added to admin/views does not
//     reach confined tokens unnoticed.
//   - Every error is a Problem.
package api

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"path"
	"strings"
	"time"
	"unicode/utf8"

	"pstorage/admin"
)

// Prefix begins the path of every route.
const Prefix = "/api/v1"

// requestTimeout is shorter than the write timeout of the console's server, so that the client
// receives the error.
const requestTimeout = 50 * time.Second

// Config configures the API.
type Config struct {
	Admin  *admin.Client // with an administrator's rights; it serves all tokens
	Limits Limits        // the zero value means DefaultLimits
	Logger *slog.Logger  // nil discards the log
}

// API is the handler of all paths below /api/.
type API struct {
	admin  *admin.Client
	limits Limits
	log    *slog.Logger
	mux    *http.ServeMux

	connections, running counters
	requests, failures   buckets
}

// New returns the API of a cluster.
func New(config Config) *API {
	limits := cmp.Or(config.Limits, DefaultLimits)
	a := &API{admin: config.Admin, limits: limits, log: cmp.Or(config.Logger, slog.New(slog.DiscardHandler)), mux: http.NewServeMux(),
		requests: buckets{rate: limits.Rate, burst: limits.Burst}, failures: buckets{rate: limits.FailureRate, burst: limits.FailureBurst}}
	a.register()
	a.mux.HandleFunc("/", a.serveUnknown)
	return a
}

func (a *API) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	excess, _ := r.Context().Value(excessKey{}).(bool)
	switch {
	case r.TLS == nil:
		problem(tlsRequired, "the API requires HTTPS").write(w)
	case excess:
		w.Header().Set("Connection", "close")
		problem(rateLimited, "too many connections: the limits are %d in total and %d from one address",
			a.limits.Connections, a.limits.ConnectionsPerAddress).write(w)
	case r.ContentLength > a.limits.Body:
		a.tooLarge().write(w)
	case path.Clean(r.URL.EscapedPath()) != r.URL.EscapedPath(): // ServeMux would redirect the request to another object
		errNoRoute.write(w)
	case !isText(r.URL):
		problem(admin.Invalid, "the URL is not valid percent-encoded UTF-8").write(w)
	default:
		a.mux.ServeHTTP(w, r)
	}
}

// isText also refuses a malformed query, whose parameters net/url would silently drop.
func isText(u *url.URL) bool {
	_, err := url.ParseQuery(u.RawQuery)
	query, _ := url.QueryUnescape(u.RawQuery) // it fails only if ParseQuery does
	return err == nil && utf8.ValidString(u.Path) && utf8.ValidString(query)
}

var errNoRoute = problem(unknownRoute, "there is no such route; see %s%s, and encode each slash in a name as %%2F", Prefix, documentPath)

func (a *API) tooLarge() *Problem {
	return problem(tooLarge, "the request body exceeds the limit of %d bytes", a.limits.Body)
}

// serveUnknown answers the requests that match no route.
func (a *API) serveUnknown(w http.ResponseWriter, r *http.Request) {
	var allowed []string
	for _, method := range []string{http.MethodGet, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete} {
		if _, pattern := a.mux.Handler(&http.Request{Method: method, URL: r.URL}); pattern != "/" {
			allowed = append(allowed, method)
		}
	}
	if len(allowed) == 0 {
		errNoRoute.write(w)
		return
	}
	w.Header().Set("Allow", strings.Join(allowed, ", "))
	problem(methodNotAllowed, "this route supports only %s", w.Header().Get("Allow")).write(w)
}

// guard serves a request to a route if its token has the right to it, and is within its limits.
func (a *API) guard(needs right, w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) error {
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	secret, address := bearer(r), hostOf(r.RemoteAddr)
	done, refusal := a.admit(digest(secret), address)
	if refusal != nil {
		return refusal
	}
	defer done()
	c, err := a.authenticate(ctx, secret, address)
	if err != nil {
		return err
	}
	if err := c.require(needs, "this operation"); err != nil {
		return err
	}
	content, err := a.readBody(w, r)
	if err != nil {
		return err
	}
	r = r.Clone(context.WithValue(admin.WithToken(ctx, c.token), callerKey{}, c))
	r.Body = io.NopCloser(bytes.NewReader(content))
	r.Header.Set("Content-Type", jsonType) // curl -d declares a form
	r.Header.Set("Accept", jsonType)
	if keys := r.Header.Values(keyHeader); len(keys) > 0 && r.Method == http.MethodPost {
		return a.serveOnce(keys[0], content, w, r, serve)
	}
	serve(w, r)
	return nil
}

func (a *API) readBody(w http.ResponseWriter, r *http.Request) ([]byte, error) {
	content, err := io.ReadAll(http.MaxBytesReader(w, r.Body, a.limits.Body))
	if _, over := errors.AsType[*http.MaxBytesError](err); over {
		return nil, a.tooLarge()
	} else if err != nil {
		return nil, problem(admin.Invalid, "cannot read the request body: %v", err)
	}
	return content, nil
}
