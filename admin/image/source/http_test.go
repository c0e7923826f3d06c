package source

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// cutWriter drops the connection after a number of bytes.
type cutWriter struct {
	http.ResponseWriter
	left int
}

func (w *cutWriter) Write(b []byte) (int, error) {
	n, err := w.ResponseWriter.Write(b[:min(len(b), w.left)])
	if w.left -= n; n < len(b) {
		w.ResponseWriter.(http.Flusher).Flush()
		panic(http.ErrAbortHandler)
	}
	return n, err
}

func TestADownloadIsCompleteAndOfOneVersionOrFails(t *testing.T) {
	data, old := []byte(strings.Repeat("0123456", 1000)), time.Unix(1e9, 0)
	type server struct {
		tag, laterTag           string
		modified, laterModified time.Time
		cut                     int
		noRanges, chunked       bool
		want                    error
	}
	for name, s := range map[string]server{
		"whole":            {cut: 9000},
		"chunked":          {cut: 9000, chunked: true},
		"resumed by tag":   {cut: 900, tag: `"a"`, laterTag: `"a"`},
		"resumed by date":  {cut: 900, modified: old, laterModified: old},
		"no validator":     {cut: 900, want: ErrCut},
		"weak tag":         {cut: 900, tag: `W/"a"`, laterTag: `W/"a"`, want: ErrCut},
		"no ranges":        {cut: 900, tag: `"a"`, laterTag: `"a"`, noRanges: true, want: ErrCut},
		"chunked and cut":  {cut: 900, chunked: true, want: ErrCut},
		"new tag":          {cut: 900, tag: `"a"`, laterTag: `"b"`, want: ErrChanged},
		"new date":         {cut: 900, modified: old, laterModified: old.Add(time.Hour), want: ErrChanged},
		"changed in place": {cut: 9000, tag: `"a"`, laterTag: `"b"`, want: ErrChanged},
	} {
		var started atomic.Bool
		web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			tag, modified := s.tag, s.modified
			if started.Swap(true) {
				tag, modified = s.laterTag, s.laterModified
			}
			if w.Header().Set("ETag", tag); s.noRanges {
				r.Header.Del("Range")
			}
			if user, _, _ := r.BasicAuth(); user != "me" {
				w.WriteHeader(http.StatusUnauthorized)
			} else if w = (&cutWriter{w, s.cut}); s.chunked {
				_, _ = w.Write(data)
			} else {
				http.ServeContent(w, r, "", modified, bytes.NewReader(data))
			}
		}))
		in, err := Open(t.Context(), strings.Replace(web.URL, "//", "//me:secret@", 1)+"/a.img?secret", nil)
		if err != nil || in.File != "a.img" || strings.Contains(in.Name, "secret") {
			t.Fatalf("%s: %+v, %v", name, in, err)
		}
		if got, err := io.ReadAll(in); !errors.Is(err, s.want) || err == nil && !bytes.Equal(got, data) {
			t.Errorf("%s: %d bytes, %v", name, len(got), err)
		}
		in.Close()
		web.Close()
	}
}

func TestErrorPagesAndUntrustedServersAreNotRead(t *testing.T) {
	for want, web := range map[string]*httptest.Server{
		"404 Not Found": httptest.NewServer(http.NotFoundHandler()),
		"certificate":   httptest.NewTLSServer(http.NotFoundHandler()),
	} {
		_, err := Open(t.Context(), web.URL+"/a?secret", nil)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("got %v, want %s", err, want)
		}
		web.Close()
	}
}
