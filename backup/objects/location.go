package objects

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"regexp"
	"strings"
)

const s3Scheme = "s3://"

// Location identifies a store and holds its credentials. Packages fmt and log/slog print only the
// URL, unless the Location is an unexported field. Its JSON encoding includes the credentials.
type Location struct {
	URL string // s3://bucket/prefix, or a directory

	Endpoint     string // URL of the S3 server; empty for Amazon S3
	Region       string // empty to use the region that the server reports
	AccessKey    string
	SecretKey    string
	SessionToken string
	CA           []byte // PEM certificates to trust in addition to the system's

	Create bool // create the directory if it does not exist; buckets are never created
}

// Open returns the store at a location. It sends no request, so a missing bucket or directory and
// wrong credentials are reported by the store's methods.
func Open(l Location) (Store, error) {
	switch {
	case l.URL == "":
		return nil, errors.New("the repository location is empty: specify s3://BUCKET/PREFIX or a directory")
	case l.IsS3():
		return openS3(l)
	case scheme.MatchString(l.URL):
		return nil, fmt.Errorf("%q is not a supported repository location: specify s3://BUCKET/PREFIX or a "+
			"directory, and set the URL of an S3 server as the endpoint", l)
	}
	return openDirectory(l.URL, l.Create)
}

var (
	// scheme also matches other tools' forms, such as "s3:host/bucket", which are not meant as
	// relative directories.
	scheme   = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9+]*:`)
	userInfo = regexp.MustCompile(`^([^/]*://)[^/]*:.*@|^([^/]*://)[^/]*@`)
)

// IsS3 reports whether the location is a bucket.
func (l Location) IsS3() bool { return strings.HasPrefix(l.URL, s3Scheme) }

// String returns the URL, without any credentials that were written into it by mistake.
func (l Location) String() string { return userInfo.ReplaceAllString(l.URL, "$1$2") }

// Format implements fmt.Formatter, so that no verb prints the credentials.
func (l Location) Format(f fmt.State, verb rune) {
	if verb == 'q' {
		fmt.Fprintf(f, "%q", l.String())
		return
	}
	io.WriteString(f, l.String())
}

// LogValue implements slog.LogValuer.
func (l Location) LogValue() slog.Value { return slog.StringValue(l.String()) }
