package api

import (
	"net/http"
	"strings"
	"testing"

	"pstorage/admin"
)

const subsystem = "nqn.2014-04.com.pstorage:san"

func TestTheProtocolOfATargetIsChosenAtItsCreation(t *testing.T) {
	root := newSite(t, 0).administrator()
	root.do(`POST /targets {"name":"san","portals":["127.0.0.1"]}`).has(`"iqn":"iqn.2014-04.com.pstorage:san"`, `"protocol":"iscsi"`)
	created := root.do(`POST /targets {"name":"san","protocol":"nvme","portals":["127.0.0.1"]}`).has(subsystem, "127.0.0.1:4420")
	root.do("GET " + strings.TrimPrefix(created.Header().Get("Location"), Prefix)).has(`"protocol":"nvme"`)
	root.do("GET /targets/san").has(`"protocol":"iscsi"`)
	root.do("GET /targets").has(`"protocol":"iscsi"`, `"protocol":"nvme"`)
	root.send(`POST /targets {"name":"t","protocol":"fc","portals":["127.0.0.1"]}`).fails(admin.Invalid)

	long := subsystem + strings.Repeat("x", 223-len(subsystem)) // too long for a short iSCSI name
	root.do(`POST /targets {"name":"` + long + `","protocol":"nvme","portals":["127.0.0.2"]}`)
	root.do("DELETE /targets/" + long)
}

func TestAShortISCSINameMayLookLikeAnNQN(t *testing.T) {
	root := newSite(t, 1).administrator()
	const short, full = "nqn.2020-01.example", `"iqn":"iqn.2014-04.com.pstorage:nqn.2020-01.example"`
	root.do(`POST /volumes {"name":"a","size":1048576}`)
	root.do(`POST /targets {"name":"` + short + `","portals":["127.0.0.1"]}`).has(full)
	for _, request := range []string{"GET $T", `PATCH $T {"comment":"c"}`, `POST $T/luns {"lun":0,"volume":"a"}`,
		`PATCH $T/luns/0 {"offline":true}`, "POST $T/stop", "DELETE $T/luns/0"} {
		root.do(strings.Replace(request, "$T", "/targets/"+short, 1), "If-Match", root.do("GET /targets/"+short).etag()).has(full)
	}
	root.do("DELETE /targets/" + short)
	root.send("GET /targets/" + short).fails(admin.NotFound)
}

func TestANameDoesNotStandForTwoTargets(t *testing.T) {
	root := newSite(t, 0).administrator()
	for first, second := range map[string]string{"iscsi": "nvme", "nvme": "iscsi"} {
		create := `POST /targets {"name":"` + subsystem + `","portals":["127.0.0.1"],"protocol":"`
		root.do(create + first + `"}`)
		root.send(create + second + `"}`).fails(admin.Exists)
		root.do("DELETE /targets/" + subsystem)
	}
}

func TestASubsystemIsHiddenFromTenants(t *testing.T) {
	s := newSite(t, 1)
	root, tenant := s.administrator(), s.user("tenant", admin.RoleAdmin, "own")
	tenant.do(`POST /volumes {"name":"own/a","size":1048576}`)
	root.do(`POST /targets {"name":"san","protocol":"nvme","portals":["127.0.0.1"]}`)
	root.do("POST /targets/" + subsystem + `/luns {"lun":1,"volume":"own/a"}`)
	for _, request := range []string{"GET /targets", "GET /targets/" + subsystem, "DELETE /targets/" + subsystem + "/luns/1",
		`POST /targets {"name":"own","protocol":"nvme"}`, "GET /claims?name=" + subsystem + "/1"} {
		tenant.send(request).fails(forbidden)
	}
	if r := tenant.send("DELETE /volumes/own%2Fa").lacks(subsystem); r.Code != http.StatusConflict {
		t.Errorf("deleting a namespace's volume: %d %s", r.Code, r.Body)
	}
	for _, request := range []string{"GET /volumes/own%2Fa", "GET /events", "GET /claims?name=own/a"} {
		tenant.do(request).lacks(subsystem)
	}
}
