package console

import (
	"net/http"
	"net/url"
)

// liveHeader marks the requests by which a page updates itself.
const liveHeader = "Pstorage-Live"

// headers go with every answer. Nothing but the console's own files runs in its pages, and no other
// site can frame or embed them.
var headers = map[string]string{
	"Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; " +
		"img-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
	"X-Content-Type-Options":       "nosniff",
	"Referrer-Policy":              "same-origin",
	"Cross-Origin-Opener-Policy":   "same-origin",
	"Cross-Origin-Resource-Policy": "same-origin",
	"Cache-Control":                "no-store",
}

func (c *Console) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /assets/{version}/{name}", serveAsset)
	mux.HandleFunc("GET /authority.crt", c.serveAuthority)
	for pattern, serve := range map[string]func(*page){
		"GET /signin": c.signInPage, "POST /signin": c.signIn, "POST /signout": c.signOut,
		"GET /link/{link}": c.linkPage, "POST /link/{link}": c.useLink,

		"GET /{$}":     c.forViewers(c.overview),
		"GET /volumes": c.forViewers(c.volumes), "GET /volume": c.forViewers(c.volume), "GET /pending": c.forViewers(c.pending),
		"GET /trash": c.forViewers(c.trash),

		"GET /targets": c.forViewers(c.targets), "GET /target": c.forViewers(c.target),
		"GET /hosts": c.forViewers(c.hostList), "GET /host": c.forViewers(c.host), "GET /disks": c.forViewers(c.diskList),
		"GET /backups": c.forViewers(c.backups), "GET /repository": c.forAdmins(c.repository),
		"GET /events": c.forViewers(c.events), "GET /settings": c.forViewers(c.settings),
		"GET /password": c.forAccounts(c.passwordPage), "POST /password": c.forAccounts(c.changePassword),
		"GET /": c.forViewers(func(p *page) { p.missing("This page does not exist.") }),

		"GET /accounts": c.forAdmins(c.accounts), "GET /tokens": c.forAdmins(c.tokens),
		"GET /do/{id}": c.forAdmins(c.form), "GET /do/{id}/line": c.forAdmins(c.line), "POST /do/{id}": c.forAdmins(c.do),
		"GET /tasks": c.forAdmins(c.tasks), "GET /tasks/{id}": c.forAdmins(c.task), "POST /tasks/{id}": c.forAdmins(c.answer),
	} {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) { serve(c.newPage(w, r)) })
	}
	guarded := http.NewCrossOriginProtection().Handler(http.MaxBytesHandler(mux, maxForm))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for name, value := range headers {
			w.Header().Set(name, value)
		}
		guarded.ServeHTTP(w, r)
	})
}

// forViewers serves a page to whoever has a session, and leads others to the sign-in page.
func (c *Console) forViewers(serve func(*page)) func(*page) {
	return func(p *page) {
		live, token := p.request.Header.Get(liveHeader) != "", p.cookie(c.sessionCookie())
		var known bool
		if p.User, known = c.gate.User(token, !live); known {
			p.Picture, p.Tasks = c.watcher.look(p.request.Context()), c.dialogs.Running(p.User.Name)
			if done := c.dialogs.Find(p.User.Name, p.Query.Get("done")); done != nil {
				p.Done = new(done.State())
			}
			serve(p)
			return
		}
		if live {
			p.writer.WriteHeader(http.StatusUnauthorized)
			return
		}
		query := url.Values{}
		if p.request.Method == http.MethodGet && p.request.URL.Path != "/" {
			query.Set("next", p.request.URL.RequestURI())
		}
		p.redirect((&url.URL{Path: "/signin", RawQuery: query.Encode()}).String())
	}
}

func (c *Console) forAdmins(serve func(*page)) func(*page) {
	return c.forViewers(func(p *page) {
		if !p.User.IsAdmin() {
			p.refuse(http.StatusForbidden, "Permission denied", "Your account has read-only access. This page requires the admin role.")
			return
		}
		serve(p)
	})
}
