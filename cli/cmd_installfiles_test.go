package cli

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func (s *session) must(args ...string) result {
	s.t.Helper()
	r := s.run("", args...)
	if r.code != exitOK {
		s.t.Fatalf("%q: exit %d, %s", args, r.code, r.err)
	}
	return r
}

// put writes a file below the session's root.
func (s *session) put(name, text string) {
	s.t.Helper()
	name = filepath.Join(s.root, name)
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		s.t.Fatal(err)
	}
	if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
		s.t.Fatal(err)
	}
}

// text returns a file below the session's root; empty: there is none.
func (s *session) text(name string) string {
	text, _ := os.ReadFile(filepath.Join(s.root, name))
	return string(text)
}

func TestTheGuidesNamesAndPagesAreInstalledAndRemoved(t *testing.T) {
	s := newSession(t)
	s.put("usr/bin/pstorage", "program")
	install := []string{"install-files", "--destdir", s.root, "--prefix", "/usr", "--helpers", "/usr/sbin"}
	s.must(install...)
	s.must(install...)
	for _, name := range strings.Fields(`bin/pstorage-make-cs bin/pstorage-rm-cs bin/pstorage-mdsd bin/pstorage-csd bin/pstorage-targetd bin/pstorage-iscsi
		bin/pstorage-nbd bin/pstorage-mount bin/pstorage-hwflush-check bin/prepare_pstorage_drive bin/shaman bin/ploop sbin/mount.ploop sbin/mount.fuse.pstorage
		lib/systemd/system-generators/pstorage-generator lib/systemd/system/shamand.service share/bash-completion/completions/shaman
		share/man/man1/pstorage.1.gz share/man/man1/pstorage-set-attr.1.gz share/man/man1/shaman.1.gz share/man/man8/mount.ploop.8.gz
		share/man/man7/pstorage-overview.7.gz share/man/man7/pstorage-discovery.7.gz share/man/man7/pstorage-config-files.7.gz`) {
		if s.text("usr/"+name) == "" {
			t.Errorf("%s is missing", name)
		}
	}
	s.must(append(install, "--remove")...)
	_ = filepath.WalkDir(s.root, func(name string, e fs.DirEntry, _ error) error {
		if !e.IsDir() && name != filepath.Join(s.root, "usr/bin/pstorage") {
			t.Errorf("%s is left", name)
		}
		return nil
	})
}

func TestEachTopicHasItsText(t *testing.T) {
	for _, topic := range topics() {
		if r := newSession(t).must("help", topic.Name()); topic.Long == "" || !strings.Contains(r.out, strings.TrimSpace(topic.Long)) {
			t.Errorf("%s: %q", topic.Name(), r.out)
		}
	}
}

func TestOnlyANewHostGetsARandomHostID(t *testing.T) {
	for had, want := range map[string]string{"etc/motd": `^\S+-[0-9a-f]{8}\n$`, "etc/pstorage/clusters/a/bs.list": "^$", "var/lib/pstorage/host.id": "^$"} {
		s := newSession(t)
		s.put(had, "")
		s.must("install-files", "--destdir", s.root, "--configure", "--host-id")
		id := s.text("etc/pstorage/host_id")
		s.must("install-files", "--destdir", s.root, "--configure", "--host-id")
		if !regexp.MustCompile(want).MatchString(id) || s.text("etc/pstorage/host_id") != id {
			t.Errorf("with %s: %q, then %q", had, id, s.text("etc/pstorage/host_id"))
		}
	}
}
