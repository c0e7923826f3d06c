package api

import (
	"context"
	"net/http"
	"net/url"
	"reflect"
	"strings"
	"sync"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"

	"pstorage/admin"
)

const (
	documentPath = "/openapi.json"
	jsonType     = "application/json"
	description  = "Manages volumes and snapshots. Sizes are in bytes. Names are paths from the root of the cluster. " +
		"Later versions add routes, fields and values, but do not change or remove any. Clients must ignore fields that they do not know."
)

func init() {
	huma.NewError = requestProblem
	huma.DefaultArrayNullable = false
	huma.ValidateStrictCasing = true
}

// These are the common inputs and outputs of handlers, in the form that huma requires.
type (
	body[T any]  struct{ Body T }
	reply[T any] struct{ Body T }

	tagged[T any] struct {
		ETag string `header:"ETag" doc:"Changes with the settings of the object, but not with its data or health."`
		Body T
	}
	located[T any] struct {
		Location string `header:"Location"`
		Body     T
	}
	created[T any] struct {
		Location string `header:"Location"`
		ETag     string `header:"ETag"`
		Body     T
	}
)

func location(collection, name string) string {
	return Prefix + "/" + collection + "/" + url.PathEscape(name)
}

// at adds the URL of a new object.
func (t *tagged[T]) at(collection, name string) *created[T] {
	return &created[T]{location(collection, name), t.ETag, t.Body}
}

// route is an operation of the API.
type route struct {
	pattern string // METHOD PATH
	id      string // names the operation in generated clients, and so never changes
	needs   right
	status  int // of a success
	summary string
	handler handler
}

// handler registers a typed function with huma.
type handler func(*API, huma.API, huma.Operation)

func by[In, Out any](serve func(*caller, context.Context, *In) (*Out, error)) handler {
	return func(a *API, h huma.API, op huma.Operation) {
		huma.Register(h, op, func(ctx context.Context, in *In) (*Out, error) {
			c := ctx.Value(callerKey{}).(*caller)
			out, err := serve(c, ctx, in)
			if err == nil {
				return out, nil
			}
			p := problemOf(err, c.scope)
			if p.Detail != err.Error() || p.Code == string(admin.Failed) {
				a.log.Info("API request failed", "operation", op.OperationID, "token", c.token.Name, "error", err)
			}
			return nil, p
		})
	}
}

func (r route) operation() huma.Operation {
	method, path, _ := strings.Cut(r.pattern, " ")
	collection, _, _ := strings.Cut(path[1:], "/")
	op := huma.Operation{OperationID: r.id, Method: method, Path: path, DefaultStatus: r.status, Tags: []string{collection},
		Summary: r.summary, Description: "Requires " + r.needs.String() + ".", Metadata: map[string]any{"right": r.needs},
		MaxBodyBytes: -1, BodyReadTimeout: -1} // guard has read the body
	if method == http.MethodPost {
		op.Parameters = []*huma.Param{{Name: keyHeader, In: "header", Schema: &huma.Schema{Type: huma.TypeString, MinLength: new(1), MaxLength: new(255)},
			Description: "A unique value, such as a UUID. A repeat of the request with the same key and token takes effect only once."}}
	}
	return op
}

// adapter connects huma to the API's mux, with guard in front of every operation.
type adapter struct{ *API }

func (a adapter) Handle(op *huma.Operation, handle func(huma.Context)) {
	needs := op.Metadata["right"].(right)
	serve := func(w http.ResponseWriter, r *http.Request) { handle(humago.NewContext(op, r, w)) }
	a.mux.HandleFunc(op.Method+" "+Prefix+op.Path, func(w http.ResponseWriter, r *http.Request) {
		if err := a.guard(needs, w, r, serve); err != nil {
			problemOf(err, noScope).write(w)
		}
	})
}

// register adds the routes and the document that describes them.
func (a *API) register() {
	document := &huma.OpenAPI{
		Info:     &huma.Info{Title: "pstorage", Version: "1", Description: description},
		Servers:  []*huma.Server{{URL: Prefix}},
		Security: []map[string][]string{{"token": {}}},
		Components: &huma.Components{Schemas: huma.NewMapRegistry("#/components/schemas/", schemaName),
			SecuritySchemes: map[string]*huma.SecurityScheme{"token": {Type: "http", Scheme: "bearer", Description: "Created by pstorage api-token create."}}},
	}
	h := huma.NewAPI(huma.Config{OpenAPI: document, Formats: huma.DefaultFormats, DefaultFormat: jsonType, RejectUnknownQueryParameters: true}, adapter{a})
	for _, r := range routes() {
		r.handler(a, h, r.operation())
	}
	for name, schema := range document.Components.Schemas.Map() {
		if !strings.HasSuffix(name, "Request") {
			adjustResponse(schema)
		}
	}
	encode := sync.OnceValues(document.Downgrade) // more generators read OpenAPI 3.0 than 3.1
	a.mux.HandleFunc("GET "+Prefix+documentPath, func(w http.ResponseWriter, _ *http.Request) {
		content, err := encode()
		if err != nil {
			problemOf(err, noScope).write(w)
			return
		}
		w.Header().Set("Content-Type", jsonType)
		_, _ = w.Write(content) // fails only if the client has disconnected
	})
}

// adjustResponse lets later versions add fields to a response. It also wraps the references that
// have a description, which OpenAPI 3.0 does not allow next to them.
func adjustResponse(schema *huma.Schema) {
	schema.AdditionalProperties = nil
	for name, p := range schema.Properties {
		if p.Ref != "" && p.Description != "" {
			schema.Properties[name] = &huma.Schema{Description: p.Description, AllOf: []*huma.Schema{{Ref: p.Ref}}}
		}
	}
}

// schemaName calls the schema of Page[Volume] VolumePage.
func schemaName(t reflect.Type, hint string) string {
	name := huma.DefaultSchemaNamer(t, hint)
	if item, isPage := strings.CutPrefix(name, "Page"); isPage {
		return item + "Page"
	}
	return name
}
