package cli_test

import (
	"strings"
	"testing"

	"pstorage/cli/clitest"
	"pstorage/cli/cmdutil"
	"pstorage/meta/metapb"
)

func TestNamesAreCompletedWhereverCommandsTakeThem(t *testing.T) {
	s := clitest.NewSession(t)
	s.Run("", "create", "demo", "-s", "1G")
	s.Run("", "mkdir", "logs")
	s.Run("", "snapshot", "create", "demo", "--name", "monday")
	s.Meta.Servers = []*metapb.Server{{Id: 1025, Host: "web1", State: metapb.Server_ACTIVE}}
	s.Meta.Mds = []*metapb.Mds{{Id: 3, Address: "10.0.0.3:2510", State: metapb.Mds_AVAIL}}
	s.Put("etc/pstorage/clusters/pcs1/bs.list", "10.0.0.3\n")
	for line, want := range map[string]string{
		"rm ":       "demo\t1GiB logs/",
		"get-attr ": "demo\t1GiB logs/",
		"set-attr ": "demo\t1GiB logs/",
		"set-attr demo ": "replicas= failure-domain= chunk-size= tier= encoding= compression= multi-attach= write-cache= " +
			"max-iops= max-bandwidth= burst-iops= burst-bandwidth= burst-seconds= trash=",
		"set-attr demo failure-domain=":   "failure-domain=disk failure-domain=host failure-domain=rack failure-domain=row failure-domain=room",
		"resize ":                         "demo\t1GiB",
		"resize demo ":                    "",
		"ls ":                             "logs/",
		"create ":                         "logs/",
		"quota ":                          "logs/",
		"quota logs ":                     "none",
		"stat ":                           "demo",
		"export ":                         "demo\t1GiB",
		"export demo@":                    "demo@monday",
		"nbd map ":                        "demo",
		"convert v":                       "volume:demo\t1GiB",
		"convert volume:demo ":            "",
		"convert x.vmdk volume:":          "volume:demo\t1GiB",
		"rm-cs ":                          "1025\tactive, web1",
		"rm-cs 1025 ":                     "1025\tactive, web1",
		"rm-mds ":                         "3\tavail, 10.0.0.3:2510",
		"set-config a=b ":                 "mds.alloc.fill_margin=\t5 mds.wd.offline_tout=\t5min",
		"create x --failure-domain ":      "disk host rack row room",
		"convert volume:demo x --format ": "raw qcow2 ploop vmdk vhd vhdx vdi ova",
		"-c ":                             "pcs1",
	} {
		r := s.Run("", append([]string{"__complete"}, strings.Split(line, " ")...)...)
		offered, _, _ := strings.Cut(r.Out, ":") // without the line that has the directive
		if i := strings.LastIndex(r.Out, "\n:"); i >= 0 {
			offered = r.Out[:i]
		} else if strings.HasPrefix(r.Out, ":") {
			offered = ""
		}
		if got := strings.ReplaceAll(offered, "\n", " "); r.Code != cmdutil.ExitOK || got != want {
			t.Errorf("%q: %q, want %q (exit %d)", line, got, want, r.Code)
		}
	}
	s.Put("etc/pstorage/clusters/pcs2/bs.list", "10.0.0.4\n")
	if r := s.Run("", "__complete", "-c", ""); !strings.HasPrefix(r.Out, "pcs1\npcs2\n") {
		t.Errorf("with two clusters: %q", r.Out)
	}
}

func TestAMetadataServerIsLookedForBeforeTheQuestion(t *testing.T) {
	s := clitest.NewSession(t)
	s.Tty = true
	s.Meta.Mds = []*metapb.Mds{{Id: 3, Address: "10.0.0.3:2510", State: metapb.Mds_UNAVAIL}, {Id: 4}}
	if r := s.Run("n\n", "rm-mds", "7"); r.Code != cmdutil.ExitNotFound || strings.Contains(r.Err, "[y/N]") {
		t.Errorf("exit %d, %s", r.Code, r.Err)
	}
	if r := s.Run("n\n", "rm-mds", "3"); r.Code != cmdutil.ExitRefused || !strings.Contains(r.Err, "3 (10.0.0.3:2510, unavail), one of 2") {
		t.Errorf("exit %d, %s", r.Code, r.Err)
	}
}
