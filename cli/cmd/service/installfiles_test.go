package service_test

import (
	"io/fs"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"pstorage/cli"
	"pstorage/cli/clitest"
	"pstorage/itest/harness/effort"
)

func TestTheGuidesNamesAndPagesAreInstalledAndRemoved(t *testing.T) {
	effort.Slow(t)
	s := clitest.NewSession(t)
	s.Put("usr/bin/pstorage", "program")
	install := []string{"install-files", "--destdir", s.Root, "--prefix", "/usr", "--helpers", "/usr/sbin"}
	s.Must(install...)
	s.Must(install...)
	for name := range strings.FieldsSeq(`bin/pstorage-make-cs bin/pstorage-rm-cs bin/pstorage-mdsd bin/pstorage-csd bin/pstorage-targetd bin/pstorage-iscsi
		bin/pstorage-nbd bin/pstorage-mount bin/pstorage-hwflush-check bin/prepare_pstorage_drive bin/shaman bin/ploop sbin/mount.ploop sbin/mount.fuse.pstorage
		lib/systemd/system-generators/pstorage-generator lib/systemd/system/shamand.service share/bash-completion/completions/shaman
		share/man/man1/pstorage.1.gz share/man/man1/pstorage-set-attr.1.gz share/man/man1/shaman.1.gz share/man/man8/mount.ploop.8.gz
		share/man/man7/pstorage-overview.7.gz share/man/man7/pstorage-discovery.7.gz share/man/man7/pstorage-config-files.7.gz`) {
		if s.Text("usr/"+name) == "" {
			t.Errorf("%s is missing", name)
		}
	}
	s.Must(append(install, "--remove")...)
	_ = filepath.WalkDir(s.Root, func(name string, e fs.DirEntry, _ error) error {
		if !e.IsDir() && name != filepath.Join(s.Root, "usr/bin/pstorage") {
			t.Errorf("%s is left", name)
		}
		return nil
	})
}

func TestEachTopicHasItsText(t *testing.T) {
	for _, topic := range cli.Topics() {
		if r := clitest.NewSession(t).Must("help", topic.Name()); topic.Long == "" || !strings.Contains(r.Out, strings.TrimSpace(topic.Long)) {
			t.Errorf("%s: %q", topic.Name(), r.Out)
		}
	}
}

func TestOnlyANewHostGetsARandomHostID(t *testing.T) {
	for had, want := range map[string]string{"etc/motd": `^\S+-[0-9a-f]{8}\n$`, "etc/pstorage/clusters/a/bs.list": "^$", "var/lib/pstorage/host.id": "^$"} {
		s := clitest.NewSession(t)
		s.Put(had, "")
		s.Must("install-files", "--destdir", s.Root, "--configure", "--host-id")
		id := s.Text("etc/pstorage/host_id")
		s.Must("install-files", "--destdir", s.Root, "--configure", "--host-id")
		if !regexp.MustCompile(want).MatchString(id) || s.Text("etc/pstorage/host_id") != id {
			t.Errorf("with %s: %q, then %q", had, id, s.Text("etc/pstorage/host_id"))
		}
	}
}
