package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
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
	Attempt uint64      `json:"attempt"` // random, so that an attempt recognizes the equal response of another as a replay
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
	if r.URL.Path == Prefix+"/"+chapCollection { // the stored digest must not let anyone test guesses of the password
		request = append(request, bearer(r)...)
	}
	response := &recording{Status: http.StatusOK, Headers: http.Header{}, Attempt: rand.Uint64()}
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

// once returns the result of a lookup. Under an idempotency key, every attempt gets the first
// result. Otherwise an attempt would fail on the change that another one has made, until that has
// stored its response.
func once[T any](ctx context.Context, c *caller, purpose string, find func() (T, error)) (result T, _ error) {
	kept, err := c.admin.Once(ctx, purpose, func() ([]byte, error) {
		found, err := find()
		if err != nil {
			return nil, err
		}
		return json.Marshal(found)
	})
	if err == nil {
		err = json.Unmarshal(kept, &result)
	}
	return result, err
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
