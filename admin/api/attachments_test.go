package api

import (
	"testing"

	"pstorage/admin"
)

func TestATenantCannotLiftTheAdministratorsFence(t *testing.T) {
	const (
		attach = `POST /attachments {"volume":"t/v","host":"b1"}`
		detach = "DELETE /attachments/t%2Fv/b1"
	)
	s, root, tenant := newTenant(t)
	ok(s.Admin.Attach(t.Context(), "t/v", admin.AttachOptions{Host: "b1", HostID: "id1"}))
	tenant.do(detach + "?force=true")
	tenant.do(attach)
	root.do(detach)
	tenant.do(attach)

	for _, detachedBefore := range []bool{false, true} {
		if detachedBefore {
			tenant.do(detach)
		}
		root.do(detach + "?force=true")
		tenant.do(detach + "?force=true")
		tenant.send(attach).fails(forbidden).has("the administrator has fenced it")
		tenant.send(detach + "?forget=true").fails(forbidden)
		tenant.do("GET /attachments").has(`"state":"detached"`)

		root.do(attach)
		tenant.do(detach)
		tenant.do(attach)
	}
}
