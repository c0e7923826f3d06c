package api

import (
	"testing"

	"pstorage/admin"
)

func TestAWeakerEncodingNeedsConsent(t *testing.T) {
	root := newSite(t, 3).administrator()
	root.do(`POST /volumes {"name":"v","size":512}`)
	root.do(`POST /directories {"name":"d"}`)
	root.do(`POST /snapshots {"volume":"v","name":"s"}`)
	for _, request := range []string{`POST /volumes {"name":"w","size":512,`, `POST /directories {"name":"e",`, `POST /volumes/v/clone {"name":"x",`,
		`POST /snapshots/v@s/clone {"name":"y",`, `PATCH /volumes/v {`, `PATCH /directories/d {`} {
		root.send(request + `"encoding":"2+1"}`).fails(admin.Invalid).has("accept_weaker_encoding")
		root.do(request + `"encoding":"2+1","accept_weaker_encoding":true}`).has(`"encoding":"2+1"`)
	}
}
