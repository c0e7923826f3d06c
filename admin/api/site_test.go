package api

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"golang.org/x/time/rate"

	"pstorage/admin"
	"pstorage/admin/admintest"
	"pstorage/itest/harness/rest"
)

func ok[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func servedDocument() []byte {
	w := httptest.NewRecorder()
	New(Config{}).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "https://test"+Prefix+documentPath, nil))
	return w.Body.Bytes()
}

var document = sync.OnceValue(func() *rest.Document { return ok(rest.Parse(context.Background(), servedDocument())) })

// site is a cluster with its API.
type site struct {
	*admintest.Cluster
	t   *testing.T
	api *API
}

func newSite(t *testing.T, chunkServers int) *site {
	t.Parallel()
	s := &site{Cluster: admintest.Start(t, chunkServers), t: t}
	limits := DefaultLimits
	limits.FailureRate = rate.Inf
	s.api = New(Config{Admin: s.NewClient(nil), Limits: limits})
	return s
}

// user sends requests with a token.
type user struct {
	t      *testing.T
	api    *API
	secret string
}

// user creates a token, and the directory to which it is confined if that does not exist.
func (s *site) user(name, role, directory string) user {
	s.t.Helper()
	if _, err := s.Admin.Volume(s.t.Context(), directory); err != nil {
		ok(s.Admin.CreateDirectory(s.t.Context(), directory, nil))
	}
	secret, _, err := s.Admin.CreateAPIToken(s.t.Context(), name, admin.APITokenOptions{Role: role, Directory: directory})
	if err != nil {
		s.t.Fatal(err)
	}
	return user{s.t, s.api, secret}
}

func (s *site) administrator() user { return s.user("root", admin.RoleAdmin, "") }

// via returns the same user at another server.
func (u user) via(a *API) user { return user{u.t, a, u.secret} }

// response is a response that matches the document.
type response struct {
	*httptest.ResponseRecorder
	t         *testing.T
	request   string
	operation string // empty if no route has matched
}

// send sends "METHOD PATH [BODY]" with pairs of header names and values.
func (u user) send(request string, headers ...string) response {
	u.t.Helper()
	parts := append(strings.SplitN(request, " ", 3), "")
	r := httptest.NewRequestWithContext(u.t.Context(), parts[0], "https://test"+Prefix+parts[1], strings.NewReader(parts[2]))
	if u.secret != "" {
		r.Header.Set("Authorization", "Bearer "+u.secret)
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	return u.serve(request, r)
}

// serve validates the response to a request against the document.
func (u user) serve(request string, r *http.Request) response {
	u.t.Helper()
	out := response{ResponseRecorder: httptest.NewRecorder(), t: u.t, request: request}
	u.api.ServeHTTP(out.ResponseRecorder, r)
	var err error
	if out.operation, err = document().Validate(r, out.Code, out.Header(), out.Body.Bytes()); err != nil {
		u.t.Errorf("%.200s: the response does not match the document: %v", request, err)
	}
	return out
}

// do sends a request that must succeed.
func (u user) do(request string, headers ...string) response {
	u.t.Helper()
	r := u.send(request, headers...)
	if r.Code >= http.StatusMultipleChoices {
		u.t.Fatalf("%s: %d: %s", request, r.Code, r.Body)
	}
	return r
}

func decode[T any](r response) (value T) {
	r.t.Helper()
	if err := json.Unmarshal(r.Body.Bytes(), &value); err != nil {
		r.t.Fatalf("%s: %v: %s", r.request, err, r.Body)
	}
	return value
}

func (r response) etag() string { return r.Header().Get("ETag") }

func (r response) fails(code admin.Code) response {
	r.t.Helper()
	if r.Code != statuses[code] || decode[Problem](r).Code != string(code) || decode[Problem](r).Status != r.Code {
		r.t.Errorf("%.200s: %d %s; want the code %s", r.request, r.Code, r.Body, code)
	}
	return r
}

func (r response) has(texts ...string) response {
	r.t.Helper()
	for _, text := range texts {
		if !strings.Contains(r.Body.String(), text) {
			r.t.Errorf("%s: no %s in %s", r.request, text, r.Body)
		}
	}
	return r
}

func (r response) lacks(texts ...string) response {
	r.t.Helper()
	for _, text := range texts {
		if strings.Contains(r.Body.String(), text) {
			r.t.Errorf("%s: %s in %s", r.request, text, r.Body)
		}
	}
	return r
}
