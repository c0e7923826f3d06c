//go:build e2e

package console

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"pstorage/admin/console/action"
	"pstorage/itest/harness/browser"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/iscsi"
	"pstorage/itest/harness/nbd"
	"pstorage/itest/harness/ports"
	"pstorage/meta/discovery"
)

var pages = []string{"/", "/volumes", "/volume?name=demo", "/volume?name=demo&tab=snapshots", "/volume?name=demo&tab=connect",
	"/volume?name=demo&tab=hosts", "/pending", "/backups", "/targets", "/hosts", "/disks", "/events", "/settings"}

func TestOnlyAdminsAtTheConsolesOwnPagesChangeAnything(t *testing.T) {
	t.Parallel()
	s, _ := startUp(t)
	anonymous, viewer, admin := s.anonymous(), s.signedIn("viewer"), s.anonymous()
	admin.get(s.url) // as a program that shows a preview does
	has(t, admin.post(s.url).Text(), "Signed in by link")
	has(t, anonymous.post(s.url).Text(), "has already been used")
	for _, address := range pages {
		if page := anonymous.get(address); page.URL.Path != "/signin" {
			t.Errorf("an anonymous visitor gets %s", address)
		}
		page := viewer.get(address)
		if page.Status != http.StatusOK || strings.Contains(page.Body, `href="/do/`) {
			t.Errorf("%s for a viewer: %d\n%s", address, page.Status, page.Body)
		}
		has(t, page.Header.Get("Content-Security-Policy"), "default-src 'none'", "frame-ancestors 'none'")
	}
	create := []string{"name", "unwanted", "size", "1G"}
	for _, a := range action.All() {
		if got := []int{viewer.post("/do/"+a.ID, create...).Status,
			admin.get("/do/" + a.ID + "?name=unwanted&size=1G").Status}; got[0] != http.StatusForbidden || got[1] != http.StatusOK {
			t.Errorf("%s by a viewer, and its form: %v", a.ID, got)
		}
	}
	anonymous.post("/do/create", create...)
	for name, value := range map[string]string{"Sec-Fetch-Site": "same-site", "Origin": "https://example.com"} {
		admin.Header.Set(name, value)
		if page := admin.post("/do/create", create...); page.Status != http.StatusForbidden {
			t.Errorf("%s: %d", name, page.Status)
		}
		admin.Header.Del(name)
	}
	if listed := s.command("ls"); strings.Contains(listed, "unwanted") {
		t.Error(listed)
	}
	if page := anonymous.post("/signin", "name", "viewer", "password", password, "next", "//127.0.0.1:1/"); page.URL.Path != "/" {
		t.Error("led to", page.URL)
	}
	has(t, admin.get("/accounts").Text(), "viewer viewer")
	s.command("console", "account-delete", "viewer")
	has(t, viewer.get("/").Text(), "Your session has ended")
	has(t, viewer.post("/signin", "name", "viewer", "password", password).Text(), "Incorrect username or password")
	has(t, admin.post("/signout").Text(), "Sign in to local")
}

func TestAViewerChangesTheirOwnPassword(t *testing.T) {
	t.Parallel()
	s, _ := startUp(t)
	v, other := s.signedIn("viewer"), s.anonymous()
	has(t, other.post("/signin", "name", "viewer", "password", password).Text(), "Overview")
	const next = "another long password"
	change := func(current, chosen, again string) string {
		return v.post("/password", "current", current, "password", chosen, "again", again).Text()
	}
	has(t, change("wrong", next, next), "The current password is incorrect.")
	has(t, change(password, next, "different"), "do not match")
	has(t, change(password, "short", "short"), "at least 10 characters")
	has(t, change(password, next, next), "Your password has been changed.", "Current password")
	has(t, other.get("/").Text(), "Your session has ended")
	has(t, other.post("/signin", "name", "viewer", "password", next).Text(), "Overview")
	for range 10 {
		change(password, next, next)
	}
	has(t, change(next, password, password), "Too many failed attempts.")
}

// transfer writes a block to a volume, or reads one.
func transfer(t *testing.T, uri string, write bool, block []byte) {
	t.Helper()
	c, err := nbd.Connect(uri)
	must(t, err)
	defer c.Close()
	if write {
		must(t, errors.Join(c.Write(block, 0), c.Flush()))
	} else {
		must(t, c.Read(block, 0))
	}
}

func TestAVolumesLifeAtTheConsoleOfAClosedCluster(t *testing.T) {
	t.Parallel()
	s, c := startCluster(t, cluster.Options{Closed: true})
	v := s.signedIn("admin")
	has(t, v.do("yes", "create", "name", "db", "size", "much").Text(), `"much"`, "create db -s much")
	v.done("create", "name", "db", "size", "1G")
	has(t, v.do("yes", "create", "name", "db", "size", "1G").Text(), "db already exists")
	v.sees("/volume?name=db&tab=connect", c.NBD("db"))
	old, got := bytes.Repeat([]byte{1}, 4096), make([]byte, 4096)
	transfer(t, c.NBD("db"), true, old)
	v.done("snapshot", "volume", "db", "name", "one")
	transfer(t, c.NBD("db"), true, bytes.Repeat([]byte{2}, 4096))
	has(t, v.do("no", "switch", "volume", "db", "snapshot", "db@one").Text(), "no changes were made")
	if transfer(t, c.NBD("db"), false, got); got[0] != 2 {
		t.Fatal("it was restored without a yes")
	}
	v.done("switch", "volume", "db", "snapshot", "db@one")
	v.done("clone", "snapshot", "db@one", "name", "copy")
	v.done("mkdir", "name", "old")
	v.done("rename", "volume", "copy", "name", "old/copy")
	has(t, v.do("yes", "rename", "volume", "old/copy", "name", "db").Text(), "db already exists")
	v.done("flatten", "volume", "old/copy")
	v.done("resize", "volume", "db", "size", "2G")
	v.done("schedule", "volume", "db", "weekly", "4")
	v.done("place", "volume", "db", "replicas", "2:1")
	has(t, s.command("get-attr", "db"), "size=2GiB", "weekly=4", "replicas=2:1")
	v.done("limit", "volume", "db", "max-iops", "20000", "burst-iops", "50000")
	v.done("label", "volume", "db", "changes", "env=prod")
	v.sees("/volume?name=db", "Limit: 20,000 IOPS, with bursts of 50,000 IOPS for 10 s", "env=prod", "UUID: ")
	v.sees("/volumes?q=env%3Dprod", "Volumes 1 ", "env=prod")
	has(t, v.done("growth", "volume", "db").Text(), "Snapshot Size Data Written Space one 1 GiB 4 KiB 4 KiB 8 KiB")
	has(t, v.done("usage", "volume", "old/copy").Text(), "Volume Size Data Unique Shared Snapshots Space old/copy 1 GiB 4 KiB")
	export := v.post("/do/export", "snapshot", "db@one")
	has(t, export.Header.Get("Content-Disposition"), "db-one.export")
	_, err := c.RunWith(s.ctx, export.Body, "import", "imported")
	must(t, err)
	for _, volume := range []string{"db", "old/copy", "imported"} {
		if transfer(t, c.NBD(volume), false, got); !bytes.Equal(got, old) {
			t.Errorf("%s has %d", volume, got[0])
		}
	}
	v.sees("/volume?name=imported", "64 MiB used", "1025", "1 chunk")
	v.done("remove", "volume", "imported")
	s.prints("Volume imported was deleted; requested from metadata server 1, by console user admin", "get-event")
	v.sees("/events", "Volume imported was deleted; requested from metadata server 1, by console user admin")
}

func TestWhatUsersHaveWrittenStaysText(t *testing.T) {
	t.Parallel()
	s, _ := startUp(t)
	v := s.signedIn("admin")
	const markup = `-<x-y="'>&amp;`
	v.done("create", "name", markup, "size", "1G")
	v.done("snapshot", "volume", markup, "description", markup)
	port, err := ports.Free()
	must(t, err)
	portal := "127.0.0.1:" + strconv.Itoa(port)
	v.done("create-target", "name", "t", "address", portal)
	v.done("edit-target", "target", "t", "addresses", portal, "comment", markup)
	v.done("add-lun", "target", "t", "lun", "1", "size", "1G")
	v.done("start-target", "target", "t")
	session, err := iscsi.Login(s.ctx, portal, iscsi.Options{Initiator: "iqn.2026-01.example:" + markup, Target: "iqn.2014-04.com.pstorage:t"})
	must(t, err)
	defer session.Close()
	v.sees("/target?name=t", "iqn.2026-01.example:"+markup) // a stop goes by what the host has reported
	eventually.Succeeds(t, patience, func() error {         // on a busy machine, that report may be too old
		text := v.do("yes", "stop-target", "target", "t").Text()
		if !strings.Contains(text, "initiators are still connected") {
			return errors.New(text)
		}
		has(t, text, "initiator iqn.2026-01.example:"+markup)
		return nil
	})
	for _, page := range []browser.Page{v.done("usage", "volume", markup), v.done("flatten", "volume", markup), v.do("no", "remove", "volume", markup),
		v.done("snapshot-volumes", "volumes", markup), v.post("/do/delete-volumes", "volumes", markup)} {
		if has(t, page.Text(), markup); strings.Contains(page.Body, "<x-y=") {
			t.Error(page.Body)
		}
	}
	name := url.QueryEscape(markup)
	for _, address := range []string{"/volumes?q=" + name, "/volume?name=" + name, "/volume?tab=snapshots&name=" + name,
		"/volume?tab=connect&client=nbd&name=" + name,
		"/volume?name=no" + name, "/do/resize?volume=" + name, "/do/delete-volumes?volumes=" + name, "/do/set-chap?user=" + name,
		"/do/set-parameter?parameter=" + name, "/targets", "/events", "/tasks", "/target?name=t"} {
		if page := v.sees(address, markup); strings.Contains(page.Body, "<x-y=") {
			t.Errorf("%s:\n%s", address, page.Body)
		}
	}
}

// joinHost starts a front end on a further host, which takes part in high availability.
func joinHost(s *site, c *cluster.Cluster, name string) {
	root := filepath.Join(c.Dir, name)
	must(s.t, os.MkdirAll(filepath.Join(root, "etc/pstorage"), 0o700))
	must(s.t, os.WriteFile(filepath.Join(root, "etc/pstorage/host_id"), []byte(name), 0o600))
	mds := discovery.ServerAddress(strings.TrimPrefix(c.MDS[0].URL("mds "), "mds "))
	named := cluster.Local().Named(name).With("PSTORAGE_ROOT=" + root)
	p, err := cluster.Start(s.ctx, name, root+".log", nil,
		append(named.Enter, binary, "-c", cluster.Name, "-b", mds, "targetd", "--nbd", "127.0.0.1:0", "--iscsi", "")...)
	must(s.t, err)
	s.t.Cleanup(p.Kill)
	_, err = c.RunAt(s.ctx, named, "-b", mds, "shaman", "join")
	must(s.t, err)
}

func TestHostsAreDrainedAndServersReleased(t *testing.T) {
	t.Parallel()
	if os.Getuid() != 0 {
		t.Skip("hosts with names of their own need root")
	}
	s, c := startCluster(t, cluster.Options{Servers: 3, Replicas: "2"})
	joinHost(s, c, "h1")
	joinHost(s, c, "h2")
	s.command("create", "held", "-s", "1G")
	s.command("create", "v", "-s", "1G")
	transfer(t, c.NBD("v"), true, bytes.Repeat([]byte{1}, 4096))
	s.command("shaman", "add", "keeper", "--volume", "held")
	v := s.signedIn("admin")
	v.sees("/targets", "keeper active")
	drain := v.do("yes", "drain", "host", "h1")
	has(t, drain.Text(), "drain host h1")
	v.sees(drain.URL.Path, "Done: drain host h1")
	v.sees("/host?name=h1", "h1 drained", "Undrain")
	v.sees("/host?name=h2", "keeper active")
	v.done("undrain", "host", "h1")
	v.done("move", "resource", "keeper", "node", "h1")
	v.sees("/targets", "keeper active h1")
	has(t, v.do("yes", "release", "server", "1027").Text(), "release chunk server 1027")
	v.sees("/tasks/release-1027", "Done: release chunk server 1027")
	v.sees("/", "The cluster is healthy.", "2 of 2 up")
}

func TestTheConsoleSaysWhatStatSaysEvenWithoutAMajority(t *testing.T) {
	t.Parallel()
	s, c := startCluster(t, cluster.Options{MDS: 3})
	s.command("create", "demo", "-s", "1G")
	transfer(t, c.NBD("demo"), true, bytes.Repeat([]byte{1}, 4096))
	v := s.signedIn("admin")
	_, err := c.CS[2].Stop()
	must(t, err)
	eventually.Succeeds(t, patience, func() error {
		state, err := c.State(s.ctx)
		must(t, err)
		shown := strings.ToLower(v.get("/").Text())
		for _, condition := range state.Conditions {
			if !strings.Contains(shown, strings.ToLower(condition.Text())) {
				return fmt.Errorf("no %q in\n%s", condition.Text(), shown)
			}
		}
		if state.Health != "degraded" || !strings.Contains(shown, "chunk server 1027 on host") {
			return fmt.Errorf("%s:\n%s", state.Health, shown)
		}
		return nil
	})
	v.sees("/volume?name=demo", "2 of 3 replicas available", "down")
	v.sees("/volumes", "1 volume needs attention.")
	late := s.anonymous()
	c.MDS[1].Kill()
	c.MDS[2].Kill()
	v.sees("/", "2 of 3 metadata servers are unreachable", "Recommended action")
	for _, address := range pages[1:] {
		v.sees(address, "The metadata servers have no leader")
	}
	has(t, late.post(strings.TrimSpace(s.command("console", "link"))).Text(), "The metadata service is unavailable")
	late.post("/signout")
	has(t, late.post("/signin", "name", "admin", "password", password).Text(), "The metadata service is unavailable")
	must(t, c.StartMDS(s.ctx, 1))
	v.sees("/", "Metadata server 3")
}

func TestAConsoleThatCannotListenStopsNothing(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer taken.Close()
	up, err := cluster.StartUp(t.Context(), binary, filepath.Join(t.TempDir(), "data"), "--console", taken.Addr().String())
	must(t, err)
	defer up.Kill()
	transfer(t, up.NBD("demo"), true, make([]byte, 4096))
	out, _ := up.Run(t.Context(), "", "console", "link")
	log, _ := os.ReadFile(up.Log())
	has(t, out+string(log), "no metadata server is serving the console", "cannot start the web console", "address already in use")
}

func TestPagesAreLiveAndWorkByKeyboardInChromium(t *testing.T) {
	t.Parallel()
	s, _ := startUp(t)
	// On a busy machine, the audits take longer than s.ctx allows. Each step has its own timeout.
	b, err := browser.Start(t.Context(), t.TempDir(), true)
	if errors.Is(err, browser.ErrMissing) {
		t.Skip(err)
	}
	must(t, err)
	defer b.Close()
	b.Open(s.url)
	b.See("The cluster is healthy.")
	b.Click("Create a volume")
	b.See("Equivalent command")
	b.Press("db" + browser.Tab + "5G")
	b.SeeIn("#line", "create db -s 5G")
	b.Press(browser.Enter)
	b.SeeIn("#notices", "created db, 5GiB")
	b.Click("Volumes")
	b.SeeIn("h1", "Volumes")
	b.Fill("Search", "d")
	s.command("create", "dessert", "-s", "1G")
	b.SeeIn("#list", "dessert")
	b.Press("es") // the update has left the focus, and what was typed
	b.SeeIn("tbody tr", "dessert")
	b.Click("Select dessert")
	s.command("create", "des", "-s", "1G")
	b.SeeIn("h1", "2") // the selection follows its volume to the second row
	b.Click("Snapshot selected")
	b.SeeIn("#line", "snapshot create dessert")
	b.Click("Create")
	b.SeeIn("#notices", "dessert: created dessert@")
	b.Click("dessert")
	b.Click("Connect")
	b.Click("Copy")
	has(t, b.Clipboard(), "qemu-system-x86_64", "/dessert,format=raw")
	b.Screen(390, 844, true)
	base := s.url[:strings.Index(s.url, "/link/")]
	for _, address := range pages {
		b.Open(base + address)
		if width, _ := b.Size(); width > 390 || len(b.Unnamed()) > 0 {
			t.Errorf("%s is %d pixels wide; without a name: %q", address, width, b.Unnamed())
		}
	}
	t.Run("accessibility", func(t *testing.T) { auditPages(t, s, b, base) })
	if complaints := b.Complaints(); len(complaints) > 0 {
		t.Error(complaints)
	}
	must(t, b.Err())
}
