package systemd

import (
	"os"
	"testing"
)

func TestADaemonStopsOnlyAUnitOfItsOwn(t *testing.T) {
	for groups, want := range map[string]string{
		"0::/system.slice/pstorage-mdsd.service\n":                                            "pstorage-mdsd.service",
		"1:cpu:/\n0::/system.slice/system-pstorage\\x2dcsd.slice/pstorage-csd@a-cs.service\n": "pstorage-csd@a-cs.service",
		"0::/system.slice/ssh.service\n":                                                      "",
	} {
		if got := unitIn(groups); got != want {
			t.Errorf("%q: got %q", groups, got)
		}
	}
}

func TestAStopThatTerminatesSystemctlHasBegun(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	for script, begun := range map[string]bool{"kill -TERM $$": true, "kill -KILL $$": false, "exit 1": false} {
		if err := os.WriteFile(dir+"/systemctl", []byte("#!/bin/sh\n"+script), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := BeginStop(t.Context(), "pstorage-mdsd.service"); (err == nil) != begun {
			t.Errorf("%s: %v", script, err)
		}
	}
}
