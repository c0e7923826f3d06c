package source

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"pstorage/internal/retry"
)

const (
	// stallTimeout is how long a server may send nothing.
	stallTimeout = time.Minute
	// maxAttempts is how often a download is resumed without receiving a byte. Each attempt waits
	// retryStep longer than the one before.
	maxAttempts  = 6
	retryStep    = 2 * time.Second
	maxRedirects = 10
)

var (
	errStalled  = fmt.Errorf("the server sent nothing for %v", stallTimeout)
	errNoResume = errors.New("the server cannot resume it")
)

// download is the body of a GET request. After a lost connection it continues with a range request,
// if the server can show that the file is still the same.
type download struct {
	ctx     context.Context
	client  *http.Client
	url     *url.URL // after redirects, since another mirror would have other validators
	size    int64
	version validator

	body     io.ReadCloser
	watchdog *time.Timer // cancels the request
	cancel   context.CancelCauseFunc
	position int64
	attempts int
	err      error // that has ended the download
}

// validator is a header that changes whenever the file does. It is empty if the server has none.
type validator struct{ header, value string }

// strongValidator follows RFC 9110, section 8.8.
func strongValidator(h http.Header) validator {
	if tag := h.Get("ETag"); tag != "" && !strings.HasPrefix(tag, "W/") {
		return validator{"ETag", tag}
	}
	modified, err := http.ParseTime(h.Get("Last-Modified"))
	now, _ := http.ParseTime(h.Get("Date"))
	if err != nil || !modified.Before(now) { // the file may change again within the same second
		return validator{}
	}
	return validator{"Last-Modified", h.Get("Last-Modified")}
}

func (v validator) contradicts(h http.Header) bool {
	now := h.Get(v.header)
	return now != "" && now != v.value
}

func checkRedirect(next *http.Request, via []*http.Request) error {
	if via[len(via)-1].URL.Scheme == "https" && next.URL.Scheme != "https" {
		return errors.New("the server redirects to an unencrypted URL")
	}
	if len(via) >= maxRedirects {
		return errors.New("the server redirects too often")
	}
	return nil
}

func startDownload(ctx context.Context, u *url.URL) (*download, error) {
	d := &download{ctx: ctx, url: u, client: &http.Client{CheckRedirect: checkRedirect}}
	reply, err := d.request(http.MethodGet, http.Header{})
	if err == nil && reply.StatusCode != http.StatusOK {
		err = statusError(reply)
	}
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}
	d.url, d.size, d.version = reply.Request.URL, reply.ContentLength, strongValidator(reply.Header)
	if d.url.Host == u.Host && d.url.User == nil {
		d.url.User = u.User
	}
	return d, nil
}

func statusError(reply *http.Response) error {
	return fmt.Errorf("the server replied %d %s", reply.StatusCode, http.StatusText(reply.StatusCode))
}

// request replaces the current request.
func (d *download) request(method string, header http.Header) (*http.Response, error) {
	_ = d.Close()
	ctx, cancel := context.WithCancelCause(d.ctx)
	d.cancel, d.watchdog = cancel, time.AfterFunc(stallTimeout, func() { cancel(errStalled) })
	defer d.watchdog.Stop()
	request, err := http.NewRequestWithContext(ctx, method, d.url.String(), nil)
	if err != nil {
		return nil, withoutURL(err)
	}
	request.Header = header
	header.Set("Accept-Encoding", "identity") // so that lengths and offsets are those of the file
	reply, err := d.client.Do(request)
	if err != nil {
		return nil, withoutURL(err)
	}
	d.body = reply.Body
	return reply, nil
}

// Close implements io.Closer.
func (d *download) Close() error {
	if d.body != nil {
		_ = d.body.Close() // nothing was written
	}
	if d.cancel != nil {
		d.cancel(nil)
	}
	return nil
}

// Read implements io.Reader.
func (d *download) Read(b []byte) (n int, err error) {
	for n == 0 && len(b) > 0 && d.err == nil {
		d.watchdog.Reset(stallTimeout)
		n, err = d.body.Read(b)
		d.watchdog.Stop()
		if d.position += int64(n); n > 0 {
			d.attempts = 0
		}
		if complete := d.size == Unknown || d.position >= d.size; errors.Is(err, io.EOF) && complete {
			d.err = d.confirm()
		} else if err != nil {
			d.err = d.resume(err)
		}
	}
	if n > 0 {
		return n, nil
	}
	return 0, d.err
}

// confirm ends the download with io.EOF, unless the file was overwritten while it was being sent.
// Some URLs are valid only once or only for GET, so a failed check proves nothing.
func (d *download) confirm() error {
	if d.version != (validator{}) {
		reply, err := d.request(http.MethodHead, http.Header{})
		if err == nil && reply.StatusCode == http.StatusOK && d.version.contradicts(reply.Header) {
			return ErrChanged
		}
	}
	return io.EOF
}

// resume continues after the body has failed.
func (d *download) resume(cause error) error {
	if errors.Is(cause, io.EOF) || errors.Is(cause, io.ErrUnexpectedEOF) {
		cause = errors.New("the server closed the connection")
	}
	resumable := d.version != validator{} && d.size != Unknown
	for resumable && d.attempts < maxAttempts {
		if err := retry.Sleep(d.ctx, time.Duration(d.attempts)*retryStep); err != nil {
			return err
		}
		d.attempts++
		err := d.requestRest()
		if err == nil || errors.Is(err, ErrChanged) {
			return err
		}
		cause, resumable = err, !errors.Is(err, errNoResume)
	}
	if err := context.Cause(d.ctx); err != nil {
		return err
	}
	return fmt.Errorf("%w after %d bytes: %v", ErrCut, d.position, cause) // %v: the cause may be io.EOF
}

func (d *download) requestRest() error {
	reply, err := d.request(http.MethodGet, http.Header{"Range": {fmt.Sprintf("bytes=%d-", d.position)}, "If-Range": {d.version.value}})
	if err != nil {
		return err
	}
	var first, last, size int64
	_, err = fmt.Sscanf(reply.Header.Get("Content-Range"), "bytes %d-%d/%d", &first, &last, &size)
	switch partial := reply.StatusCode == http.StatusPartialContent && err == nil; {
	case reply.StatusCode >= http.StatusInternalServerError, reply.StatusCode == http.StatusTooManyRequests:
		return statusError(reply)
	case reply.StatusCode >= http.StatusBadRequest:
		return fmt.Errorf("%w: %w", errNoResume, statusError(reply))
	case d.version.contradicts(reply.Header), partial && size != d.size:
		return ErrChanged
	case !partial || first != d.position:
		return errNoResume
	}
	return nil
}
