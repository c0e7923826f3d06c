package api

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/google/uuid"

	"pstorage/admin"
	"pstorage/itest/harness/effort"
	"pstorage/meta/metapb"
)

// step is a request of the tour. $D is a directory, $H a host, and the other variables are objects
// that earlier steps have created.
type step struct {
	request string
	// who lists the tokens that may send it: Viewer, Provisioner and Admin, and in lower case those
	// that are confined to $D.
	who    string
	status int
	has    string // a part of the response
	keeps  string // the variable for the new object
}

const everyone, writers = "VPAvpa", "PApa"

// tour uses every route. It states the rights independently of routes.go.
var tour = []step{
	{"GET /token", everyone, 200, `"role"`, ""},
	{"GET /status", "VPA", 200, `"chunk_servers":[{`, ""},
	{"GET /recovery", "VPA", 200, `"pending":false`, ""},
	{"POST /recovery/accept", "A", 200, `"pending":false`, ""},
	{`POST /directories {"name":"$D/sub"}`, writers, 201, `"name":"$D/sub"`, ""},
	{`PATCH /directories/$D%2Fsub {"quota":4096}`, "Aa", 200, `"limit":4096`, ""},
	{"GET /capacity?directory=$D/sub", everyone, 200, `"available":4096`, ""},
	{`PATCH /directories/$D%2Fsub/tenant-limits {"inherit":["volumes"]}`, "A", 200, `"limits":[]`, ""},
	{"GET /capacity", everyone, 200, `"quotas"`, ""},
	{"GET /directories/$D%2Fsub", everyone, 200, `"limit":4096`, ""},
	{"GET /directories?directory=$D", everyone, 200, `"name":"$D/sub"`, ""},
	{"GET /directories", everyone, 200, `"name":"$D/sub"`, ""},
	{"DELETE /directories/$D%2Fsub", "Aa", 204, "", ""},
	{`POST /directories {"name":"$D/sub"}`, writers, 201, "", ""},
	{"DELETE /directories/$D%2Fsub", writers, 204, "", ""},
	{`POST /directories {"name":"$D/limited","quota":512}`, "Aa", 201, `"limit":512`, ""},

	{`POST /volumes {"name":"$D/v","size":1048576}`, writers, 201, `"size":1048576`, "$V=$D/v"},
	{"GET /volumes/$V", everyone, 200, `"name":"$D/v"`, ""},
	{`PATCH /volumes/$V {"labels":{"k":"1"},"multi_attach":true}`, writers, 200, `"labels":{"k":"1"}`, ""},
	{`PATCH /volumes/$V {"max_iops":100}`, "PA", 200, `"multi_attach":true,"max_iops":100`, ""},
	{"GET /volumes?label=k=1", everyone, 200, `"name":"$D/v"`, ""},
	{"GET /volumes?directory=$D&recursive=false", everyone, 200, `"name":"$D/v"`, ""},
	{`POST /volumes/$V/resize {"size":2097152}`, writers, 200, `"size":2097152`, ""},
	{`POST /volumes {"name":"$D/n","size":512}`, writers, 201, "", "$N=$D/n"}, // a scheduled snapshot must not disturb later steps
	{`PUT /schedules/$N {"weekly":2}`, writers, 200, `"weekly":2`, ""},
	{"GET /schedules/$N", everyone, 200, `"weekly":2`, ""},
	{"GET /schedules", everyone, 200, `"volume":"$D/n"`, ""},
	{"DELETE /schedules/$N", writers, 204, "", ""},

	{`POST /snapshots {"volume":"$V","name":"s","protected":true}`, writers, 201, `"protected":true`, "$S=$D/v@s"},
	{`PATCH /snapshots/$S {"protected":false,"labels":{"k":"2"}}`, writers, 200, `"labels":{"k":"2"}`, ""},
	{"GET /snapshots/$S", everyone, 200, `"protected":false`, ""},
	{"GET /volumes/$V/usage", everyone, 200, `"size":2097152,"data":0`, ""},
	{"GET /volumes/$V/snapshot-usage", everyone, 200, `"name":"s"`, ""},
	{"GET /snapshots?volume=$V", everyone, 200, `"name":"s"`, ""},
	{"GET /snapshots?directory=$D", everyone, 200, `"name":"s"`, ""},
	{"GET /snapshots", everyone, 200, `"volume":"$D/v"`, ""},
	{`POST /volumes/$V/resize {"size":3145728}`, writers, 200, "", ""},
	{`POST /volumes/$V/rollback {"snapshot":"$S"}`, writers, 200, `"size":2097152`, ""},
	{`POST /snapshots/$S/clone {"name":"$D/c"}`, writers, 201, `"clone_of":"$D/v@s"`, "$C=$D/c"},
	{`POST /volumes/$V/clone {"name":"$D/w","size":4194304}`, writers, 201, `"size":4194304`, "$W=$D/w"},
	{`POST /snapshot-groups {"volumes":["$V","$W"],"name":"g"}`, writers, 201, `"volume":"$D/w"`, "$G"},
	{"GET /snapshot-groups/$G", everyone, 200, `"volume":"$D/v"`, ""},
	{"GET /snapshot-groups", everyone, 200, `"volume":"$D/w"`, ""},
	{"DELETE /snapshot-groups/$G", writers, 204, "", ""},
	{"POST /volumes/$C/acknowledge-loss", "A", 200, `"lost_blocks":0`, ""},
	{"POST /volumes/$V/recover-outdated", "A", 200, `"volumes":[]`, ""},
	{"POST /volumes/$V/recover-packed", "A", 200, `"name":"$D/v"`, ""},
	{"POST /volumes/$C/flatten", writers, 202, `"volume":"$D/c"`, "$T"},
	{"GET /tasks/$T", everyone, 200, `"kind":"flatten"`, ""},
	{"GET /tasks", everyone, 200, `"volume":"$D/c"`, ""},
	{"POST /tasks/$T/cancel", writers, 200, `"state":"canceled"`, ""},

	{`POST /attachments {"volume":"$V","host":"$H"}`, writers, 201, `"state":"attached"`, ""},
	{"GET /attachments?volume=$V", everyone, 200, `"volume":"$D/v"`, ""},
	{"GET /attachments", everyone, 200, `"volume":"$D/v"`, ""},
	{"DELETE /attachments/$V/$H?forget=true", writers, 200, `"state":"detached"`, ""},
	{`POST /exports {"source":"$V"}`, writers, 201, `"name":"$D/v"`, ""},
	{`POST /exports {"source":"$S","name":"$D/old"}`, writers, 201, `"snapshot":"s","read_only":true`, ""},
	{`PUT /exports/$D%2Fv {"clients":["unix"]}`, writers, 200, `"clients":["unix"]`, ""},
	{"GET /exports/$D%2Fv", everyone, 200, `"clients":["unix"]`, ""},
	{"GET /exports", everyone, 200, `"name":"$D/old"`, ""},
	{"GET /claims?name=$D/v", everyone, 200, `"client":"10.0.0.8","protocol":"nbd","volume":"$D/v","state":"refused"`, ""},
	{"DELETE /claims/$D%2Fv/10.0.0.8", writers, 204, "", ""},
	{"DELETE /exports/$D%2Fv/blocked/10.0.0.7", "A", 204, "", ""},
	{"DELETE /exports/$D%2Fv", writers, 204, "", ""},
	{"DELETE /exports/$D%2Fold", writers, 204, "", ""},

	{`POST /volumes {"name":"$D/kept","size":512,"trash":"1h"}`, "PA", 201, `"trash":"1h"`, ""},
	{"DELETE /volumes/$D%2Fkept", writers, 204, "", ""},
	{"GET /trash", everyone, 200, `"id":"$E"`, ""},
	{"GET /trash/$E", everyone, 200, `"name":"$D/kept"`, ""},
	{"POST /trash/$E/restore {}", writers, 200, `"name":"$D/kept"`, ""},
	{"DELETE /volumes/$D%2Fkept", writers, 204, "", ""},
	{"DELETE /trash/$F", "Aa", 204, "", ""},

	{"POST /targets/$D/start", "A", 404, "", ""}, // starting needs a target daemon, as in itest/e2e
	{`POST /targets/$D/move {"host":"$H"}`, "A", 404, "", ""},
	{`POST /targets {"name":"$D","portals":["127.0.0.1:3260"]}`, "A", 201, `"state":"stopped"`, ""},
	{`PATCH /targets/$D {"comment":"text"}`, "A", 200, `"comment":"text"`, ""},
	{`POST /targets/$D/luns {"lun":1,"volume":"$W"}`, "A", 201, `"volume":"$D/w"`, ""},
	{"GET /targets/$D", "VPA", 200, `"kept":true`, ""},
	{"GET /targets", "VPA", 200, `$D"`, ""},
	{"POST /targets/$D/stop", "A", 200, `"state":"stopped"`, ""},
	{`PATCH /targets/$D/luns/1 {"groups":[],"offline":true}`, "A", 200, `"offline":true,"groups":[]`, ""},
	{"DELETE /targets/$D/luns/1", "A", 200, `"luns":[]`, ""},
	{"DELETE /targets/$D", "A", 204, "", ""},

	{`POST /chap-accounts {"name":"$D","password":"twelve bytes"}`, "A", 201, `"name":"$D","targets":[]`, ""},
	{`PATCH /chap-accounts/$D {"password":"twelve others"}`, "A", 200, `"name":"$D"`, ""},
	{"GET /chap-accounts/$D", "VPA", 200, `"name":"$D"`, ""},
	{"GET /chap-accounts", "VPA", 200, `"name":"$D"`, ""},
	{`POST /host-groups {"name":"$D","initiators":["iqn.a"],"account":"$D"}`, "A", 201, `"initiators":["iqn.a"],"account":"$D"`, ""},
	{`PATCH /host-groups/$D {"add_initiators":["iqn.b"]}`, "A", 200, `["iqn.a","iqn.b"]`, ""},
	{"GET /host-groups/$D", "VPA", 200, `"name":"$D"`, ""},
	{"GET /host-groups", "VPA", 200, `"name":"$D"`, ""},
	{"DELETE /host-groups/$D", "A", 204, "", ""},
	{"DELETE /chap-accounts/$D", "A", 204, "", ""},
	{"GET /hosts", "VPA", 200, `"chunk_servers":[{`, ""},
	{"GET /hosts/$H", "VPA", 200, `"high_availability":{"id":"$H"`, ""},
	{"POST /hosts/$H/drain", "A", 202, `"high_availability"`, ""},
	{"POST /hosts/worn/disks/sda/acknowledge", "A", 200, `"acknowledged":true`, ""},
	{"POST /hosts/$H/undrain", "A", 200, `"high_availability"`, ""},
	{"GET /hosts/$H/status", "VPA", 200, `"daemon":"targetd"`, ""},
	{"PUT /hosts/$H/maintenance?force=true", "A", 202, `"state":"maintenance"`, ""},
	{"DELETE /hosts/$H/maintenance", "A", 202, `"daemons"`, ""},
	{"PUT /hosts/unknown/removal", "A", 404, "", ""},
	{"DELETE /hosts/$H/removal", "A", 409, "not being removed", ""},

	{"GET /backup-repositories", "VPA", 200, `"name":"nas"`, ""},
	{"GET /backup-repositories/nas", "VPA", 200, `"append_only":false`, ""},
	{`POST /backup-repositories/nas/backups {"source":"$V"}`, "A", 202, `"kind":"backup"`, ""},
	{"GET /backup-repositories/nas/backups", "VPA", 200, `"items":[]`, ""}, // backups and mirrors need workers, as in protection_test.go
	{"DELETE /backup-repositories/nas/backups/12345678", "A", 404, "", ""},
	{`POST /backup-repositories/nas/restore {"backup":"12345678"}`, "A", 404, "", ""},
	{`PUT /backup-schedules/s {"repository":"nas","paths":["$D"],"daily":7}`, "A", 200, `"daily":7`, ""},
	{"GET /backup-schedules/s", "VPA", 200, `"paths":["$D"]`, ""},
	{"GET /backup-schedules", "VPA", 200, `"name":"s"`, ""},
	{"DELETE /backup-schedules/s", "A", 204, "", ""},
	{"POST /backup-schedules/s/run", "A", 404, "", ""},
	{"GET /mirror-peers", "VPA", 200, `"items":[]`, ""},
	{"GET /mirror-peers/p", "VPA", 404, "", ""},
	{"GET /mirrors", "VPA", 200, `"items":[]`, ""},
	{`POST /mirrors {"name":"m","peer":"p","volumes":["$V"]}`, "A", 404, "", ""},
	{"GET /mirrors/m", "VPA", 404, "", ""},
	{`PATCH /mirrors/m {"interval_seconds":60}`, "A", 404, "", ""},
	{"POST /mirrors/m/sync", "A", 404, "", ""},
	{"POST /mirrors/m/demote", "A", 404, "", ""},
	{"POST /mirrors/m/promote", "A", 404, "", ""},
	{"POST /mirrors/m/resync", "A", 404, "", ""},
	{`POST /mirrors/m/clone {"directory":"drill"}`, "A", 404, "", ""},
	{"DELETE /mirrors/m", "A", 404, "", ""},

	{"GET /events", everyone, 200, `"items"`, ""},
	{"DELETE /snapshots/$S?defer=true", writers, 204, "", ""},
	{`POST /volumes/$W/rename {"name":"$D/x"}`, writers, 200, `"name":"$D/x"`, ""},
	{"DELETE /volumes/$V?defer=true", writers, 204, "", ""},
}

// variables are the values of the tour's variables.
type variables map[string]string

func (v variables) expand(text string) string {
	for name, value := range v {
		text = strings.ReplaceAll(text, name, value)
	}
	return text
}

func (v variables) request(s step) string {
	escaped := variables{}
	for name, value := range v {
		escaped[name] = url.PathEscape(value)
	}
	head, body, _ := strings.Cut(s.request, " {")
	if body != "" {
		body = " {" + v.expand(body)
	}
	return escaped.expand(head) + body
}

// absent replaces every object by one that does not exist.
func (v variables) absent() variables {
	out := variables{"$D": "absent", "$H": v["$H"], "$T": "987654321", "$E": "trash-98", "$F": "trash-99"}
	for name, value := range v {
		if isUUID(value) {
			out[name] = uuid.NewSHA1(uuid.Nil, []byte(value)).String()
		} else if out[name] == "" {
			out[name] = strings.ReplaceAll(value, v["$D"], "absent")
		}
	}
	return out
}

func TestEveryRouteAgainstEveryRoleAndAnOutsider(t *testing.T) {
	roles := map[rune]string{'v': admin.RoleViewer, 'p': admin.RoleProvisioner, 'a': admin.RoleAdmin}
	tokens := everyone
	if effort.Short(t) {
		tokens = "Pa"
	}
	for i, who := range tokens {
		role, confined := roles[who|' '], who >= 'a'
		t.Run(string(who)+"-"+role, func(t *testing.T) {
			s := newSite(t, 1)
			root := s.administrator()
			root.do(`POST /directories {"name":"hidden"}`)
			root.do(`POST /volumes {"name":"anchor","size":512}`)
			ok(s.Admin.JoinHA(t.Context(), admin.JoinHAOptions{})) // makes the host known without a target daemon
			s.Register("nas", "secret")
			s.ReportWornDisk("worn")
			for _, volume := range []string{"old", "refused"} {
				for _, client := range []string{"10.0.0.7", "10.0.0.8"} {
					ok(ok(s.Dial()).Meta.BindNbdClient(t.Context(), &metapb.NbdBinding{Export: "hidden/v", Client: client, Volume: volume, Owner: 1}))
				}
			}
			host := ok(s.Admin.ThisHost()).ID
			actor := s.user("actor", role, map[bool]string{true: "hidden"}[confined])
			w := walk{root, actor, s.user("outsider", admin.RoleAdmin, "hid"), who, i%2 == 0, variables{"$D": "hidden", "$H": host, "$E": "trash-1", "$F": "trash-2"}}
			var used []string
			for _, step := range tour {
				used = append(used, w.take(step))
			}
			for _, r := range routes() {
				if !slices.Contains(used, r.id) {
					t.Errorf("the tour does not use the route %s", r.pattern)
				}
			}
		})
	}
}

// walk is the tour of one token.
type walk struct {
	root, actor, outsider user
	who                   rune
	byUUID                bool
	variables
}

// take tries a step without the right to it, then performs it. It returns the operation.
func (w walk) take(s step) string {
	t, request := w.root.t, w.request(s)
	user{t: t, api: w.root.api}.send(request).fails(admin.Unauthenticated)
	w.probe(s)
	sender := w.actor
	if !strings.ContainsRune(s.who, w.who) {
		w.actor.send(request).fails(forbidden)
		sender = w.root
	}
	r := sender.send(request, keyHeader, uuid.NewString())
	if r.Code != s.status {
		t.Fatalf("%s: %d %s; want %d", request, r.Code, r.Body, s.status)
	}
	if r.has(w.expand(s.has)); w.who >= 'a' && sender == w.actor {
		r.lacks("anchor")
	}
	if location := r.Header().Get("Location"); location != "" {
		w.root.do("GET " + strings.TrimPrefix(location, Prefix))
	}
	if variable, name, _ := strings.Cut(s.keeps, "="); name != "" && !w.byUUID {
		w.variables[variable] = w.expand(name)
	} else if variable != "" {
		object := decode[struct{ UUID, ID string }](r)
		w.variables[variable] = cmp.Or(object.UUID, object.ID)
	}
	return r.operation
}

// probe checks that a token which is confined to another directory achieves nothing, and that it
// cannot tell the objects of the step from ones that do not exist.
func (w walk) probe(s step) {
	got := w.outsider.send(w.request(s))
	if !strings.Contains(s.request, "$") && strings.Contains(s.who, "a") { // it lists the outsider's own directory
		if got.lacks("hidden", "anchor"); got.Code != http.StatusOK {
			got.t.Errorf("%s: the outsider gets %d", got.request, got.Code)
		}
		return
	}
	absent := w.absent()
	want := w.outsider.send(absent.request(s)).Body.String()
	for name, value := range absent {
		want = strings.ReplaceAll(want, value, w.variables[name])
	}
	if got.Code != http.StatusForbidden && got.Code != http.StatusNotFound || got.Body.String() != want {
		got.t.Errorf("%s: the outsider gets %d %s; for absent objects it gets %s", got.request, got.Code, got.Body, want)
	}
}
