package host_test

import (
	"path/filepath"
	"strings"
	"testing"

	"pstorage/cli/clitest"
	"pstorage/cli/host"
	"pstorage/cli/packaging"
	"pstorage/cli/systemd"
)

const settingsName = "etc/pstorage/daemons.env"

func TestMakeMDSConfiguresItsService(t *testing.T) {
	for name, c := range map[string]struct {
		files            map[string]string
		cluster, options string
	}{
		"no file":            {nil, "mine", "--insecure-network"},
		"as installed":       {map[string]string{settingsName: packaging.Settings()}, "mine", "--insecure-network"},
		"with options":       {map[string]string{settingsName: "CLUSTER=mine\nMDSD_ARGS=--zeroconf"}, "mine", "--insecure-network --zeroconf"},
		"of another cluster": {map[string]string{settingsName: "CLUSTER=other\n"}, "other", ""},
		"pcs1 is in use":     {map[string]string{settingsName: "CLUSTER=pcs1\n", "etc/pstorage/clusters/pcs1/bs.list": ""}, "pcs1", ""},
	} {
		s := clitest.NewSession(t)
		for file, text := range c.files {
			s.Put(file, text)
		}
		s.Must("-c", "mine", "make-mds", "-I", "-a", "192.0.2.1", "-r", filepath.Join(s.Root, "mds"), "--insecure-network")
		if got := systemd.Settings(s.Text(settingsName)); got.Get("CLUSTER") != c.cluster || got.Get("MDSD_ARGS") != c.options {
			t.Errorf("%s:\n%s", name, got)
		}
	}
}

func TestOneUnitStartsTheChunkServersOfAllClusters(t *testing.T) {
	s := clitest.NewSession(t)
	s.Put(settingsName, "CLUSTER=b\n")
	s.Put("etc/pstorage/clusters/a/services.list", "cs 1025 /reused\ncs 1026 /a\n")
	s.Put("etc/pstorage/clusters/b/services.list", "mds 1 /mds\ncs 1025 /reused\ncs 1026 /removed\ncs 1027 /again\ncs 1028 /again\n")
	s.Put("var/lib/pstorage/b/removed.list", "cs 1026 /removed\ncs 1027 /again\n")
	s.Must("generator", s.Root)
	if got := s.Text("pstorage-csd.service.d/00-pstorage.conf"); !strings.HasSuffix(got,
		"start pstorage-csd@reused.service pstorage-csd@again.service pstorage-csd@a.service\n") {
		t.Errorf("the unit gets\n%s", got)
	}
	if s.Text("pstorage-a.env") != "CLUSTER=a\n" || s.Text("pstorage-csd@a.service.d/00-pstorage.conf") == "" ||
		s.Text("pstorage-csd@reused.service.d/00-pstorage.conf") != "" {
		t.Error("the servers are not started for their own clusters")
	}
}

func TestUnitsDoNotRestartAServerThatWasRemoved(t *testing.T) {
	s := clitest.NewSession(t)
	s.Must("install-files", "--destdir", s.Root, "--prefix", "/usr")
	for _, unit := range []string{"pstorage-csd@.service", systemd.MetadataServer} {
		text := s.Text("usr/lib/systemd/system/" + unit)
		if !strings.Contains(text, " --removed-exit-code 100 ") || !strings.Contains(text, "\nRestartPreventExitStatus=100\n") {
			t.Errorf("%s:\n%s", unit, text)
		}
	}
}

func TestDirectoriesThatTheUnitsHideAreKnown(t *testing.T) {
	for dir, visible := range map[string]bool{"/home/cs": false, "/root": false, "/var/tmp/cs": false, "/homes/cs": true, "/pstorage/home": true} {
		if err := host.CheckVisible(dir); (err == nil) != visible {
			t.Errorf("%s: %v", dir, err)
		}
	}
}
