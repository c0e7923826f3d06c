package objects

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"pstorage/internal/stall"
)

const (
	// stallTimeout ends a request that transfers nothing. A request has no other time limit, so
	// that it works on a slow link.
	stallTimeout = 30 * time.Second
	// maxUnsent limits the data that waits in a socket. Without it, an upload on a slow link would
	// appear stalled while the kernel drains its buffer.
	maxUnsent = 128 << 10
	// An upload of at least expectSize waits for the server's consent. A server that refuses an
	// upload in mid-transfer resets the connection, and its reason is lost.
	expectSize = 1 << 20
)

var errStalled = fmt.Errorf("no data was transferred for %v", stallTimeout)

// transport adds stall detection and pacing to HTTP requests.
type transport struct{ base *http.Transport }

func newTransport(ca []byte) (*transport, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if len(ca) > 0 {
		if config.RootCAs, _ = x509.SystemCertPool(); config.RootCAs == nil {
			config.RootCAs = x509.NewCertPool()
		}
		if !config.RootCAs.AppendCertsFromPEM(withoutBOM(ca)) {
			return nil, errors.New("the CA bundle contains no PEM certificate")
		}
	}
	return &transport{&http.Transport{
		Proxy:                 http.ProxyFromEnvironment,
		DialContext:           (&net.Dialer{Timeout: stallTimeout, Control: limitUnsent}).DialContext,
		TLSClientConfig:       config,
		TLSHandshakeTimeout:   stallTimeout,
		ExpectContinueTimeout: time.Second,
		MaxIdleConnsPerHost:   32,
		IdleConnTimeout:       15 * time.Second,
		DisableCompression:    true,
	}}, nil
}

// withoutBOM converts PEM text as Windows tools save it, in UTF-8 or UTF-16 with a byte order mark.
// Concatenated files have several marks, which smallfile.Text would leave.
func withoutBOM(pem []byte) []byte {
	return []byte(strings.NewReplacer("\xef\xbb\xbf", "", "\xff\xfe", "", "\xfe\xff", "", "\x00", "", "\r", "\n").Replace(string(pem)))
}

func limitUnsent(_, _ string, conn syscall.RawConn) error {
	return conn.Control(func(fd uintptr) {
		// The connection also works without the option.
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxUnsent)
	})
}

// RoundTrip implements http.RoundTripper.
func (t *transport) RoundTrip(request *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(request.Context())
	w := &watchdog{ctx, cancel, time.AfterFunc(stallTimeout, func() { cancel(errStalled) })}
	request = request.Clone(ctx)
	if request.Body != nil {
		request.Body = &watchedBody{request.Body, w}
	}
	if request.ContentLength >= expectSize {
		request.Header.Set("Expect", "100-continue")
	}
	response, err := t.base.RoundTrip(request)
	if err != nil {
		w.stop()
		return nil, err
	}
	w.timer.Reset(stallTimeout)
	stall.Progress(ctx)
	body := responseBody{&watchedBody{response.Body, w}, response.Body, w}
	// The client library takes any page for an empty listing, and any 404 for a missing object. Both
	// also come from proxies, such as a login page or a route whose server is down.
	switch {
	case response.StatusCode == http.StatusOK && request.URL.Query().Has("list-type"):
		body.Reader, err = requireElement(body.Reader, "ListBucketResult", errNotListing)
	case response.StatusCode == http.StatusOK && request.URL.Query().Has("versions"):
		body.Reader, err = requireElement(body.Reader, "ListVersionsResult", errNotListing)
	case response.StatusCode == http.StatusNotFound:
		body.Reader, err = requireElement(body.Reader, "<Error", errForeignNotFound)
	}
	if err != nil {
		body.Close()
		return nil, err
	}
	response.Body = body
	return response, nil
}

// requireElement fails with missing unless an XML element is at the beginning of a body.
func requireElement(body io.Reader, element string, missing error) (io.Reader, error) {
	buffered := bufio.NewReader(body)
	head, err := buffered.Peek(256)
	switch {
	case bytes.Contains(head, []byte(element)):
		return buffered, nil
	case err != nil && err != io.EOF:
		return nil, err
	}
	return nil, missing
}

// watchdog cancels a request when its timer expires.
type watchdog struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
	timer  *time.Timer
}

func (w *watchdog) stop() {
	w.timer.Stop()
	w.cancel(nil)
}

// watchedBody paces the body of a request or response, and restarts the watchdog on progress.
type watchedBody struct {
	io.ReadCloser
	*watchdog
}

func (b *watchedBody) Read(p []byte) (int, error) {
	pacer := pacerOf(b.ctx)
	n, err := b.ReadCloser.Read(pacer.next(p))
	if n > 0 {
		stall.Progress(b.ctx)
		b.timer.Stop() // waiting for the bandwidth limit is not a stall
		if pacer.wait(b.ctx, n) != nil {
			return n, context.Cause(b.ctx)
		}
		b.timer.Reset(stallTimeout)
	}
	return n, err
}

// responseBody stops the watchdog when it is closed.
type responseBody struct {
	io.Reader
	body     io.Closer
	watchdog *watchdog
}

func (b responseBody) Close() error {
	defer b.watchdog.stop()
	return b.body.Close()
}
