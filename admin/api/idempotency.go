package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"

	"pstorage/admin"
)

const (
	keyHeader      = "Idempotency-Key"
	replayedHeader = "Idempotent-Replayed"
)

// recording is a response, in the form in which the metadata keeps it for an idempotency key.
type recording struct {
	Status  int         `json:"status"`
	Headers http.Header `json:"headers"`
	Body    string      `json:"body"`
}

func (r *recording) Header() http.Header    { return r.Headers }
func (r *recording) WriteHeader(status int) { r.Status = status }

func (r *recording) Write(p []byte) (int, error) {
	r.Body += string(p)
	return len(p), nil
}

var errNotKept = errors.New("the response is an error")

// serveOnce serves a request that has an idempotency key. Every repeat of a successful request gets
// the same response.
func (a *API) serveOnce(key string, content []byte, w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) error {
	request := fmt.Appendf(nil, "%s\n%s\n%s", r.URL.RequestURI(), r.Header.Get("If-Match"), canonical(content))
	response := &recording{Status: http.StatusOK, Headers: http.Header{}}
	kept, replayed, err := a.admin.Idempotent(r.Context(), key, request, func(ctx context.Context) ([]byte, error) {
		switch serve(response, r.WithContext(ctx)); {
		case response.Status == http.StatusServiceUnavailable: // the code spares the client a second timeout
			return nil, &admin.Error{Code: admin.Unavailable, Err: errNotKept}
		case response.Status >= http.StatusBadRequest:
			return nil, errNotKept
		}
		return json.Marshal(response)
	})
	if err == nil {
		response = &recording{}
		err = json.Unmarshal(kept, response)
	}
	if err != nil && !errors.Is(err, errNotKept) {
		return err
	}
	if maps.Copy(w.Header(), response.Headers); replayed {
		w.Header().Set(replayedHeader, "true")
	}
	w.WriteHeader(response.Status)
	_, _ = w.Write([]byte(response.Body)) // fails only if the client has disconnected
	return nil
}

// canonical removes the differences of spacing and key order from JSON.
func canonical(content []byte) []byte {
	var value any
	decoder := json.NewDecoder(bytes.NewReader(content))
	decoder.UseNumber()
	if decoder.Decode(&value) != nil {
		return content
	}
	content, _ = json.Marshal(value) // it has just been decoded
	return content
}
