package api

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/itest/harness/effort"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/targetpb"
)

const createA = `POST /volumes {"name":"a","size":1048576}`

// all follows the pages of a list.
func all[T any](u user, list string) (items []T) {
	u.t.Helper()
	for after := ""; ; {
		page := decode[Page[T]](u.do("GET " + list + "&after=" + after))
		if items, after = append(items, page.Items...), page.Next; after == "" {
			return items
		}
	}
}

// hooked calls a function after each lookup and each creation, and fails the call if that fails.
type hooked struct {
	metapb.MetaClient
	lookup, create func() error
}

func (h hooked) Lookup(ctx context.Context, in *metapb.LookupRequest, o ...grpc.CallOption) (*metapb.FileInfo, error) {
	out, err := h.MetaClient.Lookup(ctx, in, o...)
	if err == nil && h.lookup != nil {
		err = h.lookup()
	}
	return out, err
}

func (h hooked) Create(ctx context.Context, in *metapb.CreateRequest, o ...grpc.CallOption) (*metapb.FileInfo, error) {
	out, err := h.MetaClient.Create(ctx, in, o...)
	if err == nil && h.create != nil {
		err = h.create()
	}
	return out, err
}

// server returns the API of another server.
func (s *site) server(h hooked, limits Limits) *API {
	return New(Config{Limits: limits, Admin: s.NewClient(func(conn *admin.Conn) { h.MetaClient, conn.Meta = conn.Meta, &h })})
}

func TestBadRequestsGetProblems(t *testing.T) {
	root := newSite(t, 0).administrator()
	root.do(createA, "Content-Type", "application/x-www-form-urlencoded", "Accept", "text/html")
	root.do(`POST /directories {"name":"d"}`)
	root.do(`POST /volumes {"name":"d/v","size":512}`)
	for request, code := range map[string]admin.Code{
		"GET /nothing": unknownRoute, "GET /volumes/": unknownRoute, "GET /volumes/d/v": unknownRoute, "GET //volumes": unknownRoute,
		"PUT /volumes": methodNotAllowed, "POST /openapi.json": methodNotAllowed,
		"GET /volumes/b": admin.NotFound, "GET /volumes/d": admin.NotFound, "DELETE /volumes/d": admin.NotFound, "DELETE /directories/a": admin.NotFound,
		"GET /volumes?directory=x": admin.NotFound, "GET /snapshots/a@s": admin.NotFound, "GET /tasks/x": admin.NotFound, "GET /targets/x": admin.NotFound,
		"GET /volumes?limit=0": admin.Invalid, "GET /volumes?limit=1001": admin.Invalid, "GET /volumes?after=*": admin.Invalid,
		"GET /volumes?label=*": admin.Invalid, "GET /volumes/%ff": admin.Invalid, "GET /volumes/%00": admin.Invalid, "GET /snapshots/a": admin.Invalid,
		"DELETE /volumes/a?keep_snapshot=true": admin.Invalid, "GET /events?since=today": admin.Invalid, "GET /snapshots/a@%ff": admin.Invalid,
		"POST /volumes": admin.Invalid, "POST /volumes {": admin.Invalid, "POST /volumes []": admin.Invalid, "POST /volumes null": admin.Invalid,
		createA:                                                             admin.Exists,
		"DELETE /directories/d":                                             inUse,
		`POST /volumes {"name":"b"}`:                                        admin.Invalid,
		`POST /volumes {"name":"b","size":-512}`:                            admin.Invalid,
		`POST /volumes {"name":"b","size":100}`:                             admin.Invalid,
		`POST /volumes {"name":"b","size":1e30}`:                            admin.Invalid,
		`POST /volumes {"name":"b","size":512,"replica":"1"}`:               admin.Invalid,
		`POST /volumes {"name":"b","size":512,"tier":9}`:                    admin.Invalid,
		`POST /volumes {"name":"b","size":512,"Size":1024}`:                 admin.Invalid,
		`PATCH /volumes/a {"replicas_min":1}`:                               admin.Invalid,
		`POST /volumes {"name":"x/b","size":512}`:                           admin.NotFound,
		`POST /volumes/a/rename {"name":"b@c"}`:                             admin.Invalid,
		`POST /volumes/a/rename {"name":"d/v"}`:                             admin.Exists,
		`POST /volumes/a/resize {"size":512}`:                               admin.Invalid,
		`PATCH /volumes/a {"tier":1,"labels":{"*":""}}`:                     admin.Invalid,
		`POST /snapshots {"volume":"a","labels":{"pstorage.io/group":"x"}}`: admin.Invalid,
	} {
		root.send(request).fails(code)
	}
	root.send(`PATCH /volumes/a {"replicas_norm":4294967298}`).fails(admin.Invalid).has("4294967298 of replicas_norm is out of range").lacks("Go struct")
	root.do("GET /volumes/a").has(`"tier":0`)
	if allowed := root.send("PUT /volumes/a").Header().Get("Allow"); allowed != "GET, PATCH, DELETE" {
		t.Errorf("Allow: %s", allowed)
	}
}

func TestOnlyAValidTokenOverTLSIsAccepted(t *testing.T) {
	s := newSite(t, 0)
	root := s.administrator()
	plain := httptest.NewRequest(http.MethodGet, "http://test"+Prefix+"/volumes", nil)
	plain.Header.Set("Authorization", "Bearer "+root.secret)
	root.serve("plain HTTP", plain).fails(tlsRequired)
	for _, header := range []string{"", "Bearer", "Basic " + root.secret, root.secret, "Bearer " + root.secret + "x"} {
		if r := root.send("GET /token", "Authorization", header).fails(admin.Unauthenticated); r.Header().Get("WWW-Authenticate") == "" {
			t.Error("the response names no scheme")
		}
	}
	root.do("GET /token", "Authorization", "bearer "+root.secret).has(`"name":"root"`)
	if err := s.Admin.RevokeAPIToken(t.Context(), "root"); err != nil {
		t.Fatal(err)
	}
	root.send("GET /token").fails(admin.Unauthenticated)
}

func TestARequestWithAKeyTakesEffectOnce(t *testing.T) {
	s := newSite(t, 0)
	root := s.administrator()
	lossy := s.server(hooked{create: func() error { return status.Error(codes.Unavailable, "the reply was lost") }}, Limits{})
	if r := root.via(lossy).send(createA, keyHeader, "k").fails(admin.Unavailable).has(`"retryable":true`); r.Header().Get("Retry-After") == "" {
		t.Error("no Retry-After")
	}
	var requests sync.WaitGroup
	responses := make([]response, 8)
	for i := range responses {
		requests.Go(func() { responses[i] = root.send(createA, keyHeader, "k") })
	}
	requests.Wait()
	root.do("DELETE /volumes/a")
	late := root.send(`POST /volumes { "size": 1048576, "name": "a" }`, keyHeader, "k")
	for _, r := range responses {
		if r.Code != http.StatusCreated || late.Code != r.Code || r.Body.String() != late.Body.String() || r.etag() != late.etag() {
			t.Errorf("got %d %s and %d %s", r.Code, r.Body, late.Code, late.Body)
		}
	}
	if late.Header().Get(replayedHeader) != "true" {
		t.Error("the repeat is not marked")
	}
	root.send("GET /volumes/a").fails(admin.NotFound)
	root.send(`POST /volumes {"name":"a","size":512}`, keyHeader, "k").fails(admin.KeyReused)
	root.send(createA, keyHeader, strings.Repeat("k", 256)).fails(admin.Invalid)
	s.user("other", admin.RoleProvisioner, "").do(createA, keyHeader, "k").lacks(decode[Volume](late).UUID)

	root.send(`POST /volumes {"name":"d/v","size":512}`, keyHeader, "retried").fails(admin.NotFound)
	root.do(`POST /directories {"name":"d"}`)
	root.do(`POST /volumes {"name":"d/v","size":512}`, keyHeader, "retried")
}

func TestAChangeNeedsTheCurrentETag(t *testing.T) {
	root := newSite(t, 1).administrator()
	for _, request := range []string{createA, `POST /directories {"name":"d"}`, `POST /snapshots {"volume":"a","name":"s"}`,
		`POST /volumes {"name":"n","size":512}`, `POST /exports {"source":"a"}`, `POST /targets {"name":"t","portals":["127.0.0.1:3260"]}`} {
		root.do(request)
	}
	for _, c := range [][2]string{
		{"/directories/d", `PATCH /directories/d {"quota":512,"tier":1}`}, {"/directories/d", "DELETE /directories/d"},
		{"/exports/a", `PUT /exports/a {"read_only":true}`}, {"/exports/a", "DELETE /exports/a"},
		{"/targets/t", `PATCH /targets/t {"comment":"c"}`}, {"/targets/t", "DELETE /targets/t"},
		{"/volumes/a", `PATCH /volumes/a {"tier":1,"labels":{"k":"v"}}`}, {"/volumes/a", `POST /volumes/a/resize {"size":2097152}`},
		{"/schedules/n", `PUT /schedules/n {"weekly":1}`}, {"/schedules/n", "DELETE /schedules/n"},
		{"/volumes/a", `POST /volumes/a/rollback {"snapshot":"s"}`},
		{"/snapshots/a@s", `PATCH /snapshots/a@s {"protected":false,"labels":{"k":"v"}}`}, {"/snapshots/a@s", "DELETE /snapshots/a@s?defer=true"},
		{"/volumes/a", `POST /volumes/a/rename {"name":"b"}`}, {"/volumes/b", "DELETE /volumes/b"},
	} {
		before := root.do("GET " + c[0]).etag()
		root.send(c[1], "If-Match", `"0", W/`+before).fails(admin.Changed)
		if after := root.do(c[1], "If-Match", `"0", `+before).etag(); after == before {
			t.Errorf("%s: the ETag has not changed", c[1])
		} else if now := root.send("GET " + c[0]); after != "" && now.Code == http.StatusOK && now.etag() != after {
			t.Errorf("%s: the ETag is %s, but then %s", c[1], after, now.etag())
		}
	}
}

func TestAChangeBetweenCheckAndWriteIsNoticed(t *testing.T) {
	s := newSite(t, 0)
	root := s.administrator()
	var meanwhile atomic.Pointer[[]string]
	slow := root.via(s.server(hooked{lookup: func() error {
		if requests := meanwhile.Swap(nil); requests != nil {
			for _, request := range *requests {
				root.do(request)
			}
		}
		return nil
	}}, Limits{}))
	first := root.do(createA)
	meanwhile.Store(&[]string{`PATCH /volumes/a {"labels":{"k":"v"}}`})
	slow.send("DELETE /volumes/a", "If-Match", first.etag()).fails(admin.Changed)

	meanwhile.Store(&[]string{`POST /volumes/a/rename {"name":"b"}`, createA})
	slow.send("DELETE /volumes/" + decode[Volume](first).UUID).fails(admin.Changed)

	root.do(`POST /directories {"name":"d"}`)
	meanwhile.Store(&[]string{"DELETE /directories/d", `POST /volumes {"name":"d","size":512}`})
	slow.send("DELETE /directories/d").fails(admin.Changed)
	if left := all[Volume](root, "/volumes?limit=10"); len(left) != 3 {
		t.Errorf("left: %v", left)
	}
}

func TestActionsOnLostDataDoNotFollowTheName(t *testing.T) {
	s := newSite(t, 0)
	root := s.administrator()
	for action, lookups := range map[string]int{"acknowledge-loss": 1, "recover-packed": 2} {
		create := `POST /volumes {"name":"` + action + `","size":512}`
		request := "POST /volumes/" + decode[Volume](root.do(create)).UUID + "/" + action
		slow := root.via(s.server(hooked{lookup: func() error {
			if lookups--; lookups == 0 { // the last one before the change
				root.do("POST /volumes/" + action + `/rename {"name":"old-` + action + `"}`)
				root.do(create)
			}
			return nil
		}}, Limits{}))
		slow.send(request).fails(admin.Changed)
		slow.do(request)
	}
}

// racingTargets calls a function before each change of a target.
type racingTargets struct {
	targetpb.TargetsClient
	before func()
}

func (r racingTargets) SetTarget(ctx context.Context, in *targetpb.SetTargetRequest, o ...grpc.CallOption) (*targetpb.Target, error) {
	r.before()
	return r.TargetsClient.SetTarget(ctx, in, o...)
}

func (r racingTargets) AddLun(ctx context.Context, in *targetpb.AddLunRequest, o ...grpc.CallOption) (*targetpb.Target, error) {
	r.before()
	return r.TargetsClient.AddLun(ctx, in, o...)
}

func (r racingTargets) StartTarget(ctx context.Context, in *targetpb.StartTargetRequest, o ...grpc.CallOption) (*targetpb.Target, error) {
	r.before()
	return r.TargetsClient.StartTarget(ctx, in, o...)
}

func (r racingTargets) StopTarget(ctx context.Context, in *targetpb.StopTargetRequest, o ...grpc.CallOption) (*targetpb.StopTargetReply, error) {
	r.before()
	return r.TargetsClient.StopTarget(ctx, in, o...)
}

func TestAConcurrentChangeOfATargetIsNotOverwritten(t *testing.T) {
	effort.Slow(t)
	s := newSite(t, 0)
	root := s.administrator()
	root.do(createA)
	root.do(`POST /targets {"name":"t","portals":["127.0.0.1:3260"]}`)
	var comment string
	slow := New(Config{Admin: s.NewClient(func(conn *admin.Conn) {
		conn.Targets = racingTargets{conn.Targets, func() { root.do(`PATCH /targets/t {"comment":"` + comment + `"}`) }}
	})})
	for i, request := range []string{`PATCH /targets/t {"comment":"late"}`, `POST /targets/t/luns {"lun":1,"volume":"a"}`,
		"POST /targets/t/start", "POST /targets/t/stop"} {
		comment = fmt.Sprint("first", i)
		root.via(slow).send(request, "If-Match", root.do("GET /targets/t").etag()).fails(admin.Changed)
		root.do("GET /targets/t").has(comment, `"luns":[]`, `"state":"stopped"`)
	}
	root.do(`POST /targets/t/luns {"lun":1,"volume":"a"}`, "If-Match", root.do("GET /targets/t").etag())
}

// racingExports calls a function before each change of an export.
type racingExports struct {
	metapb.MetaClient
	before func()
}

func (r racingExports) SetExport(ctx context.Context, in *metapb.SetExportRequest, o ...grpc.CallOption) (*metapb.Export, error) {
	r.before()
	return r.MetaClient.SetExport(ctx, in, o...)
}

func (r racingExports) DeleteExport(ctx context.Context, in *metapb.DeleteExportRequest, o ...grpc.CallOption) (*metapb.DeleteExportReply, error) {
	r.before()
	return r.MetaClient.DeleteExport(ctx, in, o...)
}

func TestAConcurrentChangeOfAnExportIsNotOverwritten(t *testing.T) {
	s := newSite(t, 0)
	root, meanwhile := s.administrator(), `POST /exports {"source":"a","clients":["unix"]}`
	root.do(createA)
	slow := root.via(New(Config{Admin: s.NewClient(func(conn *admin.Conn) { conn.Meta = racingExports{conn.Meta, func() { root.do(meanwhile) }} })}))
	slow.send(`POST /exports {"source":"a"}`).fails(admin.Exists)
	root.do("GET /exports/a").has("unix")
	for i, request := range []string{"PUT /exports/a {}", "DELETE /exports/a"} {
		meanwhile = fmt.Sprintf(`PUT /exports/a {"clients":["cert:%d"]}`, i)
		slow.send(request, "If-Match", root.do("GET /exports/a").etag()).fails(admin.Changed)
		root.do("GET /exports/a").has(fmt.Sprint("cert:", i))
	}
}

func TestANameCannotPassForAUUID(t *testing.T) {
	s := newSite(t, 0)
	root := s.administrator()
	id := decode[Volume](root.do(createA)).UUID
	for _, request := range []string{`POST /volumes {"name":"$N","size":512}`, `POST /volumes/a/rename {"name":"/$N"}`, `POST /volumes/a/clone {"name":"$N"}`} {
		root.send(strings.ReplaceAll(request, "$N", id)).fails(admin.Invalid).has("cannot be a UUID")
	}
	root.do(`POST /directories {"name":"d"}`)
	root.do(`POST /volumes {"name":"d/` + id + `","size":512}`)
	ok(s.Admin.CreateVolume(t.Context(), id, admin.VolumeOptions{Size: 512}))
	root.do("GET /volumes/%2F" + id).has(`"name":"` + id)
}

func TestAnAttachedVolumeIsDeletedOnlyByForce(t *testing.T) {
	s := newSite(t, 0)
	root := s.administrator()
	root.do(createA)
	ok(s.Admin.Attach(t.Context(), "a", admin.AttachOptions{}))
	root.send("DELETE /volumes/a").fails(inUse).has("attached to host ")
	root.do("DELETE /volumes/a?force=true")
}

func TestTheLimitOfTasksIsRetryable(t *testing.T) {
	s := newSite(t, 1)
	root := s.administrator()
	root.do(createA)
	root.do(`POST /snapshots {"volume":"a","name":"s"}`)
	var names, ids []string
	for i := range fsm.MaxTasksOfToken + 1 {
		names = append(names, fmt.Sprint("c", i))
	}
	ok(s.Admin.Clone(t.Context(), "a@s", names, nil))
	for _, name := range names[1:] {
		ids = append(ids, decode[Task](root.do("POST /volumes/"+name+"/flatten")).ID)
	}
	root.send("POST /volumes/c0/flatten").fails(rateLimited).has(`"retryable":true`, "unfinished tasks")
	if got := views.Map(all[Task](root, "/tasks?limit=7"), func(t Task) string { return t.ID }); !slices.Equal(got, ids) {
		t.Errorf("tasks are listed in the order %q", got)
	}
}

func TestPagesHaveEachItemOnce(t *testing.T) {
	root := newSite(t, 0).administrator()
	var want []string
	for _, directory := range []string{"a", "a/b", "a/c", "a+", "e"} {
		root.do(fmt.Sprintf(`POST /directories {"name":%q}`, directory))
	}
	for i, name := range []string{"a/b/1", "a/b/2", "a/v", "a+/3", "b", "c", "f"} {
		root.do(fmt.Sprintf(`POST /volumes {"name":%q,"size":512,"labels":{"odd":"%d","all":""}}`, name, i%2))
		root.do(fmt.Sprintf(`POST /exports {"source":%q}`, name))
		want = append(want, name)
	}
	names := func(list string) []string {
		return views.Map(all[struct{ Name string }](root, list), func(item struct{ Name string }) string { return item.Name })
	}
	for limit := 1; limit <= len(want)+1; limit++ {
		for list, want := range map[string][]string{
			"/volumes?": want, "/volumes?recursive=false&": {"b", "c", "f"}, "/volumes?directory=a&": want[:3], "/volumes?directory=b&": nil,
			"/volumes?label=odd=1&label=all&": {"a/b/2", "a+/3", "c"}, "/directories?": {"a", "a/b", "a/c", "a+", "e"},
			"/exports?": slices.Sorted(slices.Values(want)),
		} {
			if got := names(fmt.Sprint(list, "limit=", limit)); !slices.Equal(got, want) {
				t.Errorf("%slimit=%d: %q, want %q", list, limit, got, want)
			}
		}
	}
	if page := decode[Page[Volume]](root.do("GET /volumes?limit=3")); len(page.Items) != 3 {
		t.Errorf("directories take the place of volumes: %v", page)
	}
}

func TestCreatingAnExportNeverReplacesItsRestrictions(t *testing.T) {
	root := newSite(t, 0).administrator()
	root.do(createA)
	root.do(`POST /exports {"source":"a","clients":["unix"]}`)
	root.do(`POST /exports {"source":"a","clients":["unix"]}`)
	root.send(`POST /exports {"source":"a"}`).fails(admin.Exists)
	root.do("GET /exports/a").has("unix")
}

func TestAnExportByUUIDDoesNotFollowTheName(t *testing.T) {
	root := newSite(t, 0).administrator()
	root.do(createA)
	id := decode[Snapshot](root.do(`POST /snapshots {"volume":"a","name":"s"}`)).UUID
	pinned := `"snapshot_uuid":"` + id + `"`
	for _, source := range []string{id, "a@" + id} { // the second request is a repeat
		root.do(`POST /exports {"source":"`+source+`"}`).has(`"name":"a@s"`, `"snapshot":"s"`, pinned)
	}
	root.do(`PUT /exports/a@s {"clients":["unix"]}`).has(pinned)
	root.do(`POST /exports {"source":"a@s","name":"latest"}`).has(`"snapshot":"s"`)
}

func TestLimitsOfSizeAndRate(t *testing.T) {
	s := newSite(t, 0)
	limits := DefaultLimits
	limits.Rate, limits.Burst, limits.FailureRate, limits.FailureBurst = 0, 2, 0, 1
	root := s.administrator().via(s.server(hooked{}, limits))
	padded := createA + strings.Repeat(" ", int(limits.Body)-len(createA)+len("POST /volumes "))
	root.do(padded)
	root.send(padded + " ").fails(tooLarge)
	endless := httptest.NewRequest(http.MethodPost, "https://test"+Prefix+"/volumes", io.MultiReader(strings.NewReader(padded+padded)))
	endless.Header.Set("Authorization", "Bearer "+root.secret)
	root.serve("a body of unknown length", endless).fails(tooLarge)

	root.send("GET /token", "Authorization", "").fails(admin.Unauthenticated)
	root.send("GET /token", "Authorization", "").fails(rateLimited)
	root.do("GET /token")
	if r := root.send("GET /token").fails(rateLimited); r.Header().Get("Retry-After") == "" {
		t.Error("no Retry-After")
	}
	s.user("other", admin.RoleViewer, "").via(root.api).do("GET /token")
}

func TestLimitOfConcurrentRequests(t *testing.T) {
	s := newSite(t, 0)
	limits := DefaultLimits
	limits.Concurrent = 1
	root := s.administrator()
	var during response
	root = root.via(s.server(hooked{create: func() error { during = root.send("GET /token"); return nil }}, limits))
	root.do("GET /token")
	root.do(createA)
	during.fails(rateLimited)
	root.do("GET /token")
}

func TestLimitsOfConnections(t *testing.T) {
	limits := DefaultLimits
	limits.Connections, limits.ConnectionsPerAddress = 3, 2
	a, server := New(Config{Limits: limits}), &http.Server{}
	a.CountConnections(server)
	connect := func(host byte, code admin.Code) net.Conn {
		t.Helper()
		conn := remote{address: &net.TCPAddr{IP: net.IPv4(127, 0, 0, host)}}
		r := httptest.NewRequestWithContext(server.ConnContext(t.Context(), conn), http.MethodGet, "https://test"+Prefix+"/token", nil)
		if got := (user{t: t, api: a}).serve("GET /token", r).fails(code); got.Header().Get("Connection") == "close" {
			server.ConnState(conn, http.StateClosed)
		}
		return conn
	}
	first := connect(1, admin.Unauthenticated)
	connect(1, admin.Unauthenticated)
	connect(1, rateLimited)
	connect(2, admin.Unauthenticated)
	connect(3, rateLimited)
	server.ConnState(first, http.StateClosed)
	connect(1, admin.Unauthenticated)
}

type remote struct {
	net.Conn
	address net.Addr
}

func (r remote) RemoteAddr() net.Addr { return r.address }
