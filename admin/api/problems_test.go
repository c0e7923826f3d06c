package api

import (
	"errors"
	"fmt"
	"net/url"
	"testing"

	"pstorage/admin"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

func TestANameDoesNotChangeTheCodeOfARefusal(t *testing.T) {
	s := newSite(t, 0)
	root := s.administrator()
	for _, name := range []string{"quota exceeded", "in use", "x: directory is not empty"} {
		root.do(fmt.Sprintf(`POST /volumes {"name":%q,"size":1048576}`, name))
		root.do(fmt.Sprintf(`POST /snapshots {"volume":%q,"name":%q,"protected":true}`, name, name))
	}
	root.do(createA)
	root.do(`POST /snapshots {"volume":"a","name":"s"}`)
	ok(s.Admin.Clone(t.Context(), "a@s", []string{"x: " + fsm.ErrProtected.Error()}, nil))
	root.do(`POST /directories {"name":"d","quota":1048576}`)

	for _, name := range []string{"quota exceeded", "in use", "x: directory is not empty"} {
		root.send("DELETE /volumes/" + url.PathEscape(name)).fails(admin.Refused).has("protected against deletion")
	}
	root.send("DELETE /volumes/a").fails(inUse)
	root.send("DELETE /snapshots/a@s").fails(inUse)
	root.send(`POST /volumes {"name":"d/v","size":2097152}`).fails(quotaExceeded)

	_, err := ok(s.Admin.Conn()).Meta.Remove(t.Context(), &metapb.RemoveRequest{Path: "/quota exceeded"})
	if !errors.Is(err, fsm.ErrProtected) || errors.Is(err, fsm.ErrQuota) {
		t.Errorf("the client of the metadata servers has another reason for %v", err)
	}
}
