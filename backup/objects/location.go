package objects

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"regexp"
	"strings"
	"time"
)

const s3Scheme = "s3://"

// Addressing styles of a bucket.
const (
	PathStyle        = "path"    // https://HOST/BUCKET
	VirtualHostStyle = "virtual" // https://BUCKET.HOST
)

// Location identifies a store and holds its credentials. Packages fmt and log/slog print only the
// URL, unless the Location is an unexported field. Its JSON encoding includes the credentials.
type Location struct {
	URL string // s3://bucket/prefix, or a directory

	Endpoint     string // URL of the S3 server; empty for Amazon S3
	Region       string // empty to use the region that the server reports
	AccessKey    string
	SecretKey    string
	SessionToken string
	CA           []byte    // PEM certificates to trust in addition to the system's
	Addressing   string    // PathStyle or VirtualHostStyle; empty for the latter only where it is known to work
	AsOf         time.Time // if not zero, the store is a read-only view of a versioned bucket at that time

	Create bool // create the directory if it does not exist; buckets are never created
}

// Open returns the store at a location. It sends no request, so a missing bucket or directory and
// wrong credentials are reported by the store's methods. A store that is an io.Closer keeps its
// file system busy until it is closed.
func Open(l Location) (Store, error) {
	switch {
	case l.URL == "":
		return nil, errors.New("the repository location is empty: specify s3://BUCKET/PREFIX or a directory")
	case l.IsS3() && !l.AsOf.IsZero():
		return openHistory(l)
	case l.IsS3():
		return openS3(l)
	case l.looksRemote():
		return nil, fmt.Errorf("%q is not a supported repository location. For S3, specify s3://BUCKET/PREFIX and set the "+
			"server's URL as the endpoint. For a file server, mount it and specify the mount point. "+
			"For a local directory of this name, begin with ./", l)
	case !l.AsOf.IsZero():
		return nil, fmt.Errorf("%s is a directory, and only a bucket with versioning keeps earlier states", l)
	}
	return openDirectory(l.URL, l.Create)
}

var (
	// remote matches URLs and other tools' forms, such as s3:host/bucket, user@host:/export and
	// \\server\share, which are not meant as relative directories.
	remote   = regexp.MustCompile(`^(?:[^/]*:|\\|(?i:s3)//)`)
	userInfo = regexp.MustCompile(`^([^/]*://)[^/]*:.*@|^([^/]*://)[^/]*@`)
)

// looksRemote reports whether a location that is not a bucket was meant to be on another host.
func (l Location) looksRemote() bool {
	if share, found := strings.CutPrefix(l.URL, "//"); found { // a script can also produce //mnt/backups
		server, _, _ := strings.Cut(share, "/")
		_, err := os.Stat("/" + server)
		return err != nil
	}
	return remote.MatchString(l.URL)
}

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
