package console

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"fmt"
	"html/template"
	"io/fs"
	"log/slog"
	"net/http"
	"net/url"
	"path"
	"strconv"
	"strings"
	"sync"
	"time"

	"pstorage/admin/console/action"
	"pstorage/admin/console/signin"
	"pstorage/admin/console/view"
	"pstorage/internal/english"
)

//go:embed templates assets
var files embed.FS

// page is one request, and what all templates get.
type page struct {
	writer  http.ResponseWriter
	request *http.Request
	log     *slog.Logger
	hosts   map[string]bool // names of the picture's hosts, once Links has needed them

	Title, Section string
	Live           bool // the script keeps it up to date
	Data           any  // of its own template

	Query   url.Values
	Clock   view.Clock
	Theme   string
	Site    action.Site
	Version string
	User    signin.User
	Picture *picture      // nil without a session
	Tasks   int           // of the user, that run
	Done    *action.State // the dialog that has led here
}

func (c *Console) newPage(w http.ResponseWriter, r *http.Request) *page {
	p := &page{writer: w, request: r, log: c.config.Logger, Query: r.URL.Query(), Site: c.config.Site, Version: c.config.Version}
	p.Clock, p.Theme = view.Clock{Now: time.Now().In(zone(p.cookie("pstorage-zone")))}, p.cookie("pstorage-theme")
	return p
}

func (p *page) cookie(name string) string {
	c, err := p.request.Cookie(name)
	if err != nil {
		return ""
	}
	return c.Value
}

// zone returns the browser's time zone, which the script tells as MINUTES|NAME, or else this
// machine's.
func zone(cookie string) *time.Location {
	offset, name, _ := strings.Cut(cookie, "|")
	minutes, err := strconv.ParseInt(offset, 10, 16)
	if err != nil {
		return time.Local
	}
	if named, err := time.LoadLocation(name); err == nil && name != "" {
		return named
	}
	return time.FixedZone("", int(minutes)*60)
}

// Command returns the line of a command for this cluster.
func (p *page) Command(args ...string) string {
	return action.Shell(append(append([]string{"pstorage"}, p.Site.Flags...), args...)...)
}

// With returns the page's address with another value of a parameter.
func (p *page) With(parameter, value string) string { return view.With(p.Query, parameter, value) }

// search returns what the user looks for.
func (p *page) search() view.Search { return view.NewSearch(p.Query.Get("q")) }

// show answers with a page that keeps itself up to date.
func (p *page) show(section, name, title string, data any) {
	p.Section, p.Live = section, true
	p.render(http.StatusOK, name, title, data)
}

func (p *page) render(code int, name, title string, data any) {
	p.Title, p.Data = title, data
	var out bytes.Buffer
	if err := templates()[name].ExecuteTemplate(&out, "layout", p); err != nil {
		p.log.Error("cannot render console page", "page", name, "error", err)
		http.Error(p.writer, "The page could not be rendered. See the metadata server's log for details.", http.StatusInternalServerError)
		return
	}
	p.writer.Header().Set("Content-Type", "text/html; charset=utf-8")
	p.writer.WriteHeader(code)
	_, _ = out.WriteTo(p.writer) // the browser may be gone
}

func (p *page) refuse(code int, title, reason string) { p.render(code, "message", title, reason) }

func (p *page) missing(reason string) { p.refuse(http.StatusNotFound, "Not found", reason) }

func (p *page) redirect(to string) { http.Redirect(p.writer, p.request, to, http.StatusSeeOther) }

// unknown answers, and returns true, if the cluster has never told how it is.
func (p *page) unknown(section string) bool {
	if p.Picture.Status == nil {
		p.show(section, "unknown", "Waiting for the cluster", nil)
	}
	return p.Picture.Status == nil
}

// functions are those that templates may call.
var functions = template.FuncMap{
	"bytes": view.Bytes, "speed": view.Speed, "latency": view.Latency, "iops": view.IOPS, "span": english.LongDuration,
	"capital": english.Capital, "sentence": english.Sentence, "tone": view.Tone, "filled": view.Filled, "rack": view.RackName, "initiators": view.Initiators,
	"spaced":      func(words []string) string { return strings.Join(words, " ") },
	"editTarget":  action.EditTargetPage,
	"serverState": view.ServerState,
	"taskTone":    taskTone,
	"number":      func(n any) string { return view.Number(whole(n)) },
	"count":       func(n any, noun string) string { return view.Count(whole(n), noun) },
	"amount":      func(n int64) string { return view.Bytes(uint64(n)) },
	"percent":     func(part, all uint64) string { return fmt.Sprintf("%.1f%%", view.Percent(part, all)) },
	"share":       view.Share,
	"seconds":     func(n int64) string { return english.LongDuration(time.Duration(n) * time.Second) },
	"join":        func(texts []string) string { return strings.Join(texts, ", ") },
	"list":        func(items ...any) []any { return items },
	"asset":       func(name string) string { return "/assets/" + assetVersion() + "/" + name },
}

func whole(n any) uint64 {
	switch n := n.(type) {
	case int:
		return uint64(n)
	case uint32:
		return uint64(n)
	}
	return n.(uint64)
}

// templates returns the pages by name, each with the layout and the parts that all share. They are
// parsed when the first one is needed, so that commands start no slower.
var templates = sync.OnceValue(func() map[string]*template.Template {
	shared := template.Must(template.New("").Funcs(functions).ParseFS(files, "templates/layout.html", "templates/parts.html"))
	names, _ := fs.Glob(files, "templates/*.html") // the pattern is well-formed
	pages := map[string]*template.Template{}
	for _, name := range names {
		pages[strings.TrimSuffix(path.Base(name), ".html")] = template.Must(template.Must(shared.Clone()).ParseFS(files, name))
	}
	return pages
})

// assetVersion changes with the assets, so that browsers may keep each version for good.
var assetVersion = sync.OnceValue(func() string {
	sum := sha256.New()
	names, _ := fs.Glob(files, "assets/*")
	for _, name := range names {
		content, _ := files.ReadFile(name)
		sum.Write(content)
	}
	return hex.EncodeToString(sum.Sum(nil)[:4])
})

func serveAsset(w http.ResponseWriter, r *http.Request) {
	content, err := files.ReadFile("assets/" + r.PathValue("name"))
	if err != nil {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Cache-Control", "max-age=31536000, immutable")
	http.ServeContent(w, r, r.PathValue("name"), time.Time{}, bytes.NewReader(content))
}
