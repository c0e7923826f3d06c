package objects

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/minio/minio-go/v7"
)

// maxDetail limits how many characters of a server's message are shown.
const maxDetail = 200

var (
	errUnordered  = errors.New("the server does not list keys in order. Use a bucket that supports sorted listings")
	errNotListing = errors.New("the response is not an S3 listing. Check the endpoint and any proxy")

	errForeignNotFound = errors.New("the response has status 404 but is not from an S3 server")
)

// A diagnosis is the meaning of some S3 error codes, and the next step.
type diagnosis struct {
	kind   error
	advice string
	codes  []string
}

var (
	unavailable = diagnosis{ErrUnavailable, "Check the endpoint, the network and the S3 server", []string{
		// These are temporary although their status is below 500.
		"RequestTimeout", "IncompleteBody", "BadDigest", "OperationAborted", "ConditionalRequestConflict",
	}}
	denied = diagnosis{ErrDenied, "Check the credentials and the bucket policy", nil}
	locked = diagnosis{ErrDenied, "Object lock protects the object until its retention period ends",
		[]string{"ObjectLocked"}}
	full = diagnosis{ErrFull, "Free some space, raise the quota or prune the repository", []string{
		"QuotaExceeded", "InsufficientCapacity", "XMinioStorageFull", "XMinioAdminBucketQuotaExceeded",
	}}

	diagnoses = []diagnosis{
		unavailable, locked, full,
		{ErrNoBucket, "Check the bucket name and the endpoint, or create the bucket", []string{"NoSuchBucket"}},
		{ErrDenied, "Check the access key and the endpoint", []string{"InvalidAccessKeyId"}},
		{ErrDenied, "Check the secret key", []string{"SignatureDoesNotMatch"}},
		{ErrDenied, "The credentials have expired or are no longer valid. Renew them", []string{
			"ExpiredToken", "TokenRefreshRequired", "InvalidToken", "InvalidTokenId",
		}},
		{ErrDenied, "The clocks of this host and the server differ. Synchronize them",
			[]string{"RequestTimeTooSkewed"}},
		{ErrDenied, "The object is archived. Restore it to a storage class that can be read directly",
			[]string{"InvalidObjectState"}},
	}

	lockMessage = regexp.MustCompile(`(?i)object ?lock|\bWORM\b`)
	regionName  = regexp.MustCompile(`^[A-Za-z0-9_-]{1,64}$`)
)

// responseOf returns the server's error response, or the zero value if there was none.
func responseOf(err error) minio.ErrorResponse {
	response, _ := errors.AsType[minio.ErrorResponse](err)
	return response
}

// diagnose returns the meaning of a response. Its kind is nil if the meaning is unknown.
func diagnose(r minio.ErrorResponse) diagnosis {
	for _, d := range diagnoses {
		if slices.Contains(d.codes, r.Code) {
			return d
		}
	}
	switch status := r.StatusCode; {
	case status == http.StatusInsufficientStorage:
		return full
	case status == 0, status == http.StatusRequestTimeout, status == http.StatusTooManyRequests,
		status >= 500 && status != http.StatusNotImplemented:
		return unavailable
	case lockMessage.MatchString(r.Message):
		return locked
	case status == http.StatusUnauthorized, status == http.StatusForbidden:
		return denied
	}
	return diagnosis{advice: "Check that the endpoint is an S3 server"}
}

func isTemporary(err error) bool { return diagnose(responseOf(err)).kind == ErrUnavailable }

// rejectsCondition reports whether a server refused an upload because of If-None-Match.
func rejectsCondition(err error) bool {
	r := responseOf(err)
	return r.StatusCode == http.StatusNotImplemented || r.Code == minio.NotImplemented ||
		r.StatusCode == http.StatusBadRequest && strings.Contains(strings.ToLower(r.Message), "if-none-match")
}

// otherRegion returns the bucket's region if a request failed because it was signed for another.
func otherRegion(err error, used string) string {
	r := responseOf(err)
	redirected := r.StatusCode/100 == 3 || r.StatusCode == http.StatusBadRequest
	if redirected && r.Region != used && regionName.MatchString(r.Region) {
		return r.Region
	}
	return ""
}

// explain maps the error of an attempt to the errors of this package. The result never wraps the
// original, which could expose a server's unfiltered text.
func (b *bucket) explain(err error, region string) error {
	for _, own := range []error{errUnordered, errNotListing} {
		if errors.Is(err, own) {
			return own
		}
	}
	if errors.Is(err, ErrSize) || errors.Is(err, ErrExists) {
		return err
	}
	if other := otherRegion(err, region); other != "" {
		return fmt.Errorf("the bucket is in region %s, not %s. Correct the region or the endpoint", other, region)
	}
	if urlErr, found := errors.AsType[*url.Error](err); found {
		err = urlErr.Err
	}
	if certErr, found := errors.AsType[*tls.CertificateVerificationError](err); found {
		return fmt.Errorf("the certificate of %s is not trusted (%s). Check the endpoint's host name, or "+
			"provide the CA certificate with AWS_CA_BUNDLE", b.endpoint.Host, b.sanitize(certErr.Err.Error()))
	}
	if errors.Is(err, http.ErrSchemeMismatch) {
		return fmt.Errorf("%s does not use TLS. Check the port, or use an http:// endpoint", b.endpoint.Host)
	}
	r := responseOf(err)
	if r.Code == minio.NoSuchKey || r.Code == minio.NoSuchVersion {
		return ErrNotFound
	}
	detail := fmt.Sprintf("%s: %s", b.endpoint.Host, b.sanitize(err.Error()))
	if r.StatusCode != 0 {
		code := b.sanitize(cmp.Or(r.Code, http.StatusText(r.StatusCode)))
		detail = fmt.Sprintf("%s returned %s: %s", b.endpoint.Host, code, b.sanitize(r.Message))
	}
	d := diagnose(r)
	if d.kind == nil {
		return fmt.Errorf("%s. %s", detail, d.advice)
	}
	return fmt.Errorf("%w (%s). %s", d.kind, detail, d.advice)
}

// sanitize makes a server's text safe to show. Servers quote requests, credentials included.
func (b *bucket) sanitize(text string) string {
	for _, secret := range []string{b.location.SessionToken, b.location.SecretKey, b.location.AccessKey} {
		if secret != "" {
			text = strings.NewReplacer(secret, "[redacted]", url.QueryEscape(secret), "[redacted]").Replace(text)
		}
	}
	if strings.HasPrefix(strings.TrimSpace(text), "<") {
		// The library truncates such a page, which can split a secret so that it is not found.
		return "a web page"
	}
	return strings.TrimRight(fmt.Sprintf("%.*s", maxDetail, printable(text)), ". ")
}

// printable replaces control characters and invalid UTF-8.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, text)
}
