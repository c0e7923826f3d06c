package registry

import (
	"strings"
	"testing"

	"pstorage/internal/nqn"
	"pstorage/target/internal/san"
)

func TestAHostGroupWithACHAPPasswordIsReportedForASubsystem(t *testing.T) {
	groups := []san.HostGroup{{Name: "db", Account: &san.Account{User: "u", Secret: san.NewSecret([]byte("a CHAP password"))}}}
	for name, want := range map[string]bool{nqn.Prefix + "s": true, "iqn.2014-04.com.pstorage:t": false} {
		a := New(Config{})
		a.server, a.subsystems = newDesk(), newDesk()
		a.served[name] = &servedTarget{description: &description{info: san.Target{Name: name, HostGroups: groups}}, bound: 1}
		if s := a.report()[0]; !s.Running || strings.Contains(s.Failure, "host group db") != want {
			t.Errorf("%s: %v", name, s)
		}
	}
}
