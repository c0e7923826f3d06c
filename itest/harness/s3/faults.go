package s3

import (
	"context"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"time"

	"pstorage/internal/retry"
)

// A Fault handles a request in place of the server, which is next.
type Fault func(w http.ResponseWriter, r *http.Request, next http.Handler)

// Error responses of S3 servers.
var (
	SlowDown = Error(http.StatusServiceUnavailable, "SlowDown", "Reduce the request rate")
	Denied   = Error(http.StatusForbidden, "AccessDenied", "Access denied")
	Expired  = Error(http.StatusBadRequest, "ExpiredToken", "The token has expired")
	Full     = Error(http.StatusForbidden, "QuotaExceeded", "The bucket's quota is exceeded")
)

// Error responds with an S3 error.
func Error(status int, code, message string) Fault {
	return func(w http.ResponseWriter, _ *http.Request, _ http.Handler) { writeError(w, status, code, message) }
}

// Reset resets the connection after half of the request's body. The server sees nothing.
func Reset(w http.ResponseWriter, r *http.Request, _ http.Handler) {
	_, _ = io.CopyN(io.Discard, r.Body, r.ContentLength/2)
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	if tcp, ok := conn.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0)
	}
	conn.Close()
}

// LoseReply lets the server execute the request, and then resets the connection.
func LoseReply(w http.ResponseWriter, r *http.Request, next http.Handler) {
	next.ServeHTTP(httptest.NewRecorder(), r)
	Reset(w, r, next)
}

// Stall reads the request and never responds.
func Stall(_ http.ResponseWriter, r *http.Request, _ http.Handler) {
	_, _ = io.Copy(io.Discard, r.Body)
	<-r.Context().Done()
}

// Truncate closes the connection after half of the response's body.
func Truncate(w http.ResponseWriter, r *http.Request, next http.Handler) {
	sendHalf(w, r, next)
	panic(http.ErrAbortHandler)
}

// StallBody sends half of the response's body and then nothing.
func StallBody(w http.ResponseWriter, r *http.Request, next http.Handler) {
	if sendHalf(w, r, next) {
		<-r.Context().Done()
	}
}

func sendHalf(w http.ResponseWriter, r *http.Request, next http.Handler) (incomplete bool) {
	body := sendHeader(w, r, next)
	_, _ = w.Write(body[:len(body)/2])
	_ = http.NewResponseController(w).Flush()
	return len(body) > 0
}

// sendHeader executes a request, writes the response's header and returns its body.
func sendHeader(w http.ResponseWriter, r *http.Request, next http.Handler) []byte {
	response := httptest.NewRecorder()
	next.ServeHTTP(response, r)
	maps.Copy(w.Header(), response.Header())
	w.Header().Set("Content-Length", strconv.Itoa(response.Body.Len()))
	w.WriteHeader(response.Code)
	return response.Body.Bytes()
}

// Slow limits the bodies of a request and of its response to a rate.
func Slow(bytesPerSecond int) Fault {
	return func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		ctx := r.Context()
		r = r.Clone(ctx)
		r.Body = slowBody{r.Body, ctx, bytesPerSecond}
		for body := sendHeader(w, r, next); len(body) > 0; {
			n, err := w.Write(body[:min(len(body), bytesPerSecond/10+1)])
			if err != nil || http.NewResponseController(w).Flush() != nil || delay(ctx, n, bytesPerSecond) != nil {
				return
			}
			body = body[n:]
		}
	}
}

type slowBody struct {
	io.ReadCloser
	ctx            context.Context
	bytesPerSecond int
}

func (b slowBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p[:min(len(p), b.bytesPerSecond/10+1)])
	_ = delay(b.ctx, n, b.bytesPerSecond)
	return n, err
}

func delay(ctx context.Context, bytes, bytesPerSecond int) error {
	return retry.Sleep(ctx, time.Duration(bytes)*time.Second/time.Duration(bytesPerSecond))
}
