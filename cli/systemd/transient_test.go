package systemd

import (
	"slices"
	"testing"
)

func TestATransientUnitGetsTheVariablesAndCredentialsOfDropIns(t *testing.T) {
	// The form of systemd 252's reply.
	in, err := parseInputs("disk@-.service", []byte(`{"type":"a{sv}","data":[{"Type":{"type":"s","data":"notify"},
		"Environment":{"type":"as","data":["TOKEN=/run/credentials/disk@-.service/token","Q=it's $x \"y\""]},
		"EnvironmentFiles":{"type":"a(sb)","data":[["/a",false],["/b",true]]},
		"SetCredential":{"type":"a(say)","data":[["two",[97,0]]]},
		"SetCredentialEncrypted":{"type":"a(say)","data":[["sealed",[1,2,3]]]},
		"LoadCredential":{"type":"a(ss)","data":[["token","/etc/token"]]},
		"LoadCredentialEncrypted":{"type":"a(ss)","data":[]}}]}`))
	want := []string{"--unit=test.service", "--setenv=TOKEN=/run/credentials/test.service/token", `--setenv=Q=it's $x "y"`,
		"--property=EnvironmentFile=/a", "--property=EnvironmentFile=-/b", "--property=LoadCredential=token:/etc/token",
		`--property=SetCredential=two:\x61\x00`, "--property=SetCredentialEncrypted=sealed:AQID"}
	if got := in.Arguments("test.service"); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v", got, err)
	}
}
