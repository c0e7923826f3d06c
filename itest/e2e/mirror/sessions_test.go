//go:build e2e

package mirror

import (
	"errors"
	"net/url"
	"strings"
	"testing"

	"pstorage/blockstore/blocktest"
	"pstorage/itest/harness/iscsi"
)

// login reports whether an initiator that begins with a read gets the data of the volume db. It
// then loses its connection.
func (p *process) login(initiator string, resumes bool) (admitted bool) {
	p.t.Helper()
	at, err := url.Parse(p.ISCSI("demo"))
	if err != nil {
		p.t.Fatal(err)
	}
	target := strings.TrimSuffix(at.Path[1:], "demo/1") + "db"
	s, err := iscsi.Login(p.t.Context(), at.Host, iscsi.Options{Initiator: "iqn.2026-01.example:" + initiator, Target: target, Resume: resumes})
	if err != nil {
		p.t.Fatal(err)
	}
	defer s.Close()
	if _, err = s.DoWhenReady(1, iscsi.Read16(0, 1), nil, 512); err != nil && !errors.Is(err, iscsi.ErrStatus) {
		p.t.Fatal(err)
	}
	return err == nil
}

func TestAForcedPromotionRefusesTheSessionsOfTheOtherSite(t *testing.T) {
	t.Parallel()
	east, west := startProcess(t), startProcess(t)
	east.expect("create db -s 64M", "")
	east.write(blocktest.Bytes(1, 64*kib))
	token := east.expect("mirror invite west --address "+east.address, "^pstorage-mirror-1")
	if _, err := west.Run(t.Context(), token, "--timeout", "2m", "mirror", "join", "east", "--address", west.address, "--token-file", "-"); err != nil {
		t.Fatal(err)
	}
	east.expect("mirror create shop db --peer west --interval 1h", "")
	east.expect("mirror demote shop", "")
	west.expect("mirror promote shop", "")
	if !west.login("planned", true) {
		t.Error("a session was refused after a planned failover")
	}
	west.expect("mirror sync shop", "")
	west.Kill()

	east.expect("mirror promote shop --force --yes", "promoted")
	if !east.login("new", false) {
		t.Error("a new session was refused")
	}
	if east.login("survivor", true) {
		t.Error("a session of the lost site has continued")
	}
	east.await("stat", "survivor") // the refusal does not wait for its record
}
