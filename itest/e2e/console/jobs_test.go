//go:build e2e

package console

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"pstorage/itest/harness/browser"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/iscsi"
	"pstorage/itest/harness/ports"
	"pstorage/itest/harness/s3"
)

// hushed begins each secret that a user enters.
const hushed = "hushed"

// operator is an administrator at a browser, which is signed in to the consoles of two clusters.
type operator struct {
	*browser.Browser
	t *testing.T
}

// at opens a page of a site.
func (o operator) at(s *site, address string) {
	o.Open(s.url[:strings.Index(s.url, "/link/")] + address)
}

// look checks that the page fits a phone, names its controls, and has no secret.
func (o operator) look(name string) {
	o.t.Helper()
	var source string
	o.Run("return location.href + document.documentElement.outerHTML", &source)
	o.Screen(390, 844, false)
	width, _ := o.Size()
	o.Screen(1280, 800, false)
	if unnamed := o.Unnamed(); width > 390 || len(unnamed) > 0 || strings.Contains(source, hushed) {
		o.t.Errorf("%s is %d pixels wide; without a name: %q\n%s", name, width, unnamed, source)
	}
	must(o.t, o.Err())
}

// done waits for the notice of an action's success.
func (o operator) done(text string) {
	o.t.Helper()
	o.SeeIn("#notices", text)
	must(o.t, o.Err())
}

func freeAddress(t *testing.T) string {
	port, err := ports.Free()
	must(t, err)
	return fmt.Sprint("127.0.0.1:", port)
}

func TestEverydayJobsInChromium(t *testing.T) {
	t.Parallel()
	b, err := browser.Start(t.Context(), t.TempDir(), true)
	if errors.Is(err, browser.ErrMissing) {
		t.Skip(err)
	}
	must(t, err)
	defer b.Close()
	east, eastUp := startUp(t)
	west, westUp := startUp(t)
	east.ctx, west.ctx = t.Context(), t.Context() // each step has its own timeout
	o := operator{b, t}
	for _, s := range []*site{east, west} {
		o.Open(s.url)
		o.See("The cluster is healthy.")
	}
	written, read := bytes.Repeat([]byte{1}, 4096), make([]byte, 4096)
	east.command("create", "db", "-s", "64M")
	transfer(t, strings.TrimSuffix(eastUp.NBD("demo"), "demo")+"db", true, written)

	o.backUpAndRestoreElsewhere(east, west)
	if transfer(t, strings.TrimSuffix(westUp.NBD("demo"), "demo")+"db", false, read); !bytes.Equal(read, written) {
		t.Error("the restored volume has other data")
	}
	o.rollBackLUN(east, o.serve(east))
	token := o.pair(east, west)
	o.mirror(east, west)
	o.followTask(east)

	for s, log := range map[*site]string{east: eastUp.Log(), west: westUp.Log()} {
		logged, err := os.ReadFile(log)
		must(t, err)
		o.at(s, "/tasks")
		if text := string(logged) + s.command("get-event") + s.command("task", "list") + o.Text("main"); strings.Contains(text, hushed) ||
			strings.Contains(text, token) {
			t.Errorf("a secret is in\n%s", text)
		}
	}
	for _, complaint := range o.Complaints() {
		if !strings.Contains(complaint, "status of 422") { // the wrong password
			t.Error(complaint)
		}
	}
	must(t, o.Err())
}

func (o operator) backUpAndRestoreElsewhere(east, west *site) {
	endpoint, stop := s3.NewProxy(s3.NewFake()).Listen()
	o.t.Cleanup(stop)
	locate := func() {
		o.Fill("Name", "offsite"+browser.Tab+"S3")
		o.Fill("Bucket", "s3://"+s3.Bucket+"/r")
		o.Fill("Endpoint", endpoint)
	}
	secrets := func(password string) {
		o.Fill("Access key", hushed+"-key"+browser.Tab+hushed+"-secret"+browser.Tab+password)
	}
	o.at(east, "/backups")
	o.look("backups-empty")
	o.Click("Create repository")
	locate()
	secrets(hushed + browser.Tab + hushed)
	o.SeeIn("#line", "backup repo add --password-file FILE offsite --repo s3://")
	o.look("create-repository")
	o.Click("Create")
	o.done("as offsite")
	o.at(east, "/volume?name=db")
	o.Click("Schedule backups")
	o.Fill("Name", "nightly")
	o.look("create-schedule")
	o.Click("Create")
	o.done("backs up 1 volume to offsite: daily=7 weekly=4")
	o.SeeIn("#schedules .state", "ok")
	o.Click("Edit")
	o.Fill("Monthly", "12"+browser.Enter)
	o.done("daily=7 weekly=4 monthly=12")
	o.Click("Run now")
	o.Click("Back up now")
	o.done("started the backup of 1 volume")
	o.SeeIn("#schedules .state", "ok")
	o.look("backups")

	o.at(west, "/backups")
	o.Click("Attach existing repository")
	locate()
	secrets(hushed + "-wrong" + browser.Enter)
	o.SeeIn("main .notice.bad", "password")
	if strings.Contains(o.Text("main"), "Back to the form") { // a slow action fails on a page of its own
		o.Click("Back to the form")
		o.See("Secret key")
	}
	o.look("wrong-password")
	secrets(hushed + browser.Enter)
	o.done("as offsite")
	o.look("repository")
	o.Click("Restore")
	o.SeeIn("#line", "--to db --repo offsite")
	o.look("restore")
	o.Click("Restore")
	o.See("Done: restore db")
	o.at(west, "/backups")
	o.Click("Remove")
	o.Fill("Repository password", hushed+browser.Enter)
	o.done("removed repository offsite")
}

// followTask checks that the page of an action leads to its result, whether the action ends after
// or before the page has loaded.
func (o operator) followTask(s *site) {
	s.command("create", "spare", "-s", "64M")
	o.at(s, "/do/remove?volume=spare")
	o.Click("Delete")
	o.See("needs confirmation")
	var address string
	o.Run("fetch(location.href, {method: 'POST', body: new URLSearchParams('asked=1&answer=yes')}); return location.href", &address)
	o.done("spare")
	o.Open(address)
	o.done("spare")
}

const (
	chosenHost = "iqn.2026-01.example:host1"
	dbTarget   = "iqn.2014-04.com.pstorage:db-target"
)

// serve returns the address of the new target.
func (o operator) serve(s *site) string {
	portal := freeAddress(o.t)
	o.at(s, "/volume?name=db")
	o.look("volume")
	o.Click("Serve over iSCSI")
	o.Fill("Initiators", chosenHost)
	o.SeeIn("#line", "iscsi create -n db-target -a 127.0.0.1 -i "+chosenHost)
	o.Fill("Address", portal)
	o.look("serve")
	o.Click("Serve")
	o.SeeIn("#connect", "iscsiadm -m node -T "+dbTarget+" -o new -p "+portal)
	o.look("served")
	other := iscsi.Options{Initiator: "iqn.2026-01.example:host2", Target: dbTarget}
	if session, err := iscsi.Login(s.ctx, portal, other); err == nil {
		session.Close()
		o.t.Error("another initiator can log in")
	}

	s.command("create", "logs", "-s", "64M")
	o.at(s, "/do/serve-iscsi?volume=logs")
	o.Press("db")
	o.Fill("Initiators", other.Initiator)
	o.look("serve-existing")
	o.Click("Serve")
	o.done("logs is served as LUN 2 of " + dbTarget)
	session, err := iscsi.Login(s.ctx, portal, other)
	must(o.t, err)
	o.t.Cleanup(func() { session.Close() })
	_, err = session.DoWhenReady(2, iscsi.Read16(0, 1), nil, 512)
	must(o.t, err)
	if _, err := session.Do(1, iscsi.Read16(0, 1), nil, 512); err == nil {
		o.t.Error("the second host can read the LUN of the first")
	}
	return portal
}

func (o operator) rollBackLUN(s *site, portal string) {
	t, admin := o.t, s.signedIn("admin")
	login := func() *iscsi.Session {
		session, err := iscsi.Login(s.ctx, portal, iscsi.Options{Initiator: chosenHost, Target: dbTarget})
		must(t, err)
		t.Cleanup(func() { session.Close() })
		return session
	}
	write := func(session *iscsi.Session) error {
		_, err := session.DoWhenReady(1, iscsi.Write16(0, 1), bytes.Repeat([]byte{2}, 512), 0)
		return err
	}
	s.command("snapshot", "create", "db", "--name", "one")
	s.command("snapshot", "create", "db", "--name", "doomed")
	old := login()
	must(t, write(old))
	admin.sees("/target?name="+dbTarget, chosenHost+" 127.0.0.1")

	asking := admin.post("/do/switch", "volume", "db", "snapshot", "db@doomed")
	admin.sees(asking.URL.Path, "needs confirmation")
	s.command("snapshot", "delete", "db@doomed", "--yes")
	admin.post(asking.URL.Path, "asked", "1", "answer", "yes")
	admin.sees(asking.URL.Path, "failed", "is online again", "Back to the form")
	eventually.Succeeds(t, patience, func() error { return write(old) })

	o.at(s, "/volume?name=db&tab=snapshots")
	o.Click("Roll back")
	o.SeeIn("#plan", "Initiator "+chosenHost+" is connected") // and not the host of the other LUN
	o.look("rollback")
	o.Click("Roll back")
	o.done("is online again")
	o.look("rolled-back")
	if write(old) == nil {
		t.Error("a session that holds the old data can write")
	}
	old.Close()
	if blind := login(); write(blind) == nil {
		t.Error("an initiator that reconnects without identifying the disk can write")
	} else {
		must(t, blind.Logout())
	}
	fresh := login()
	_, err := fresh.DoWhenReady(1, []byte{0x12, 0, 0, 0, 36, 0}, nil, 36) // INQUIRY
	must(t, err)
	if data, err := fresh.DoWhenReady(1, iscsi.Read16(0, 1), nil, 512); err != nil || data[0] != 1 {
		t.Errorf("after a new login: %v, %v", data, err)
	}

	must(t, write(fresh))
	has(t, admin.done("switch", "volume", "db", "snapshot", "db@one", "clear-claims", "on").Text(), "no claims are cleared")
	has(t, s.command("claims", "list", "db"), chosenHost, "stale")

	admin.done("offline-lun", "target", dbTarget, "lun", "1")
	admin.done("switch", "volume", "db", "snapshot", "db@one")
	admin.sees("/volume?name=db&tab=connect", "The LUN is offline")
}

// pair returns the token.
func (o operator) pair(east, west *site) string {
	o.at(east, "/backups")
	o.Click("Invite a peer")
	o.Fill("Name", "west"+browser.Tab+freeAddress(o.t)+browser.Enter)
	o.SeeIn("#secret", "pstorage-mirror-")
	o.look("invited")
	token := o.Text("#secret code")
	var again string
	o.Run("return fetch(location.href).then(answer => answer.text())", &again)
	if has(o.t, again, "invited west"); strings.Contains(again, token) {
		o.t.Error("the token is shown twice")
	}
	o.at(west, "/backups")
	o.Click("Join a peer")
	o.Run("document.querySelector('[name=token]').value = arguments[0]", nil, token)
	o.Fill("Name", "east"+browser.Tab+freeAddress(o.t)+browser.Enter)
	o.done("paired with east")
	return token
}

func (o operator) mirror(east, west *site) {
	east.command("create", "shop", "-s", "64M")
	o.at(east, "/backups")
	o.Click("Create mirror")
	o.Fill("Name", "m"+browser.Tab+"shop")
	o.look("create-mirror")
	o.Click("Create")
	o.done("created mirror m to west")
	// act opens a form from the mirror's page and submits it.
	act := func(s *site, button string, links ...string) {
		o.at(s, "/backups?mirror=m")
		for _, link := range links {
			o.Click(link)
		}
		o.See("Equivalent command")
		o.Click(button)
	}
	act(east, "Sync now", "Sync now")
	o.done("replicated mirror m to west")
	o.look("mirror")
	act(east, "Save", "More", "Edit")
	o.done("changed mirror m")
	o.SeeIn("#facts", "5 minutes")
	act(east, "Demote", "Demote")
	o.done("demoted mirror m")
	act(west, "Promote", "Promote")
	o.done("promoted mirror m")
	o.SeeIn("#facts", "primary")

	viewer := west.signedIn("viewer")
	for _, address := range []string{"/backups", "/backups?mirror=m"} {
		if page := viewer.sees(address, "east", "primary"); strings.Contains(page.Body, `href="/do/`) {
			o.t.Errorf("a viewer is offered an action on %s:\n%s", address, page.Body)
		}
	}
	if page := viewer.get("/do/edit-mirror?mirror=m"); page.Status != http.StatusForbidden {
		o.t.Errorf("a viewer gets status %d for a form", page.Status)
	}

	act(east, "Clone", "More", "Clone for a drill")
	o.done("created clone drill/shop")
	act(east, "Promote", "More", "Promote by force")
	o.See("Promote mirror m without contacting west?")
	o.look("force-promote")
	o.Click("Confirm")
	o.done("promoted mirror m")
	act(east, "Demote", "Demote")
	o.done("Demote mirror m")
	o.at(east, "/do/resync-mirror?mirror=m") // the menu has it only until the peer has taken over
	o.Click("Resynchronize")
	o.Click("Confirm")
	o.done("Resynchronize mirror m")
	act(west, "Remove", "More", "Remove")
	o.Click("Confirm")
	o.done("removed mirror m")
}
