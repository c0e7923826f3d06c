package console

import (
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"regexp"
	"strconv"

	"pstorage/admin/console/signin"
	"pstorage/meta/trust"
)

// signInData is for the template "signin".
type signInData struct {
	Name, Next, Problem, Notice string
	Link                        bool // the page is that of a link, and has only a button
	Leaderless                  bool
	Fingerprint                 string // of the authority; empty: it has not signed the console's certificate
}

// sessionCookie returns the name of the cookie. It has the port, since browsers do not keep the
// cookies of one host's ports apart.
func (c *Console) sessionCookie() string {
	return "__Host-pstorage-" + strconv.Itoa(c.listeners[0].Addr().(*net.TCPAddr).Port)
}

// setSession gives the browser a token; an empty one takes it away.
func (c *Console) setSession(p *page, token string) {
	cookie := &http.Cookie{Name: c.sessionCookie(), Value: token, Path: "/", Secure: true, HttpOnly: true, SameSite: http.SameSiteLaxMode}
	if token == "" {
		cookie.MaxAge = -1
	}
	http.SetCookie(p.writer, cookie)
}

func (c *Console) signedIn(p *page) bool {
	_, known := c.gate.User(p.cookie(c.sessionCookie()), true)
	return known
}

func (c *Console) showSignIn(p *page, code int, data signInData) {
	data.Leaderless = !c.config.Server.HasLeader()
	if der := c.config.Server.Authority(); der != nil && c.own.current.Load() == nil {
		data.Fingerprint = fmt.Sprintf("% X", trust.Fingerprint(der))
	}
	p.render(code, "signin", "Sign in", data)
}

// ownPage matches the addresses to which a browser may be sent after signing in. The path has no
// backslash, which browsers read as a slash: http.Redirect cleans "/a/../\site" to "/\site". The
// fragment has none either, since http.Redirect treats it as a part of the path.
var ownPage = regexp.MustCompile(`^/[a-z][!->@-\[\]-~]*(\?[!-~]*)?$`)

func nextPage(asked string) string {
	if ownPage.MatchString(asked) {
		return asked
	}
	return "/"
}

func (c *Console) signInPage(p *page) {
	data := signInData{Next: nextPage(p.Query.Get("next"))}
	if c.signedIn(p) {
		p.redirect(data.Next)
		return
	}
	if p.cookie(c.sessionCookie()) != "" {
		data.Notice = "Your session has ended. Sign in again to continue."
	}
	c.showSignIn(p, http.StatusOK, data)
}

func (c *Console) signIn(p *page) {
	r := p.request
	data := signInData{Name: r.PostFormValue("name"), Next: nextPage(r.PostFormValue("next"))}
	from, _ := netip.ParseAddrPort(r.RemoteAddr) // that of a TCP connection
	token, err := c.gate.SignIn(r.Context(), data.Name, r.PostFormValue("password"), from.Addr())
	if limited, ok := errors.AsType[*signin.WaitError](err); ok {
		data.Problem = tooManyAttempts(limited)
		c.showSignIn(p, http.StatusTooManyRequests, data)
		return
	}
	if err != nil {
		p.log.Warn("console sign-in failed", "from", from.Addr()) // without the name, which may be a password
		data.Problem = "Incorrect username or password."
		c.showSignIn(p, http.StatusUnauthorized, data)
		return
	}
	c.admit(p, token, data.Name, data.Next)
}

// admit gives the browser its session, in place of the one that it may have had.
func (c *Console) admit(p *page, token, name, next string) {
	p.log.Info("signed in to the console", "user", name, "from", p.request.RemoteAddr)
	c.gate.SignOut(p.cookie(c.sessionCookie()))
	c.setSession(p, token)
	c.watcher.look(p.request.Context())
	p.redirect(next)
}

// linkPage does not use the link up: programs that show previews fetch addresses too.
func (c *Console) linkPage(p *page) { c.showSignIn(p, http.StatusOK, signInData{Link: true}) }

func (c *Console) useLink(p *page) {
	switch token, ok := c.gate.UseLink(p.request.PathValue("link")); {
	case ok:
		c.admit(p, token, signin.LinkUser, "/")
	case c.signedIn(p):
		p.redirect("/")
	default:
		c.showSignIn(p, http.StatusUnauthorized, signInData{Next: "/",
			Problem: "This link has expired, was revoked, or has already been used. Run the command below to create a new one."})
	}
}

func (c *Console) signOut(p *page) {
	c.gate.SignOut(p.cookie(c.sessionCookie()))
	c.setSession(p, "")
	p.redirect("/signin")
}

func (c *Console) serveAuthority(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/x-pem-file")
	w.Header().Set("Content-Disposition", `attachment; filename="pstorage-`+c.config.Site.Cluster+`.crt"`)
	_ = pem.Encode(w, &pem.Block{Type: "CERTIFICATE", Bytes: c.config.Server.Authority()}) // the browser may be gone
}
