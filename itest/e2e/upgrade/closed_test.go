//go:build e2e

package upgrade

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"pstorage/itest/harness/eventually"
)

const (
	consoleUser     = "anna"
	consolePassword = "password of anna"
)

func (h *host) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *host) makeConsoleAccount() {
	_, err := h.try(consolePassword+"\n", "console", "account-create", consoleUser)
	h.must(err)
}

// makeResource has the host join high availability, and serve a resource that needs no address.
func (h *host) makeResource() {
	h.admin("iscsi", "stop", "-t", "t1", "--force")
	h.admin("create", "held", "-s", "1M")
	h.admin("shaman", "join")
	h.admin("shaman", "add", "service", "--volume", "held", "--script", "/bin/true")
	h.awaitResource()
}

func (h *host) awaitResource() {
	h.t.Helper()
	eventually.Succeeds(h.t, time.Minute, func() error {
		out, err := h.try("", "shaman", "stat")
		for line := range strings.Lines(out) {
			if strings.Contains(line, "service") && strings.Contains(strings.ToLower(line), " active") {
				return nil
			}
		}
		return fmt.Errorf("the resource is not active: %v\n%s", err, out)
	})
}

// verifyClosed checks that the cluster still refuses a machine without a certificate, that the
// console's account signs in, and that the files are there.
func (h *host) verifyClosed() {
	h.t.Helper()
	ctx := eventually.Context(h.t)
	out, err := h.daemons.RunFrom(ctx, h.t.TempDir(), "-b", h.metadataServer(), "--timeout", "5s", "ls")
	if err == nil || !strings.Contains(out, "auth-node") {
		h.t.Errorf("a machine that has not joined: %v: %s", err, out)
	}
	if code := h.signIn(consolePassword); code != http.StatusSeeOther {
		h.t.Errorf("signing in to the console: status %d", code)
	}
	if code := h.signIn("another password"); code == http.StatusSeeOther {
		h.t.Error("a wrong password signs in to the console")
	}
	h.mount().verify()
}

func (h *host) metadataServer() string { return options(kind{}).Place("mds1").IP }

func (h *host) signIn(password string) (status int) {
	h.t.Helper()
	address, err := h.daemons.MDS[0].Console(eventually.Context(h.t))
	h.must(err)
	authorities := x509.NewCertPool()
	authorities.AppendCertsFromPEM([]byte(h.admin("console", "authority")))
	browser := &http.Client{
		Transport:     &http.Transport{TLSClientConfig: &tls.Config{RootCAs: authorities}, DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	reply, err := browser.PostForm(strings.TrimSuffix(address, "/")+"/signin", url.Values{"name": {consoleUser}, "password": {password}})
	h.must(err)
	h.must(reply.Body.Close())
	return reply.StatusCode
}
