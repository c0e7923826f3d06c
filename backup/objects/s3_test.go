package objects_test

import (
	"bytes"
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/backup/objects"
	"pstorage/itest/harness/s3"
)

const sessionToken = "test/session+token"

// lab is an S3 store whose connections are pipes to a fake server, in virtual time. The server
// has the object "a".
type lab struct {
	objects.Store
	*s3.Proxy
	fake *s3.Fake
	data []byte // of "a"
}

// pipes is a net.Listener without a network.
type pipes chan net.Conn

func (p pipes) Addr() net.Addr { return &net.TCPAddr{} }
func (p pipes) Close() error   { close(p); return nil }

func (p pipes) Accept() (net.Conn, error) {
	if conn, ok := <-p; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (p pipes) dial(context.Context, string, string) (net.Conn, error) {
	client, server := net.Pipe()
	p <- server
	return client, nil
}

func newLab(t *testing.T, adjust ...func(*objects.Location)) *lab {
	l := &lab{fake: s3.NewFake(), data: random(1 << 20)}
	l.fake.Objects.Replace("a", l.data)
	l.Proxy = s3.NewProxy(l.fake)
	location := s3.Admin.Location("http://127.0.0.1", "s3://backups")
	location.SessionToken = sessionToken
	for _, f := range adjust {
		f(&location)
	}
	l.Store = open(t, location)
	listener, server := make(pipes), &http.Server{Handler: l.Proxy}
	objects.Connect(l.Store, listener.dial)
	go server.Serve(listener)
	t.Cleanup(func() {
		synctest.Wait()
		server.Close()
		time.Sleep(time.Minute) // lets the handlers finish
	})
	return l
}

func inLab(t *testing.T, name string, test func(*testing.T, *lab)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, newLab(t)) }) })
}

func (l *lab) wantRequests(t *testing.T, want string) {
	t.Helper()
	var methods []string
	for _, r := range l.Requests() {
		methods = append(methods, r.Method)
	}
	if got := strings.Join(methods, " "); got != want {
		t.Errorf("the requests are %q; want %q", got, want)
	}
}

func (l *lab) wantRange(t *testing.T, offset, length int) {
	t.Helper()
	p := make([]byte, length)
	if err := l.ReadAt(t.Context(), "a", p, int64(offset)); err != nil || !bytes.Equal(p, l.data[offset:][:length]) {
		t.Errorf("%d bytes at %d are wrong: %v", length, offset, err)
	}
}

// addKeys creates n empty objects below "k/".
func (l *lab) addKeys(n int) (all []string) {
	for i := range n {
		all = append(all, fmt.Sprintf("k/%05d", i))
		l.fake.Objects.Replace(all[i], nil)
	}
	return all
}

// withHeader changes a header of the request, or removes it if value is empty.
func withHeader(name, value string) s3.Fault {
	return func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.Header.Del(name); value != "" {
			r.Header.Set(name, value)
		}
		next.ServeHTTP(w, r)
	}
}

func respond(status int, body string) s3.Fault {
	return func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		w.WriteHeader(status)
		io.WriteString(w, body)
	}
}

func TestS3SendsOneRequestPerOperation(t *testing.T) {
	inLab(t, "", func(t *testing.T, l *lab) {
		must(t, l.Put(t.Context(), "b", make([]byte, objects.MaxSize)))
		wantData(t, l, "a", l.data)
		l.wantRange(t, 5, 10)
		wantKeys(t, l, "", "a", "b")
		must(t, l.Delete(t.Context(), "b"))
		time.Sleep(24 * time.Hour)
		l.wantRequests(t, "PUT GET GET LIST DELETE")
	})
}

func TestS3RetriesTemporaryFailures(t *testing.T) {
	for name, fault := range map[string]s3.Fault{
		"SlowDown":       s3.SlowDown,
		"InternalError":  s3.Error(500, "InternalError", ""),
		"BadGateway":     respond(502, "<html>Bad gateway</html>"),
		"NoRoute":        respond(404, "404 page not found"),
		"TooMany":        respond(429, ""),
		"RequestTimeout": s3.Error(400, "RequestTimeout", ""),
		"Conflict":       s3.Error(409, "ConditionalRequestConflict", ""),
		"Reset":          s3.Reset,
		"LoseReply":      s3.LoseReply,
		"Truncate":       s3.Truncate,
		"Stall":          s3.Stall,
		"StallBody":      s3.StallBody,
	} {
		inLab(t, name, func(t *testing.T, l *lab) {
			all := l.addKeys(1500)
			for _, operation := range []func(){
				func() { must(t, l.Put(t.Context(), "b", l.data)) },
				func() { wantData(t, l, "b", l.data) },
				func() { l.wantRange(t, 1000, 500_000) },
				func() { must(t, l.Delete(t.Context(), "b")) },
			} {
				wantKeys(t, l, "a", "a")
				l.Inject(s3.At(fault, 1, 2))
				operation()
				l.Inject(nil)
			}
			l.Inject(s3.At(fault, 1, 3)) // also on the second page
			wantKeys(t, l, "k/", all...)
			wantKeys(t, l, "b")
		})
	}
}

func TestS3GivesUp(t *testing.T) {
	for name, fault := range map[string]s3.Fault{"SlowDown": s3.SlowDown, "Reset": s3.Reset, "Stall": s3.Stall} {
		inLab(t, name, func(t *testing.T, l *lab) {
			for _, period := range []time.Duration{objects.FirstRetryPeriod, objects.RetryPeriod} {
				for _, operation := range operations {
					l.Inject(s3.Always(fault))
					start := time.Now()
					wantError(t, operation(t.Context(), l), objects.ErrUnavailable, "127.0.0.1")
					if took := time.Since(start); took < period || took > period+2*objects.StallTimeout || len(l.Requests()) > 25 {
						t.Errorf("gave up after %v and %d requests", took, len(l.Requests()))
					}
				}
				l.Inject(nil)
				wantKeys(t, l, "", "a")
			}
		})
	}
}

func TestS3StopsWhenCanceled(t *testing.T) {
	for name, fault := range map[string]s3.Fault{"Retrying": s3.SlowDown, "Stalled": s3.Stall} {
		inLab(t, name, func(t *testing.T, l *lab) {
			l.Inject(s3.Always(fault))
			for _, operation := range operations {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				start := time.Now()
				wantError(t, operation(ctx, l), context.DeadlineExceeded, "")
				if cancel(); time.Since(start) != time.Second {
					t.Errorf("returned after %v", time.Since(start))
				}
			}
		})
	}
}

func TestS3WorksOnASlowLink(t *testing.T) {
	inLab(t, "Steady", func(t *testing.T, l *lab) {
		l.Inject(s3.Always(s3.Slow(4 << 10)))
		must(t, l.Put(t.Context(), "b", l.data))
		wantData(t, l, "b", l.data)
		l.wantRequests(t, "PUT GET")
	})
	inLab(t, "DownloadsResume", func(t *testing.T, l *lab) {
		l.Inject(s3.At(s3.StallBody, 1, 2, 3, 4))
		wantData(t, l, "a", l.data)
	})
}

func TestS3NeverMixesTwoVersionsOfAnObject(t *testing.T) {
	inLab(t, "", func(t *testing.T, l *lab) {
		replacement := random(len(l.data) + 1)
		l.Inject(s3.At(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			defer l.fake.Objects.Replace("a", replacement)
			s3.Truncate(w, r, next)
		}, 1))
		wantData(t, l, "a", replacement)
	})
}

func TestS3ChecksResponses(t *testing.T) {
	inLab(t, "IgnoredRange", func(t *testing.T, l *lab) {
		l.Inject(s3.Always(withHeader("Range", "")))
		l.wantRange(t, 70_000, 100)
		wantError(t, l.ReadAt(t.Context(), "a", make([]byte, 2), 1<<20-1), objects.ErrSize, "")
	})
	inLab(t, "WrongRange", func(t *testing.T, l *lab) {
		l.Inject(s3.Always(withHeader("Range", "bytes=1-10")))
		wantError(t, l.ReadAt(t.Context(), "a", make([]byte, 10), 0), objects.ErrUnavailable, "instead of bytes 0-9")
		wantError(t, operations["Get"](t.Context(), l), objects.ErrUnavailable, "only a part")
	})
	inLab(t, "NoContentLength", func(t *testing.T, l *lab) {
		l.Inject(s3.Always(func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
			data, _ := l.fake.Objects.Get(r.Context(), "a")
			w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
			w.Write(data)
		}))
		wantData(t, l, "a", l.data)
		l.fake.Objects.Replace("a", make([]byte, objects.MaxSize+1))
		wantError(t, operations["Get"](t.Context(), l), objects.ErrSize, "limit")
		l.Inject(nil)
		wantError(t, operations["Get"](t.Context(), l), objects.ErrSize, "limit")
	})
	inLab(t, "NoListing", func(t *testing.T, l *lab) {
		for _, body := range []string{"", "<html><body>Log in</body></html>", "<Error><Code>InternalError</Code></Error>"} {
			l.Inject(s3.Always(respond(200, body)))
			wantError(t, operations["List"](t.Context(), l), nil, "not an S3 listing")
		}
	})
	listing := func(keys ...string) s3.Rule {
		return s3.Always(respond(200, "<ListBucketResult><Contents><Key>"+
			strings.Join(keys, "</Key></Contents><Contents><Key>")+"</Key></Contents></ListBucketResult>"))
	}
	inLab(t, "UnorderedListing", func(t *testing.T, l *lab) {
		l.Inject(listing("b", "a"))
		wantError(t, operations["List"](t.Context(), l), nil, "in order")
	})
	inLab(t, "ForeignKeys", func(t *testing.T, l *lab) {
		l.Inject(listing("README.txt", "a/", "a/b"))
		wantKeys(t, l, "", "a/b")
	})
}

func TestS3ListsLazily(t *testing.T) {
	inLab(t, "", func(t *testing.T, l *lab) {
		all := l.addKeys(2001)
		for info := range l.List(t.Context(), "k/") {
			if info.Key == all[999] {
				break
			}
		}
		l.wantRequests(t, "LIST")

		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var last error
		for _, last = range l.List(ctx, "k/") {
			cancel()
		}
		wantError(t, last, context.Canceled, "")
	})
}

func TestS3PutsWithoutConditionalWrites(t *testing.T) {
	rejecting := func(rejection s3.Fault) s3.Rule {
		return s3.Always(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			if r.Header.Get("If-None-Match") != "" {
				rejection(w, r, next)
				return
			}
			next.ServeHTTP(w, r)
		})
	}
	for name, rejection := range map[string]s3.Fault{
		"NotImplemented":  s3.Error(501, "NotImplemented", ""),
		"InvalidArgument": s3.Error(400, "InvalidArgument", "Unsupported header If-None-Match"),
	} {
		inLab(t, name, func(t *testing.T, l *lab) {
			l.Inject(rejecting(rejection))
			put(t, l, "b", "c")
			wantData(t, l, "b", []byte("b"))
			l.wantRequests(t, "PUT PUT PUT GET")
		})
	}
	inLab(t, "OverwriteDenied", func(t *testing.T, l *lab) {
		faults := []s3.Fault{s3.LoseReply, s3.Denied, nil}
		l.Inject(func(r s3.Request) s3.Fault { return faults[r.Number-1] })
		put(t, l, "b")
		l.wantRequests(t, "PUT PUT GET")
	})
}

func TestS3ExplainsPermanentFailures(t *testing.T) {
	for name, c := range map[string]struct {
		fault s3.Fault
		kind  error
		text  string
	}{
		"Bucket":    {s3.Error(404, "NoSuchBucket", ""), objects.ErrNoBucket, "create the bucket"},
		"AccessKey": {s3.Error(403, "InvalidAccessKeyId", ""), objects.ErrDenied, "Check the access key"},
		"Expired":   {s3.Expired, objects.ErrDenied, "Renew"},
		"Clock":     {s3.Error(403, "RequestTimeTooSkewed", ""), objects.ErrDenied, "Synchronize"},
		"Quota":     {s3.Full, objects.ErrFull, "quota"},
		"Full":      {respond(507, ""), objects.ErrFull, "Free some space"},
		"Locked":    {s3.Error(400, "InvalidRequest", "Object is WORM protected"), objects.ErrDenied, "retention"},
		"Archived":  {s3.Error(403, "InvalidObjectState", ""), objects.ErrDenied, "archived"},
		"WebServer": {respond(405, "<html>Not allowed</html>"), nil, "is an S3 server"},
	} {
		inLab(t, name, func(t *testing.T, l *lab) {
			l.Inject(s3.Always(c.fault))
			start := time.Now()
			if allFail(t, l, c.kind, c.text); time.Since(start) >= objects.FirstRetryPeriod {
				t.Error("a permanent failure was retried")
			}
		})
	}
}

func TestS3ErrorsHideSecretsAndEscapes(t *testing.T) {
	secrets := []string{s3.Admin.AccessKey, s3.Admin.SecretKey, sessionToken, "test%2Fsession%2Btoken", "\x1b", "\n"}
	echo := strings.Join(secrets, " ") + strings.Repeat("x", 5000)
	for name, fault := range map[string]s3.Fault{"XML": s3.Error(403, s3.Admin.AccessKey, echo), "Text": respond(400, echo)} {
		inLab(t, name, func(t *testing.T, l *lab) {
			l.Inject(s3.Always(fault))
			for _, operation := range operations {
				text := fmt.Sprintf("%+v", operation(t.Context(), l))
				shown := func(secret string) bool { return strings.Contains(text, secret) }
				if slices.ContainsFunc(secrets, shown) || !shown("[redacted]") || len(text) > 500 {
					t.Errorf("the error is %q", text)
				}
			}
		})
	}
}

func TestS3FindsTheRegion(t *testing.T) {
	inEurope := s3.Always(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if !strings.Contains(r.Header.Get("Authorization"), "/eu-west-1/") {
			w.Header().Set("X-Amz-Bucket-Region", "eu-west-1")
			s3.Error(301, "PermanentRedirect", "")(w, r, next)
			return
		}
		next.ServeHTTP(w, r)
	})
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t)
		l.Inject(inEurope)
		put(t, l, "b", "c")
		l.wantRequests(t, "PUT PUT PUT")

		l = newLab(t, func(l *objects.Location) { l.Region = "us-west-2" })
		l.Inject(inEurope)
		allFail(t, l, nil, "in region eu-west-1, not us-west-2")
	})
}

func TestS3VerifiesCertificates(t *testing.T) {
	server := httptest.NewUnstartedServer(s3.NewFake())
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	location := s3.Admin.Location(server.URL, "s3://backups")
	allFail(t, open(t, location), nil, "AWS_CA_BUNDLE")
	location.CA = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	testRoundTrip(t, open(t, location))
	text := string(location.CA)
	for _, saved := range []string{"\xef\xbb\xbf" + text, "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00"} {
		location.CA = []byte(saved)
		wantData(t, open(t, location), "a/b/1", random(1))
	}

	plain := httptest.NewServer(s3.NewFake())
	defer plain.Close()
	location.Endpoint = plain.Listener.Addr().String()
	allFail(t, open(t, location), nil, "does not use TLS")
}

func TestS3AddressingStyles(t *testing.T) {
	for style, want := range map[string]string{"": "s3.test/backups/a", "path": "s3.test/backups/a", "virtual": "backups.s3.test/a"} {
		synctest.Test(t, func(t *testing.T) {
			l := newLab(t, func(l *objects.Location) { l.Endpoint, l.Addressing = "http://s3.test", style })
			l.Inject(s3.Always(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
				if got := r.Host + r.URL.Path; got != want {
					t.Errorf("style %q requests %s", style, got)
				}
				r.URL.Path = "/backups/a"
				next.ServeHTTP(w, r)
			}))
			wantData(t, l, "a", l.data)
		})
	}
	synctest.Test(t, func(t *testing.T) { // the endpoint is an IP address
		l := newLab(t, func(l *objects.Location) { l.Addressing = objects.VirtualHostStyle })
		wantData(t, l, "a", l.data)
	})
	location := s3.Admin.Location(loopback, "s3://backups")
	location.Addressing = "dns"
	_, err := objects.Open(location)
	wantError(t, err, nil, "use auto, path or virtual")
}

func TestS3DistinguishesNoLockFromNoAnswer(t *testing.T) {
	for name, c := range map[string]struct {
		fault s3.Fault
		want  error
	}{
		"NotConfigured":  {s3.Error(404, "ObjectLockConfigurationNotFoundError", ""), objects.ErrNoLock},
		"NotImplemented": {s3.Error(501, "NotImplemented", ""), objects.ErrNoLock},
		"Ignored":        {respond(200, "<ListBucketResult></ListBucketResult>"), objects.ErrNoLock},
		"Denied":         {s3.Denied, objects.ErrNoLock},
		"Overloaded":     {s3.SlowDown, objects.ErrUnavailable},
	} {
		inLab(t, name, func(t *testing.T, l *lab) {
			l.Inject(s3.Always(c.fault))
			_, err := objects.LockerOf(t.Context(), l.Store)
			wantError(t, err, c.want, "")
			if errors.Is(err, objects.ErrLockHidden) != (name == "Denied") {
				t.Errorf("only a denial hides the locks: %v", err)
			}
		})
	}
}
