package s3

import (
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"sync"
)

// Request describes a request that reached a Proxy.
type Request struct {
	Number int    // from 1, since the last Inject
	Method string // GET, PUT, DELETE or LIST
	Key    string // within the bucket; the prefix for LIST
	Bytes  int64  // of the request's body
}

// A Rule chooses the fault for a request, or nil for none. A Proxy calls it for one request at a
// time.
type Rule func(Request) Fault

// Proxy is an http.Handler that records requests and passes them to a server, with faults.
type Proxy struct {
	next    http.Handler
	serving sync.RWMutex // each request holds a read lock

	mu       sync.Mutex
	rule     Rule
	requests []Request
}

// NewProxy returns a proxy for a handler, such as a Fake or the result of Forward.
func NewProxy(next http.Handler) *Proxy { return &Proxy{next: next} }

// Forward returns a handler that passes requests to the server.
func (s *Server) Forward() http.Handler {
	target, _ := url.Parse(s.Endpoint)
	return &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(target)
			r.Out.Host = r.In.Host // the signature covers it
			r.Out.Header.Del("Expect")
		},
		Transport: &http.Transport{MaxIdleConnsPerHost: 32, DisableCompression: true},
		ErrorLog:  log.New(io.Discard, "", 0),
	}
}

// Listen serves the proxy on a free port of the loopback, until stop is called.
func (p *Proxy) Listen() (endpoint string, stop func()) {
	server := httptest.NewServer(p)
	return server.URL, func() {
		server.CloseClientConnections()
		server.Close()
	}
}

// Inject replaces the rule and forgets the recorded requests. A nil rule injects no faults.
func (p *Proxy) Inject(rule Rule) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rule, p.requests = rule, nil
}

// Requests returns the requests since the last Inject.
func (p *Proxy) Requests() []Request {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.requests)
}

// Drain waits for the requests that are being served.
func (p *Proxy) Drain() {
	p.serving.Lock()
	defer p.serving.Unlock()
}

// ServeHTTP implements http.Handler.
func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.serving.RLock()
	defer p.serving.RUnlock()
	if fault := p.record(r); fault != nil {
		fault(w, r, p.next)
		return
	}
	p.next.ServeHTTP(w, r)
}

func (p *Proxy) record(r *http.Request) Fault {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, key := splitPath(r)
	request := Request{len(p.requests) + 1, r.Method, key, r.ContentLength}
	if query := r.URL.Query(); query.Has("list-type") {
		request.Method, request.Key = "LIST", query.Get("prefix")
	}
	p.requests = append(p.requests, request)
	if p.rule == nil {
		return nil
	}
	return p.rule(request)
}

// Always applies a fault to every request.
func Always(fault Fault) Rule { return func(Request) Fault { return fault } }

// At applies a fault to the requests with these numbers.
func At(fault Fault, numbers ...int) Rule {
	return when(fault, func(r Request) bool { return slices.Contains(numbers, r.Number) })
}

// From applies a fault to the request with this number and to all later ones.
func From(fault Fault, number int) Rule {
	return when(fault, func(r Request) bool { return r.Number >= number })
}

// OnMethod applies a fault to the requests with this method.
func OnMethod(fault Fault, method string) Rule {
	return when(fault, func(r Request) bool { return r.Method == method })
}

func when(fault Fault, applies func(Request) bool) Rule {
	return func(r Request) Fault {
		if applies(r) {
			return fault
		}
		return nil
	}
}
