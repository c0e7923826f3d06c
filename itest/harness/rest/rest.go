// Package rest sends requests to the REST API, and validates every response against the OpenAPI
// document that the server publishes.
package rest

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers"
)

const prefix = "/api/v1"

// Document is an OpenAPI document, changed so that it admits no field that it does not describe.
type Document struct {
	spec   *openapi3.T
	routes *http.ServeMux
}

// Parse parses and validates a document.
func Parse(ctx context.Context, content []byte) (*Document, error) {
	spec, err := openapi3.NewLoader().LoadFromData(content)
	if err != nil {
		return nil, err
	}
	d := &Document{spec, http.NewServeMux()}
	for path, item := range spec.Paths.Map() {
		for method := range item.Operations() {
			d.routes.Handle(method+" "+prefix+path, http.NotFoundHandler())
		}
	}
	err = spec.Validate(ctx)
	for _, schema := range spec.Components.Schemas {
		schema.Value.AdditionalProperties.Has = new(false)
	}
	return d, err
}

// Validate checks a response, and returns the ID of its operation. If the request matches none, the
// response must be an error like those of the operations.
func (d *Document) Validate(r *http.Request, status int, header http.Header, body []byte) (operation string, _ error) {
	route := &routers.Route{Spec: d.spec, Operation: d.spec.Paths.Value("/token").Get}
	_, pattern := d.routes.Handler(r)
	if method, path, matched := strings.Cut(pattern, " "+prefix); matched {
		route.Operation = d.spec.Paths.Value(path).GetOperation(method)
		operation = route.Operation.OperationID
	}
	return operation, openapi3filter.ValidateResponse(r.Context(), &openapi3filter.ResponseValidationInput{
		RequestValidationInput: &openapi3filter.RequestValidationInput{Request: r, Route: route}, Options: &openapi3filter.Options{IncludeResponseStatus: true},
		Status: status, Header: header, Body: io.NopCloser(bytes.NewReader(body))})
}

// Client sends requests to one server.
type Client struct {
	URL, Token string
	HTTP       *http.Client
	Source     []byte // of the document
	document   *Document
}

// Connect fetches the document from the console at a URL. authority is the CA certificate as PEM.
func Connect(ctx context.Context, console, authority, token string) (*Client, error) {
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM([]byte(authority)) {
		return nil, fmt.Errorf("no certificate in %q", authority)
	}
	c := &Client{URL: strings.Join(strings.Split(console, "/")[:3], "/") + prefix, Token: token,
		HTTP: &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, MaxIdleConnsPerHost: 64}}}
	_, r, err := c.exchange(ctx, "GET /openapi.json", nil)
	if c.Source = r.Body; err == nil {
		c.document, err = Parse(ctx, r.Body)
	}
	return c, err
}

// Response is a complete response.
type Response struct {
	Status int
	Header http.Header
	Body   []byte
	Took   time.Duration // without the validation
}

// ErrMismatch means that a response does not match the document.
var ErrMismatch = errors.New("the response does not match the document")

// Send sends "METHOD PATH [BODY]" with pairs of header names and values.
func (c *Client) Send(ctx context.Context, request string, headers ...string) (Response, error) {
	sent, r, err := c.exchange(ctx, request, headers)
	if err != nil {
		return r, err
	}
	if _, err := c.document.Validate(sent, r.Status, r.Header, r.Body); err != nil {
		return r, fmt.Errorf("%s: %w: %w", request, ErrMismatch, err)
	}
	return r, nil
}

// Do is Send for a request that must succeed.
func (c *Client) Do(ctx context.Context, request string, headers ...string) (Response, error) {
	r, err := c.Send(ctx, request, headers...)
	if err == nil && r.Status >= http.StatusMultipleChoices {
		err = fmt.Errorf("%s: %d: %s", request, r.Status, r.Body)
	}
	return r, err
}

func (c *Client) exchange(ctx context.Context, request string, headers []string) (*http.Request, Response, error) {
	parts := append(strings.SplitN(request, " ", 3), "")
	r, err := http.NewRequestWithContext(ctx, parts[0], c.URL+parts[1], strings.NewReader(parts[2]))
	if err != nil {
		return nil, Response{}, err
	}
	r.Header.Set("Authorization", "Bearer "+c.Token)
	for i := 0; i+1 < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	began := time.Now()
	response, err := c.HTTP.Do(r)
	if err != nil {
		return nil, Response{}, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return r, Response{response.StatusCode, response.Header, body, time.Since(began)}, err
}
