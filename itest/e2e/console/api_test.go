//go:build e2e

package console

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"pstorage/admin/api"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/ports"
	"pstorage/itest/harness/rest"
)

// call sends a request that has to succeed.
func call[T any](s *site, c *rest.Client, request string, headers ...string) T {
	s.t.Helper()
	value, err := rest.Decode[T](c.Do(s.ctx, request, headers...))
	must(s.t, err)
	return value
}

func TestTheAPIOfUp(t *testing.T) {
	t.Parallel()
	s, up := startUp(t)
	clients, err := rest.Administer(s.ctx, s.run, up.Process)
	must(t, err)
	c := clients[0]

	t.Run("the manual's session", func(t *testing.T) {
		if _, err := exec.LookPath("curl"); err != nil {
			t.Skip(err)
		}
		page, err := os.ReadFile("../../../docs/reference/api.md")
		must(t, err)
		session := regexp.MustCompile(`(?m)(^    \S.*\n)+`).FindString(string(page))
		if strings.Count(session, "\n") != 10 {
			t.Fatalf("the session does not have ten lines:\n%s", session)
		}
		script := strings.NewReplacer("pstorage -c pcs1", binary+" -b "+up.MDS(), "https://127.0.0.1:2580/api/v1", c.URL).Replace(session)
		shell := exec.CommandContext(s.ctx, "bash", "-ec", script)
		shell.Dir, shell.Env = t.TempDir(), append(os.Environ(), "no_proxy=127.0.0.1")
		out, err := shell.CombinedOutput()
		if has(t, string(out), `"size":2097152`, `"clone_of":"a@base"`); err != nil {
			t.Fatalf("%v:\n%s", err, out)
		}
		s.prints("demo", "get-event")
	})

	t.Run("a session is no token", func(t *testing.T) {
		v := s.signedIn("admin")
		if page := v.get("/api/v1/volumes"); page.Status != http.StatusUnauthorized {
			t.Errorf("the API answers a cookie with %d: %s", page.Status, page.Body)
		}
		v = s.anonymous()
		if v.Header.Set("Authorization", "Bearer "+c.Token); v.get("/volumes").URL.Path != "/signin" {
			t.Error("the console accepts a token")
		}
	})

	t.Run("a target starts and stops", func(t *testing.T) {
		address, err := ports.Free()
		must(t, err)
		call[api.Volume](s, c, `POST /volumes {"name":"disk","size":1048576}`)
		call[api.Target](s, c, `POST /targets {"name":"t","portals":["`+ports.Local(address)+`"]}`)
		call[api.Target](s, c, `POST /targets/t/luns {"lun":1,"volume":"disk"}`)
		has(t, call[api.Target](s, c, "POST /targets/t/start").State, "running")
		has(t, call[api.Target](s, c, "POST /targets/t/stop").State, "stopped")
	})
}

func TestEveryServerShowsTheWritesOfTheOthers(t *testing.T) {
	t.Parallel()
	s, c := startCluster(t, cluster.Options{MDS: 3})
	servers, err := rest.Administer(s.ctx, s.run, c.MDS...)
	must(t, err)
	for i, name := range []string{"a", "b", "c"} {
		request := `POST /volumes {"name":"` + name + `","size":1048576}`
		created := call[api.Volume](s, servers[i], request, "Idempotency-Key", name)
		has(t, call[api.Volume](s, servers[(i+1)%3], "GET /volumes/"+name).UUID, created.UUID)
		has(t, call[api.Volume](s, servers[(i+2)%3], request, "Idempotency-Key", name).UUID, created.UUID)
	}

	leader, err := c.LeadingMDS(s.ctx)
	must(t, err)
	call[api.Volume](s, servers[leader], `POST /volumes/a/clone {"name":"clone"}`)
	task := call[api.Task](s, servers[leader], "POST /volumes/clone/flatten")
	c.MDS[leader].Kill()
	survivor := servers[(leader+1)%3]
	eventually.Succeeds(t, patience, func() error {
		now, err := rest.Decode[api.Task](survivor.Do(s.ctx, "GET /tasks/"+task.ID))
		if err == nil && now.State != "succeeded" {
			err = fmt.Errorf("the task is %+v", now)
		}
		return err
	})
	if v := call[api.Volume](s, survivor, "GET /volumes/clone"); v.CloneOf != "" {
		t.Errorf("the volume is still a clone of %s", v.CloneOf)
	}
}
