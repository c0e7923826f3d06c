//go:build e2e

package console

import (
	"bytes"
	"fmt"
	"html"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/ports"
)

var restoreLink = regexp.MustCompile(`href="(/do/restore\?[^"]+)"`)

func TestBackupsAtTheConsole(t *testing.T) {
	t.Parallel()
	s, _ := startUp(t)
	admin, viewer := s.signedIn("admin"), s.signedIn("viewer")
	has(t, viewer.get("/backups").Text(), "No backups are scheduled", "No repository is registered", "No volumes are mirrored")
	viewer.sees("/volume?name=demo", "This volume has not been backed up")

	repository, passwordFile := t.TempDir(), filepath.Join(t.TempDir(), "password")
	must(t, os.WriteFile(passwordFile, []byte("repository secret"), 0o600))
	s.command("backup", "init", "--repo", repository, "--password-file", passwordFile)
	s.command("backup", "repo", "add", "nas", "--repo", repository, "--password-file", passwordFile)
	s.command("create", "<b>db", "-s", "1G")
	admin.done("backup", "volume", "<b>db")
	admin.sees("/volume?name=%3Cb%3Edb", "in nas", "Restore a backup")

	listing := admin.get("/repository?name=nas")
	link := restoreLink.FindStringSubmatch(listing.Body)
	if link == nil || strings.Contains(listing.Body, "<b>db") || strings.Contains(listing.Body, "data-live") {
		t.Fatalf("the listing must escape names, offer a restore and not poll the store:\n%s", listing.Body)
	}
	form, err := url.Parse(html.UnescapeString(link[1]))
	must(t, err)
	admin.done("restore", "backup", form.Query().Get("backup"), "repository", form.Query().Get("repository"), "name", "copy")
	s.prints("copy", "ls")
	if page := viewer.get("/repository?name=nas"); page.Status != http.StatusForbidden {
		t.Errorf("a viewer gets status %d for a repository", page.Status)
	}

	s.command("backup", "schedule", "set", "nightly", "demo", "daily=7")
	page := viewer.sees("/backups", "nightly ok 1 nas daily=7", repository)
	if strings.Contains(page.Body, "repository secret") {
		t.Error("the page shows the password")
	}
	must(t, os.RemoveAll(repository))
	has(t, admin.get("/repository?name=nas").Text(), "does not exist")
}

func TestARestoreOutlivesTheConsoleThatStartedIt(t *testing.T) {
	t.Parallel()
	s, c := startCluster(t, cluster.Options{MDS: 3, Servers: 1})
	repository, passwordFile := t.TempDir(), filepath.Join(t.TempDir(), "password")
	must(t, os.WriteFile(passwordFile, []byte("repository secret"), 0o600))
	s.command("backup", "init", "--repo", repository, "--password-file", passwordFile)
	s.command("backup", "repo", "add", "nas", "--repo", repository, "--password-file", passwordFile)
	s.command("create", "db", "-s", "1G")
	written, read := bytes.Repeat([]byte{1}, 4096), make([]byte, 4096)
	transfer(t, c.NBD("db"), true, written)
	s.command("backup", "create", "db")
	must(t, c.AwaitMDS(s.ctx, 3))
	leader, err := c.LeadingMDS(s.ctx)
	must(t, err)
	s.url, err = c.MDS[leader].Console(s.ctx)
	must(t, err)

	s.signedIn("admin").post("/do/restore", "backup", "db@latest", "name", "copy")
	s.prints("restore", "task", "list")
	c.MDS[leader].Kill()
	s.url, err = c.MDS[(leader+1)%3].Console(s.ctx)
	must(t, err)
	s.prints("succeeded", "task", "list", "1")
	v := s.anonymous()
	v.post("/signin", "name", "admin", "password", password)
	v.sees("/tasks/1", "Done: restore copy", "restored db@")
	if transfer(t, c.NBD("copy"), false, read); !bytes.Equal(read, written) {
		t.Error("the restored volume has other data")
	}
}

func TestTheConsoleShowsTheLagOfAMirror(t *testing.T) {
	t.Parallel()
	a, _ := startUp(t)
	b, _ := startUp(t)
	address := func() string {
		port, err := ports.Free()
		must(t, err)
		return fmt.Sprint("127.0.0.1:", port)
	}
	token := regexp.MustCompile(`pstorage-mirror-\S+`).FindString(a.command("mirror", "invite", "west", "--address", address()))
	_, err := b.run(b.ctx, token, "mirror", "join", "east", "--token-file", "-", "--address", address())
	must(t, err)
	a.command("create", "db", "-s", "1G")
	a.command("mirror", "create", "shop", "db", "--peer", "west", "--interval", "1h")
	page := b.signedIn("viewer").sees("/backups", "shop secondary ok")
	if !regexp.MustCompile(`shop secondary ok \d+ (second|minute)s? east 1`).MatchString(page.Text()) {
		t.Error(page.Text())
	}
}
