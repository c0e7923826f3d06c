package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pstorage/meta/metapb"
)

func TestNamesAreCompletedWhereverCommandsTakeThem(t *testing.T) {
	s := newSession(t)
	s.run("", "create", "demo", "-s", "1G")
	s.run("", "mkdir", "logs")
	s.run("", "snapshot", "create", "demo", "--name", "monday")
	s.meta.servers = []*metapb.Server{{Id: 1025, Host: "web1", State: metapb.Server_ACTIVE}}
	s.meta.mds = []*metapb.Mds{{Id: 3, Address: "10.0.0.3:2510", State: metapb.Mds_AVAIL}}
	for _, cluster := range []string{"pcs1", "pcs2"} {
		if err := os.MkdirAll(filepath.Join(s.root, "etc/pstorage/clusters", cluster), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for line, want := range map[string]string{
		"rm ":                             "demo\t1GB logs/",
		"get-attr ":                       "demo\t1GB logs/",
		"set-attr ":                       "demo\t1GB logs/",
		"set-attr demo ":                  "replicas= failure-domain= chunk-size= tier=",
		"set-attr demo failure-domain=":   "failure-domain=disk failure-domain=host failure-domain=rack failure-domain=row failure-domain=room",
		"resize ":                         "demo\t1GB",
		"resize demo ":                    "",
		"ls ":                             "logs/",
		"create ":                         "logs/",
		"quota ":                          "logs/",
		"quota logs ":                     "none",
		"stat ":                           "demo",
		"export ":                         "demo\t1GB",
		"export demo@":                    "demo@monday",
		"nbd map ":                        "demo",
		"convert v":                       "volume:demo\t1GB",
		"convert volume:demo ":            "",
		"convert x.vmdk volume:":          "volume:demo\t1GB",
		"rm-cs ":                          "1025\tactive, web1",
		"rm-cs 1025 ":                     "1025\tactive, web1",
		"rm-mds ":                         "3\tavail, 10.0.0.3:2510",
		"set-config a=b ":                 "mds.alloc.fill_margin=\t5 mds.wd.offline_tout=\t5min",
		"create x --failure-domain ":      "disk host rack row room",
		"convert volume:demo x --format ": "raw qcow2 ploop vmdk vhd vhdx vdi",
		"-c ":                             "pcs1 pcs2",
	} {
		r := s.run("", append([]string{"__complete"}, strings.Split(line, " ")...)...)
		offered, _, _ := strings.Cut(r.out, ":") // without the line that has the directive
		if i := strings.LastIndex(r.out, "\n:"); i >= 0 {
			offered = r.out[:i]
		} else if strings.HasPrefix(r.out, ":") {
			offered = ""
		}
		if got := strings.ReplaceAll(offered, "\n", " "); r.code != exitOK || got != want {
			t.Errorf("%q: %q, want %q (exit %d)", line, got, want, r.code)
		}
	}
}

func TestAMetadataServerIsLookedForBeforeTheQuestion(t *testing.T) {
	s := newSession(t)
	s.tty = true
	s.meta.mds = []*metapb.Mds{{Id: 3, Address: "10.0.0.3:2510", State: metapb.Mds_UNAVAIL}, {Id: 4}}
	if r := s.run("n\n", "rm-mds", "7"); r.code != exitNotFound || strings.Contains(r.err, "[y/N]") {
		t.Errorf("exit %d, %s", r.code, r.err)
	}
	if r := s.run("n\n", "rm-mds", "3"); r.code != exitRefused || !strings.Contains(r.err, "3 (10.0.0.3:2510, unavail), one of 2") {
		t.Errorf("exit %d, %s", r.code, r.err)
	}
}
