package objectstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// s3Location is a parsed s3:// URL.
type s3Location struct {
	bucket   string
	prefix   string   // empty, or ends with a slash
	endpoint *url.URL // nil for AWS
	region   string
	role     bool // use the credentials of the pod or the instance
}

const keyVariables = "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"

func parseS3(text string) (*s3Location, error) {
	if strings.Contains(text, "@") {
		return nil, errors.New("it must not contain credentials: set " + keyVariables)
	}
	u, err := url.Parse(text)
	if err != nil || u.Fragment != "" || strings.Contains(u.Host, ":") || s3utils.CheckValidBucketName(u.Host) != nil {
		return nil, errors.New("expected s3://BUCKET/PATH with a valid bucket name; a server's address goes in ?endpoint=https://HOST:PORT")
	}
	l := &s3Location{bucket: u.Host}
	if path := strings.Trim(u.Path, "/"); path != "" {
		if l.prefix = path + "/"; path == "." || !fs.ValidPath(path) {
			return nil, errors.New("its path has an extra slash, or a part that has only dots")
		}
	}
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return nil, errors.New("its query is malformed: write it like ?endpoint=https://HOST&region=REGION")
	}
	for name, values := range query {
		switch value := values[0]; {
		case len(values) > 1:
			err = fmt.Errorf("duplicate parameter %q", name)
		case name == "endpoint":
			l.endpoint, err = parseEndpoint(value)
		case name == "region":
			l.region = value
		case name == "credentials" && value == "role":
			l.role = true
		default:
			err = fmt.Errorf("invalid parameter %q: use endpoint=URL, region=REGION or credentials=role", name)
		}
		if err != nil {
			return nil, err
		}
	}
	return l, nil
}

func parseEndpoint(text string) (*url.URL, error) {
	if !strings.Contains(text, "://") {
		text = "https://" + text
	}
	u, err := url.Parse(strings.TrimSuffix(text, "/"))
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || u.Path != "" || u.RawQuery != "" || u.User != nil {
		return nil, errors.New("the endpoint must be https://HOST[:PORT] or http://HOST[:PORT]")
	}
	return u, nil
}

func (l *s3Location) open(getenv func(string) string) (b *bucket, err error) {
	// Without a region, the client asks the server for the bucket's.
	o := &minio.Options{Secure: true, MaxRetries: 5, Region: cmp.Or(l.region, getenv("AWS_REGION"), getenv("AWS_DEFAULT_REGION"))}
	host, endpoint := "s3.amazonaws.com", l.endpoint
	if text := cmp.Or(getenv("AWS_ENDPOINT_URL_S3"), getenv("AWS_ENDPOINT_URL")); endpoint == nil && text != "" {
		if endpoint, err = parseEndpoint(text); err != nil {
			return nil, fmt.Errorf("AWS_ENDPOINT_URL: %w", err)
		}
	}
	if endpoint != nil {
		host, o.Secure, o.BucketLookup = endpoint.Host, endpoint.Scheme == "https", minio.BucketLookupPath
		o.Region = cmp.Or(o.Region, s3utils.GetRegionFromURL(*endpoint), "us-east-1")
	}
	switch id, secret := getenv("AWS_ACCESS_KEY_ID"), getenv("AWS_SECRET_ACCESS_KEY"); {
	case l.role:
		o.Creds = credentials.New(&credentials.IAM{Client: &http.Client{Timeout: stallTimeout / 3}})
	case id == "" || secret == "":
		return nil, errors.New("no credentials for S3: set " + keyVariables + ", or add credentials=role to the URL to use the role of the pod or instance")
	default:
		o.Creds = credentials.NewStaticV4(id, secret, getenv("AWS_SESSION_TOKEN"))
	}
	c, err := minio.New(host, o)
	return &bucket{client: c, name: l.bucket, prefix: l.prefix}, err
}

// A bucket stores objects below a prefix.
type bucket struct {
	client       *minio.Client
	name, prefix string
}

// S3's limits on an upload in parts. One part is in memory at a time.
const (
	minPartBytes = 5 << 20
	maxParts     = 10_000
)

func (b *bucket) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	// Every server checks MD5 sums, but not all understand chunked signatures.
	o := minio.PutObjectOptions{SendContentMd5: true, DisableContentSha256: true, PartSize: uint64(max(minPartBytes, size/maxParts+1))}
	stored, err := b.client.PutObject(ctx, b.name, b.prefix+name, r, size, o)
	if err == nil && stored.ETag == "" { // a console's port answers every request with its page
		err = errors.New("it did not confirm the upload")
	}
	return b.explain(err)
}

func (b *bucket) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	r, _, _, err := minio.Core{Client: b.client}.GetObject(ctx, b.name, b.prefix+name, minio.GetObjectOptions{})
	return r, b.explain(err)
}

func (b *bucket) List(ctx context.Context, prefix string, visit func(string)) error {
	for o := range b.client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: b.prefix + prefix, Recursive: true}) {
		if o.Err != nil {
			return b.explain(o.Err)
		}
		visit(strings.TrimPrefix(o.Key, b.prefix))
	}
	return ctx.Err() // a canceled listing just ends
}

func (b *bucket) Delete(ctx context.Context, name string) error {
	return b.explain(b.client.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{}))
}

// explain adds the remedy to an error.
func (b *bucket) explain(err error) error {
	if err == nil {
		return nil
	}
	server := b.client.EndpointURL()
	refusal, ok := errors.AsType[minio.ErrorResponse](err)
	if !ok {
		if request, ok := errors.AsType[*url.Error](err); ok {
			err = request.Err
		}
		return fmt.Errorf("no valid response from %s: %v: check the endpoint and the network", server, err)
	}
	remedy := "check the server, and that the endpoint is its S3 API"
	switch code := refusal.Code; {
	case code == "NoSuchBucket":
		remedy = "create the bucket " + b.name + ", or correct the URL"
	case code == "NoSuchKey":
		remedy = "the object was deleted or pruned meanwhile"
	case code == "RequestTimeTooSkewed":
		remedy = "correct this machine's clock"
	case code == "AuthorizationHeaderMalformed", code == "InvalidRegion", refusal.StatusCode == http.StatusMovedPermanently:
		remedy = "add the bucket's region to the URL, as in ?region=eu-west-1"
	case code == "ExpiredToken", refusal.StatusCode == http.StatusForbidden, refusal.StatusCode == http.StatusUnauthorized:
		remedy = "check " + keyVariables + " or the role, and their permissions for the bucket " + b.name
	case refusal.StatusCode == http.StatusTooManyRequests, refusal.StatusCode == http.StatusServiceUnavailable:
		remedy = "it is overloaded or throttles requests, so try again later"
	}
	return fmt.Errorf("%s answered %d %.200q: %s", server, refusal.StatusCode, refusal.Error(), remedy)
}
