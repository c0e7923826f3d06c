package browser

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"html"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"strings"
	"time"
)

// Visitor is a browser without scripts: it keeps cookies, and follows redirects.
type Visitor struct {
	Header http.Header // goes with each request
	client *http.Client
	at     *url.URL
}

// Page is an answer.
type Page struct {
	Status int
	URL    *url.URL // after redirects
	Header http.Header
	Body   string
	Took   time.Duration
}

// NewVisitor returns a visitor of a site. It trusts only the authority, a certificate as PEM.
func NewVisitor(site, authority string) (*Visitor, error) {
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM([]byte(authority)) {
		return nil, errors.New("no certificate of an authority in " + authority)
	}
	at, err := url.Parse(site)
	jar, _ := cookiejar.New(nil) // it fails for wrong options only
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true}
	return &Visitor{http.Header{}, &http.Client{Jar: jar, Transport: transport, Timeout: patience}, at}, err
}

// Get fetches an address, which may be relative to the site.
func (v *Visitor) Get(ctx context.Context, address string) (Page, error) {
	return v.send(ctx, http.MethodGet, address, nil)
}

// Post sends a form. fields are names and values in turn.
func (v *Visitor) Post(ctx context.Context, address string, fields ...string) (Page, error) {
	form := url.Values{}
	for i := 0; i+1 < len(fields); i += 2 {
		form.Set(fields[i], fields[i+1])
	}
	return v.send(ctx, http.MethodPost, address, strings.NewReader(form.Encode()))
}

func (v *Visitor) send(ctx context.Context, method, address string, body io.Reader) (Page, error) {
	to, err := v.at.Parse(address)
	if err != nil {
		return Page{}, err
	}
	request, err := http.NewRequestWithContext(ctx, method, to.String(), body)
	if err != nil {
		return Page{}, err
	}
	request.Header = v.Header.Clone()
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	began := time.Now()
	reply, err := v.client.Do(request)
	if err != nil {
		return Page{}, err
	}
	defer reply.Body.Close()
	content, err := io.ReadAll(reply.Body)
	return Page{reply.StatusCode, reply.Request.URL, reply.Header, string(content), time.Since(began)}, err
}

var tag = regexp.MustCompile(`<[^>]*>`)

// Text returns the words of the page, with one space between them.
func (p Page) Text() string {
	return strings.Join(strings.Fields(html.UnescapeString(tag.ReplaceAllString(p.Body, " "))), " ")
}
