package cloudstore

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"gocloud.dev/blob"
	_ "gocloud.dev/blob/s3blob" // s3://

	"github.com/tidemark-io/tidemark/internal/base/secrets"
)

// Limits and default of [Options.PartBytes].
const (
	MinPartBytes     = 5 << 20
	DefaultPartBytes = 16 << 20
)

// Options adjust a store. The zero value is usable.
type Options struct {
	// PartBytes is how many bytes of an [objstore.Upload] are sent in one request; an upload holds up to six parts in memory.
	// At least [MinPartBytes]; the default value is [DefaultPartBytes].
	PartBytes int
	// Replaces is called, once, if a multipart upload to the store may replace an object that appears while it is sent,
	// as described in package objstore/cloud. It is called by the first call of [Store.Create], and must not block.
	// May be nil.
	Replaces func()
	// Timeout is how long the store may take to answer a request that was sent. A call may take twice as long in all, and a second
	// more for every 64 KiB; then it fails with [objstore.ErrTransient]. The default is [DefaultTimeout]. A page of a listing gets
	// twice the time after each such failure, up to 16 times.
	Timeout time.Duration
}

func (o Options) withDefaults() (Options, error) {
	if o.Timeout <= 0 {
		o.Timeout = DefaultTimeout
	}
	if o.PartBytes == 0 {
		o.PartBytes = DefaultPartBytes
	}
	if o.PartBytes < MinPartBytes {
		return o, fmt.Errorf("parts of %d bytes, want at least %d", o.PartBytes, MinPartBytes)
	}
	return o, nil
}

// schemes are the providers that Open knows.
var schemes = []string{"s3", "gs", "azblob"}

// Open opens the store that a URL names, as described in package objstore/cloud. It does not access the
// bucket: ask [objstore.Probe] whether it is there and does what is needed.
func Open(ctx context.Context, rawURL string, o Options) (*Store, error) {
	if err := secrets.CheckStoreURL(rawURL); err != nil {
		return nil, err
	}
	u, err := url.Parse(rawURL)
	if err != nil {
		return nil, fmt.Errorf("open object store: malformed URL: %w", secrets.Remove(withoutURL(err)))
	}
	name := displayName(u)
	if !knownScheme(u.Scheme) {
		return nil, fmt.Errorf("open object store %s: scheme %q, want one of %s", name, u.Scheme, strings.Join(schemes, ", "))
	}
	if u.Scheme != "s3" && others == (onlyS3{}) {
		return nil, fmt.Errorf(`open object store %s: only S3's client is linked; import _ "github.com/tidemark-io/tidemark/tablet/cloud"`, name)
	}
	if u.Host == "" {
		return nil, fmt.Errorf("open object store %s: the URL names no bucket", name)
	}
	if u.User != nil {
		return nil, fmt.Errorf("open object store %s: credentials do not belong into the URL", name)
	}
	prefix, err := pathPrefix(u)
	if err != nil {
		return nil, fmt.Errorf("open object store %s: %w", name, err)
	}
	provider := providerURL(u)
	sockets := &connections{}
	bucket, folders, err := openBucket(context.WithoutCancel(ctx), provider, sockets)
	if err != nil { // it repeats the URL
		return nil, secrets.Remove(fmt.Errorf("open object store %s: %s", name, strings.ReplaceAll(err.Error(), provider.String(), name)))
	}
	var client *s3.Client
	isS3 := bucket.As(&client)
	if prefix != "" {
		bucket = blob.PrefixedBucket(bucket, prefix)
	}
	s, err := FromBucket(bucket, name, o)
	if err != nil {
		bucket.Close()
		return nil, fmt.Errorf("open object store %s: %w", name, err)
	}
	s.prefix, s.sockets, s.folders = prefix, sockets, folders
	query := provider.Query()
	if isS3 && client.Options().Region == "" && query.Get("endpoint") == "" {
		_ = s.Close() // it has made no request
		return nil, fmt.Errorf("open object store %s: its region is missing: add ?region=REGION to the URL, or set AWS_REGION", name)
	}
	s.checksums = u.Scheme == "s3" && query.Get("request_checksum_calculation") != "when_required"
	s.isDirectoryBucket = u.Scheme == "s3" && strings.HasSuffix(u.Host, "--x-s3")
	if isS3 {
		configure(client, sockets, s.timeout)
		s.s3 = newS3Bucket(client, u.Host, prefix, query, s.part, s.checksums)
		s.s3.timeout = s.timeout
		s.batch = &batchDeleter{s3Bucket: s.s3}
		if !s.checksums {
			s.batch.options = append(s.batch.options, withContentMD5)
		}
	}
	return s, nil
}

// openBucket takes a context that outlasts the call, since Google's library keeps it to fetch tokens.
func openBucket(ctx context.Context, u *url.URL, sockets *connections) (*blob.Bucket, Folders, error) {
	if u.Scheme != "s3" {
		return others.Open(ctx, u, sockets.transport())
	}
	bucket, err := blob.OpenBucket(ctx, u.String())
	return bucket, nil, err
}

func knownScheme(scheme string) bool {
	for _, s := range schemes {
		if s == scheme {
			return true
		}
	}
	return false
}

// withoutURL takes the URL, which may hold secrets, out of an error of url.Parse.
func withoutURL(err error) error {
	if e, ok := err.(*url.Error); ok {
		return e.Err
	}
	return err
}

// displayName is the URL without what may be secret.
func displayName(u *url.URL) string {
	return (&url.URL{Scheme: u.Scheme, Host: u.Host, Path: u.Path}).String()
}

// pathPrefix is the prefix of every key, from the URL's path.
func pathPrefix(u *url.URL) (string, error) {
	path := strings.Trim(u.Path, "/")
	if path == "" {
		return "", nil
	}
	return path + "/", checkPath(path)
}

// providerURL is the URL as gocloud.dev wants it: without the path, and with the defaults of stores that are not AWS.
func providerURL(u *url.URL) *url.URL {
	query := u.Query()
	if u.Scheme == "s3" && query.Get("endpoint") != "" {
		setDefault(query, "use_path_style", "true")
		setDefault(query, "request_checksum_calculation", "when_required")
		setDefault(query, "response_checksum_validation", "when_required")
		if os.Getenv("AWS_REGION") == "" && os.Getenv("AWS_DEFAULT_REGION") == "" && query.Get("profile") == "" {
			setDefault(query, "region", "us-east-1")
		}
	}
	return &url.URL{Scheme: u.Scheme, Host: u.Host, RawQuery: query.Encode()}
}

func setDefault(query url.Values, key, value string) {
	if !query.Has(key) && !(key == "use_path_style" && query.Has("s3ForcePathStyle")) {
		query.Set(key, value)
	}
}
