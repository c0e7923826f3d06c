package api

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"pstorage/admin"
	"pstorage/admin/size"
	"pstorage/meta/fsm"
)

const problemType = "application/problem+json"

// Problem is the body of every error response, as RFC 9457 defines it.
type Problem struct {
	Type      string `json:"type" doc:"Always about:blank. The code identifies the error."`
	Title     string `json:"title" doc:"The text of the HTTP status."`
	Status    int    `json:"status"`
	Code      string `json:"code"`
	Detail    string `json:"detail" doc:"An explanation for people. Its wording can change."`
	Retryable bool   `json:"retryable" doc:"The same request can succeed later. Retry-After says when to send it."`
}

// The codes that the API adds to those of package admin. The values never change.
const (
	forbidden        admin.Code = "forbidden"
	tlsRequired      admin.Code = "tls_required"
	unknownRoute     admin.Code = "unknown_route"
	methodNotAllowed admin.Code = "method_not_allowed"
	inUse            admin.Code = "in_use"
	quotaExceeded    admin.Code = "quota_exceeded"
	tooLarge         admin.Code = "too_large"
	rateLimited      admin.Code = "rate_limited"
)

// statuses has the HTTP status of every code.
var statuses = map[admin.Code]int{
	admin.Invalid:         http.StatusBadRequest,
	admin.Unauthenticated: http.StatusUnauthorized,
	forbidden:             http.StatusForbidden,
	tlsRequired:           http.StatusForbidden,
	admin.NotFound:        http.StatusNotFound,
	unknownRoute:          http.StatusNotFound,
	methodNotAllowed:      http.StatusMethodNotAllowed,
	admin.Exists:          http.StatusConflict,
	inUse:                 http.StatusConflict,
	quotaExceeded:         http.StatusConflict,
	admin.Refused:         http.StatusConflict,
	admin.Changed:         http.StatusPreconditionFailed,
	tooLarge:              http.StatusRequestEntityTooLarge,
	admin.KeyReused:       http.StatusUnprocessableEntity,
	rateLimited:           http.StatusTooManyRequests,
	admin.Failed:          http.StatusInternalServerError,
	admin.Unavailable:     http.StatusServiceUnavailable,
}

func problem(code admin.Code, format string, args ...any) *Problem {
	status := statuses[code]
	return &Problem{Type: "about:blank", Title: http.StatusText(status), Status: status, Code: string(code),
		Detail: fmt.Sprintf(format, args...), Retryable: code == rateLimited || code == admin.Unavailable}
}

// notFound is the error both for an object that does not exist and for one that the caller may not
// see.
func notFound(kind, name string) *Problem {
	return problem(admin.NotFound, "%s %q does not exist", kind, name)
}

// isNotFound accepts both problems and the errors of package admin.
func isNotFound(err error) bool {
	return err != nil && problemOf(err, "").Code == string(admin.NotFound)
}

func (p *Problem) Error() string { return p.Detail }

// GetStatus implements huma.StatusError.
func (p *Problem) GetStatus() int { return p.Status }

// ContentType implements huma.ContentTypeFilter.
func (*Problem) ContentType(string) string { return problemType }

// GetHeaders implements huma.HeadersError.
func (p *Problem) GetHeaders() http.Header {
	header := http.Header{}
	if p.Retryable {
		header.Set("Retry-After", "1")
	}
	if p.Status == http.StatusUnauthorized {
		header.Set("WWW-Authenticate", `Bearer realm="pstorage"`)
	}
	return header
}

// TransformSchema implements huma.SchemaTransformer. The codes are no enumeration, because
// generated clients would then reject the codes of later versions.
func (*Problem) TransformSchema(_ huma.Registry, s *huma.Schema) *huma.Schema {
	var codes []string
	for _, code := range slices.Sorted(maps.Keys(statuses)) {
		codes = append(codes, fmt.Sprintf("%s (%d)", code, statuses[code]))
	}
	s.Properties["code"].Description = "A name for the error that never changes: " + strings.Join(codes, ", ") + "."
	return s
}

func (p *Problem) write(w http.ResponseWriter) {
	maps.Copy(w.Header(), p.GetHeaders())
	w.Header().Set("Content-Type", problemType)
	w.WriteHeader(p.Status)
	_ = json.NewEncoder(w).Encode(p) // fails only if the client has disconnected
}

// outOfRange matches the message of encoding/json for a number that does not fit its field.
var outOfRange = regexp.MustCompile(`^json: cannot unmarshal number (\S+) into Go struct field \S*\.(\w+) of type .*`)

// requestProblem replaces huma.NewError, which reports requests that do not match the document.
func requestProblem(status int, message string, causes ...error) huma.StatusError {
	const maxCauses = 10
	var texts []string
	for _, cause := range causes[:min(len(causes), maxCauses)] {
		if detail, ok := errors.AsType[*huma.ErrorDetail](cause); ok {
			texts = append(texts, detail.Location+": "+outOfRange.ReplaceAllString(detail.Message, "the value $1 of $2 is out of range"))
		} else if cause != nil {
			texts = append(texts, cause.Error())
		}
	}
	if len(texts) > 0 {
		message = strings.Join(texts, "; ")
	}
	if status >= http.StatusInternalServerError {
		return problem(admin.Failed, "%s", message)
	}
	return problem(admin.Invalid, "%s", message)
}

// refusals are the reasons for which the cluster refuses a change. Their own texts name no object.
var refusals = []struct {
	reason error
	code   admin.Code
}{
	{fsm.ErrQuota, quotaExceeded}, {fsm.ErrTooManyTasks, rateLimited},
	{fsm.ErrCloned, inUse}, {fsm.ErrNotEmpty, inUse}, {fsm.ErrInUse, inUse},
	{fsm.ErrProtected, admin.Refused}, {fsm.ErrTooMany, admin.Refused}, {fsm.ErrTooDeep, admin.Refused},
	{fsm.ErrHasSnapshots, admin.Refused}, {fsm.ErrMerging, admin.Refused},
	{fsm.ErrFlattening, admin.Refused}, {fsm.ErrNotFlattening, admin.Refused},
	{fsm.ErrImporting, admin.Refused}, {fsm.ErrPending, admin.Refused}, {fsm.ErrLevel, admin.Refused},
}

// summaries replace messages that can name objects outside the directory of a confined token.
var summaries = map[admin.Code]string{
	admin.Exists:      "the name is already taken",
	admin.Refused:     "the cluster refused the operation; ask the administrator for the reason",
	admin.Unavailable: "the cluster is temporarily unavailable",
	admin.Failed:      "the operation failed; ask the administrator for the reason",
}

// noScope contains no name. It stands for a caller whose token is not known.
const noScope scope = "/"

// quotaDetail returns the figures of an exceeded quota, unless its directory is outside the scope.
func (s scope) quotaDetail(err error) string {
	q, known := errors.AsType[*admin.QuotaError](err) // an older leader does not send the figures
	switch {
	case known && s.contains(q.Directory):
		figures := &fsm.QuotaError{Path: cmp.Or(q.Directory, "/"), Limit: q.Limit, Used: q.Used, More: q.More}
		return size.InText(figures.Error())
	case !s.confined():
		return err.Error()
	case known:
		return "quota exceeded in a directory above that of the token; ask the administrator to raise it"
	}
	return "quota exceeded; ask the administrator to raise it"
}

// problemOf converts the error of an operation. For a confined token, the result repeats only those
// messages of the cluster that are about the request's own arguments.
func problemOf(err error, s scope) *Problem {
	if p, ok := errors.AsType[*Problem](err); ok {
		return p
	}
	if t, ok := errors.AsType[*admin.TenantError](err); ok {
		return tenantProblem(t)
	}
	code, detail := admin.CodeOf(err), err.Error()
	switch {
	case code == admin.Changed:
		return errChanged
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		code = admin.Unavailable
	case statuses[code] == 0:
		code = admin.Failed
	}
	summary := summaries[code]
	for _, r := range refusals {
		if code == admin.Refused && errors.Is(err, r.reason) {
			code, summary = r.code, "the operation was refused: "+r.reason.Error()
			break
		}
	}
	if code == quotaExceeded {
		detail = s.quotaDetail(err)
	} else if s.confined() && summary != "" {
		detail = summary
	}
	return problem(code, "%s", detail)
}
