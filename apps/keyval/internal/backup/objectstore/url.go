package objectstore

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/encrypt"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// s3Location is a parsed s3:// URL.
type s3Location struct {
	bucket   string
	prefix   string   // empty, or ends with a slash
	endpoint *url.URL // nil for AWS
	region   string
	role     bool // use the credentials of the pod or the instance

	addressing minio.BucketLookupType
	sse        encrypt.ServerSide // nil for the bucket's default
	sseText    string             // as in the URL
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
		case name == "addressing" && value == "host":
			l.addressing = minio.BucketLookupDNS
		case name == "addressing" && value == "path":
			l.addressing = minio.BucketLookupPath
		case name == "sse":
			l.sseText = value
			l.sse, err = parseSSE(value)
		default:
			err = fmt.Errorf("invalid parameter %q: use endpoint=URL, region=REGION, credentials=role, addressing=host|path or sse=METHOD", name)
		}
		if err != nil {
			return nil, err
		}
	}
	return l, nil
}

func parseSSE(text string) (encrypt.ServerSide, error) {
	switch key, hasKey := strings.CutPrefix(text, "aws:kms:"); {
	case text == "none":
		return nil, nil
	case text == "AES256":
		return encrypt.NewSSE(), nil
	case text == "aws:kms":
		return encrypt.NewSSEKMS("", nil)
	case hasKey && key != "":
		return encrypt.NewSSEKMS(key, nil)
	}
	return nil, errors.New("sse must be AES256, aws:kms, aws:kms:KEY or none")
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

func (l *s3Location) open(getenv func(string) string, network http.RoundTripper) (b *bucket, err error) {
	// Without a region, the client asks the server for the bucket's.
	o := &minio.Options{
		Secure: true, MaxRetries: 5, Transport: transport{network}, BucketLookup: l.addressing,
		Region: cmp.Or(l.region, getenv("AWS_REGION"), getenv("AWS_DEFAULT_REGION")),
	}
	host, endpoint := "s3.amazonaws.com", l.endpoint
	if text := cmp.Or(getenv("AWS_ENDPOINT_URL_S3"), getenv("AWS_ENDPOINT_URL")); endpoint == nil && text != "" {
		if endpoint, err = parseEndpoint(text); err != nil {
			return nil, fmt.Errorf("AWS_ENDPOINT_URL: %w", err)
		}
	}
	if endpoint != nil {
		if l.addressing == minio.BucketLookupDNS && s3utils.IsValidIP(endpoint.Hostname()) {
			return nil, errors.New("addressing=host needs an endpoint with a host name, not an IP address")
		}
		host, o.Secure, o.BucketLookup = endpoint.Host, endpoint.Scheme == "https", cmp.Or(l.addressing, minio.BucketLookupPath)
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
	c, err := minio.NewCore(host, o)
	if err != nil {
		return nil, err
	}
	// The client would replace any name of AWS by its dual-stack name, which bypasses a private endpoint.
	c.SetS3EnableDualstack(endpoint == nil || strings.Contains(host, "dualstack."))
	return &bucket{s3Location: l, client: c, uploads: map[string]*upload{}}, nil
}
