//go:build e2e

package console

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"pstorage/itest/harness/browser"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
)

const (
	password = "a long password"
	patience = 2 * time.Minute
)

// binary is the program under test, built once.
var binary string

func TestMain(m *testing.M) { os.Exit(cluster.WithProgram(&binary, m.Run)) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// site is a cluster with a console.
type site struct {
	t   *testing.T
	ctx context.Context
	run func(ctx context.Context, input string, args ...string) (string, error)
	url string // as the daemon has printed it
}

// startUp runs `up`.
func startUp(t *testing.T, args ...string) (*site, *cluster.Up) {
	t.Helper()
	s := &site{t: t, ctx: eventually.Context(t)}
	up, err := cluster.StartUp(s.ctx, binary, filepath.Join(t.TempDir(), "data"), append([]string{"--console", "127.0.0.1:0"}, args...)...)
	must(t, err)
	t.Cleanup(func() { up.Kill() })
	s.run = up.Run
	s.url, err = up.Console(s.ctx)
	must(t, err)
	return s, up
}

// startCluster runs a cluster of processes. The site is the console of its first metadata server.
func startCluster(t *testing.T, o cluster.Options) (*site, *cluster.Cluster) {
	t.Helper()
	s := &site{t: t, ctx: eventually.Context(t)}
	o.Consoles = true
	c, err := cluster.New(s.ctx, binary, t.TempDir(), o)
	must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(c.Logs())
		}
		for _, p := range c.Processes() {
			p.Kill()
		}
	})
	s.run = c.RunWith
	s.url, err = c.MDS[0].Console(s.ctx)
	must(t, err)
	return s, c
}

// command runs one that has to succeed. Its input is the password.
func (s *site) command(args ...string) string {
	s.t.Helper()
	out, err := s.run(s.ctx, password, args...)
	must(s.t, err)
	return out
}

// prints waits until a command prints a text.
func (s *site) prints(text string, args ...string) {
	s.t.Helper()
	eventually.Succeeds(s.t, patience, func() error {
		if out := s.command(args...); !strings.Contains(out, text) {
			return fmt.Errorf("%v: no %q in\n%s", args, text, out)
		}
		return nil
	})
}

// visitor fails its test if it gets no answer.
type visitor struct {
	*site
	*browser.Visitor
}

func (s *site) anonymous() visitor {
	s.t.Helper()
	v, err := browser.NewVisitor(s.url, s.command("console", "authority"))
	must(s.t, err)
	return visitor{s, v}
}

// signedIn returns a visitor with a new account that is named after its role.
func (s *site) signedIn(role string) visitor {
	s.t.Helper()
	s.command("console", "account-create", role, "--role", role)
	v := s.anonymous()
	eventually.Succeeds(s.t, patience, func() error { // a server that does not lead learns of the account a moment later
		if page := v.post("/signin", "name", role, "password", password); page.Status != http.StatusOK {
			return fmt.Errorf("sign in: %s", page.Text())
		}
		return nil
	})
	return v
}

func (v visitor) get(address string) browser.Page {
	v.t.Helper()
	page, err := v.Get(v.ctx, address)
	must(v.t, err)
	return page
}

func (v visitor) post(address string, fields ...string) browser.Page {
	v.t.Helper()
	page, err := v.Post(v.ctx, address, fields...)
	must(v.t, err)
	return page
}

// sees waits until a page has all of the texts.
func (v visitor) sees(address string, texts ...string) (page browser.Page) {
	v.t.Helper()
	eventually.Succeeds(v.t, patience, func() error {
		page = v.get(address)
		for _, text := range texts {
			if !strings.Contains(page.Text(), text) {
				return fmt.Errorf("%s: no %q in\n%s", address, text, page.Text())
			}
		}
		return nil
	})
	return page
}

var question = regexp.MustCompile(`name="asked" value="(\d+)"`)

// do sends the form of an action, gives the answer to each question, and returns the last page.
func (v visitor) do(answer, id string, fields ...string) browser.Page {
	v.t.Helper()
	page := v.post("/do/"+id, fields...)
	eventually.Succeeds(v.t, patience, func() error {
		if asked := question.FindStringSubmatch(page.Body); asked != nil {
			page = v.post(page.URL.Path, "asked", asked[1], "answer", answer)
		} else if strings.Contains(page.Body, `id="running"`) {
			page = v.get(page.URL.Path)
		} else {
			return nil
		}
		return fmt.Errorf("%s has not ended: %s", id, page.Text())
	})
	return page
}

// done does an action that has to succeed.
func (v visitor) done(id string, fields ...string) browser.Page {
	v.t.Helper()
	page := v.do("yes", id, fields...)
	if page.Status != http.StatusOK || !strings.Contains(page.Text(), "Done: ") && !strings.Contains(page.Body, `<span class="state good">done</span>`) {
		v.t.Fatalf("%s %q: %d: %s", id, fields, page.Status, page.Text())
	}
	return page
}

func has(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("no %q in\n%s", part, text)
		}
	}
}
