package objects

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"pstorage/internal/retry"
)

const (
	amazonEndpoint = "https://s3.amazonaws.com"
	defaultRegion  = "us-east-1"
	// maxPrefixLength keeps the longest key within S3's limit of 1,024 bytes.
	maxPrefixLength = 1024 - MaxKeyLength - len("/")

	// retryPeriod is how long a request is retried after it first failed.
	retryPeriod = time.Minute
	// firstRetryPeriod applies until a request has succeeded, so that a wrong endpoint is reported
	// promptly.
	firstRetryPeriod = 5 * time.Second
)

// bucket keeps objects below a prefix of an S3 bucket. It disables the client library's retries,
// which do not cover response bodies.
type bucket struct {
	location  Location
	name      string
	prefix    string // empty, or ends in a slash
	endpoint  *url.URL
	lookup    minio.BucketLookupType
	transport *transport

	client        atomic.Pointer[regionalClient]
	reached       atomic.Bool // a request has succeeded
	unconditional atomic.Bool // the server rejects If-None-Match
}

type regionalClient struct {
	minio.Core
	region string
}

func openS3(l Location) (*bucket, error) {
	b := &bucket{location: l}
	var err error
	if b.name, b.prefix, err = parseBucket(l); err != nil {
		return nil, err
	}
	if b.endpoint, err = parseEndpoint(cmp.Or(l.Endpoint, amazonEndpoint)); err != nil {
		return nil, err
	}
	if l.AccessKey == "" || l.SecretKey == "" {
		return nil, fmt.Errorf("cannot open %s: %w without an access key and a secret key. "+
			"Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY", l, ErrDenied)
	}
	if strings.ContainsFunc(l.AccessKey+l.SessionToken+l.Region, func(r rune) bool { return r < ' ' }) {
		return nil, fmt.Errorf("cannot open %s: the credentials or the region contain a control character", l)
	}
	if b.lookup, err = bucketLookup(l.Addressing, b.endpoint); err != nil {
		return nil, err
	}
	if b.transport, err = newTransport(l.CA); err != nil {
		return nil, err
	}
	// Without a region, the library would look it up, which needs another request and permission.
	if err := b.useRegion(cmp.Or(l.Region, s3utils.GetRegionFromURL(*b.endpoint), defaultRegion)); err != nil {
		return nil, err
	}
	return b, nil
}

func parseBucket(l Location) (name, prefix string, err error) {
	if l.String() != l.URL {
		return "", "", errors.New("the repository URL must not contain credentials. " +
			"Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY instead")
	}
	name, prefix, _ = strings.Cut(strings.TrimPrefix(l.URL, s3Scheme), "/")
	if strings.Contains(name, ":") || s3utils.CheckValidBucketName(name) != nil {
		return "", "", fmt.Errorf("%q is not a valid bucket name: specify s3://BUCKET/PREFIX, "+
			"and set the URL of the S3 server as the endpoint", name)
	}
	if prefix = strings.TrimRight(prefix, "/"); prefix == "" {
		return name, "", nil
	}
	if len(prefix) > maxPrefixLength {
		return "", "", fmt.Errorf("the prefix has %d bytes, and the limit is %d", len(prefix), maxPrefixLength)
	}
	for segment := range strings.SplitSeq(prefix, "/") {
		// Servers and proxies normalize such paths in different ways.
		if segment == "" || segment == "." || segment == ".." || printable(segment) != segment {
			return "", "", fmt.Errorf(`the prefix %q must not contain "//", ".", ".." or control characters`, prefix)
		}
	}
	return name, prefix + "/", nil
}

func parseEndpoint(text string) (*url.URL, error) {
	if !strings.Contains(text, "://") {
		text = "https://" + text
	}
	u, err := url.Parse(strings.TrimRight(text, "/"))
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" ||
		u.User != nil || u.Path != "" || u.RawQuery != "" || u.Fragment != "" {
		// The text is not quoted, because it may contain credentials.
		return nil, errors.New("the S3 endpoint must be https://HOST[:PORT] or http://HOST[:PORT], " +
			"without a path or credentials")
	}
	return u, nil
}

// bucketLookup converts an addressing style. By default, the library uses virtual hosts at Amazon,
// Google and Alibaba, unless a dot in the bucket's name would break TLS.
func bucketLookup(style string, endpoint *url.URL) (minio.BucketLookupType, error) {
	switch {
	case style == "" || style == "auto":
		return minio.BucketLookupAuto, nil
	case style == PathStyle:
		return minio.BucketLookupPath, nil
	case style != VirtualHostStyle:
		return 0, fmt.Errorf("invalid S3 addressing style %q: use auto, path or virtual", style)
	case net.ParseIP(endpoint.Hostname()) != nil: // an address has no subdomains
		return minio.BucketLookupPath, nil
	}
	return minio.BucketLookupDNS, nil
}

func (b *bucket) useRegion(region string) error {
	l := b.location
	core, err := minio.NewCore(b.endpoint.Host, &minio.Options{
		Creds:        credentials.NewStaticV4(l.AccessKey, l.SecretKey, l.SessionToken),
		Secure:       b.endpoint.Scheme == "https",
		Region:       region,
		Transport:    b.transport,
		MaxRetries:   1,
		BucketLookup: b.lookup,
	})
	if err != nil {
		return fmt.Errorf("cannot use the S3 endpoint %s: %w", b.endpoint, err)
	}
	b.client.Store(&regionalClient{*core, region})
	return nil
}

func (b *bucket) String() string { return strings.TrimSuffix(s3Scheme+b.name+"/"+b.prefix, "/") }

// An attempt sends a request once. If it fails after useful progress, and the next attempt will
// continue from there, it reports that.
type attempt func(minio.Core) (progressed bool, err error)

// request runs an operation on one object and describes its failure.
func (b *bucket) request(ctx context.Context, verb, key string, try attempt) error {
	if err := CheckKey(key); err != nil {
		return err
	}
	return failed(verb, b, key, b.retry(ctx, try))
}

// retry repeats try until it succeeds, fails permanently, or has failed for the retry period
// without progress.
func (b *bucket) retry(ctx context.Context, try attempt) error {
	delays := retry.NewBackoff(100*time.Millisecond, 10*time.Second)
	var failingSince time.Time
	for redirected := false; ctx.Err() == nil; {
		client := b.client.Load()
		progressed, err := try(client.Core)
		if err == nil {
			b.reached.Store(true)
			return nil
		}
		if ctx.Err() != nil {
			break
		}
		if region := otherRegion(err, client.region); region != "" && b.location.Region == "" && !redirected {
			if err := b.useRegion(region); err != nil {
				return err
			}
			redirected = true
			continue
		}
		if err = b.explain(err, client.region); !errors.Is(err, ErrUnavailable) {
			return err
		}
		if progressed || failingSince.IsZero() {
			failingSince = time.Now()
			delays.Reset()
		}
		period := firstRetryPeriod
		if b.reached.Load() {
			period = retryPeriod
		}
		left := period - time.Since(failingSince)
		if left <= 0 {
			return err
		}
		// Jitter keeps parallel uploads from returning to an overloaded server together.
		delay := delays.NextBackOff()
		retry.Sleep(ctx, min(delay/2+rand.N(delay/2), left))
	}
	return ctx.Err()
}
