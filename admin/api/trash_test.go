package api

import (
	"testing"

	"pstorage/admin"
)

func TestATenantReachesOnlyItsOwnTrash(t *testing.T) {
	s, root, tenant := newTenant(t)
	root.do(`PATCH /directories/t {"trash":"1h"}`).has(`"trash":"1h"`)
	tenant.send(`PATCH /volumes/t%2Fv {"trash":"off"}`).fails(forbidden)
	root.do(`POST /volumes {"name":"other","size":512,"trash":"1h"}`)
	root.do("DELETE /volumes/other")
	tenant.do("DELETE /volumes/t%2Fv")
	tenant.do("GET /trash").has("t/v").lacks("other")
	for _, request := range []string{"GET /trash/trash-1", "DELETE /trash/trash-1", `POST /trash/trash-1/restore {"name":"t/x"}`} {
		tenant.send(request).fails(admin.NotFound)
	}
	tenant.send(`POST /trash/trash-2/restore {"name":"outside"}`).fails(forbidden)
	s.user("provisioner", admin.RoleProvisioner, "t").send("DELETE /trash/trash-2").fails(forbidden)

	tenant.do(`POST /volumes {"name":"t/large","size":4194304}`)
	tenant.send("POST /trash/trash-2/restore {}").fails(quotaExceeded)
	tenant.do("DELETE /volumes/t%2Flarge")
	root.do(`PATCH /directories/t/tenant-limits {"set":{"volumes":1}}`)
	tenant.do("POST /trash/trash-2/restore {}").has(`"name":"t/v"`)
	tenant.send("POST /trash/trash-3/restore {}").fails(quotaExceeded).has("tenant limit volumes")

	root.do("DELETE /volumes/t%2Fv")
	root.do("DELETE /directories/t")
	successor := s.user("successor", admin.RoleAdmin, "t")
	successor.do("GET /trash").lacks("t/")
	successor.send("POST /trash/trash-3/restore {}").fails(admin.NotFound)
	root.do("DELETE /trash/trash-3")
	root.do("GET /trash").has("t/v").lacks("t/large")
}
