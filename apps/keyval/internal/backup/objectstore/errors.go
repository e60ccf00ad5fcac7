package objectstore

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/forkbikash/keyval/apps/keyval/internal/backup/archive"
)

var errFull = fmt.Errorf("%w: add space or raise its quota, or run keyval archive prune and lower -keep", archive.ErrFull)

// A refusal is an error response from the server.
type refusal struct {
	minio.ErrorResponse
	server, remedy string
}

func (r *refusal) Error() string {
	return fmt.Sprintf("%s answered %d %.200q: %s", r.server, r.StatusCode, strings.Trim(r.Code+": "+r.Message, ": "), r.remedy)
}

func (r *refusal) Is(target error) bool {
	return target == archive.ErrFull && r.full() || target == fs.ErrNotExist && r.is(minio.NoSuchKey)
}

func (r *refusal) is(codes ...string) bool { return slices.Contains(codes, r.Code) }

// says searches the message, because many servers use AccessDenied for every cause. A phrase needs a
// space or a colon, or it could match the name of a bucket.
func (r *refusal) says(phrases ...string) bool {
	return slices.ContainsFunc(phrases, func(p string) bool { return strings.Contains(strings.ToLower(r.Message), p) })
}

func (r *refusal) full() bool {
	if r.StatusCode == http.StatusTooManyRequests { // a quota of requests
		return false
	}
	return r.StatusCode == http.StatusInsufficientStorage || strings.HasSuffix(r.Code, "QuotaExceeded") ||
		r.says("storage cap exceeded", "storage quota", "no space left")
}

func hasCode(err error, codes ...string) bool {
	return slices.Contains(codes, minio.ToErrorResponse(err).Code)
}

// explain adds the cause and the remedy to the error of a call.
func (b *bucket) explain(c *call, err error) error {
	if err == nil || errors.Is(err, errSource) {
		return err
	}
	server, canceled := c.server.Load(), context.Cause(c.ctx)
	switch {
	case canceled != nil && !errors.Is(canceled, errStalled):
		return c.ctx.Err()
	case server == nil && b.role:
		return fmt.Errorf("cannot get the credentials of the role: %.200q: give the pod or instance a role, or remove credentials=role and set %s", err, keyVariables)
	case server == nil:
		return err
	case canceled != nil:
		return fmt.Errorf("%s: %w%s", *server, errStalled, dualStackHint(*server))
	}
	if response, ok := errors.AsType[minio.ErrorResponse](err); ok {
		r := &refusal{ErrorResponse: response, server: *server}
		r.remedy = b.remedy(r, c.action)
		return r
	}
	if request, ok := errors.AsType[*url.Error](err); ok {
		err = request.Err
	}
	return fmt.Errorf("no valid response from %s: %v: %s%s", *server, err, b.networkRemedy(err), dualStackHint(*server))
}

func dualStackHint(server string) string {
	if _, domain, ok := strings.Cut(server, "s3.dualstack."); ok {
		return "; a private endpoint needs endpoint=https://s3." + domain + " in the URL"
	}
	return ""
}

func (b *bucket) networkRemedy(err error) string {
	unknownName := errors.As(err, new(*net.DNSError)) || errors.As(err, new(x509.HostnameError))
	switch {
	case unknownName && b.addressing == minio.BucketLookupDNS:
		return "check the endpoint, and that its DNS and certificate cover the bucket's name, as addressing=host requires"
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return "set SSL_CERT_FILE to the certificate of the server's CA"
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return "check the server's certificate, the endpoint and this machine's clock"
	case errors.Is(err, http.ErrSchemeMismatch):
		return "enable TLS on the server, or begin the endpoint with http://"
	}
	return "check the endpoint and the network"
}

func (b *bucket) remedy(r *refusal, a action) string {
	switch status := r.StatusCode; {
	case r.full():
		return errFull.Error()
	case r.is("NoSuchBucket"):
		return "create the bucket " + b.bucket + ", or correct the URL"
	case r.is("NoSuchKey") && a == actionGet:
		return "the object was deleted or pruned meanwhile"
	case r.is("NoSuchUpload", "InvalidPart"):
		return "the server has discarded parts of the upload: let lifecycle rules abort uploads only after a day"
	case r.is("InvalidObjectState"):
		return "the object is in cold storage: restore it with the provider's tools, and exclude the archive from the lifecycle rule that moved it"
	case r.is("RetentionPolicyNotMet", "ObjectUnderActiveHold", "ObjectLockedByBucketPolicy"), r.says("object lock", "worm protected", "is locked", "retention policy", "legal hold"):
		return "the object is locked: wait until the lock ends, and set -keep to more than the bucket's retention period"
	case r.is("SecondLevelDomainForbidden", "PathStyleDomainForbidden"), r.says("virtual host"):
		return "the server needs the bucket in the host name: add addressing=host to the URL"
	case r.is("RequestTimeTooSkewed"):
		return "correct this machine's clock"
	case r.is("AuthorizationHeaderMalformed", "InvalidRegion", "IllegalLocationConstraintException"), status == http.StatusMovedPermanently:
		return fmt.Sprintf("add the bucket's region to the URL, as in ?region=%.40s", url.QueryEscape(cmp.Or(r.Region, "eu-west-1")))
	case r.is("ExpiredToken", "TokenRefreshRequired"):
		return "the credentials have expired: restart with new ones, or use credentials=role, which renews them"
	case r.is("InvalidAccessKeyId", "SignatureDoesNotMatch", "InvalidToken"), status == http.StatusUnauthorized:
		return "check " + keyVariables + ", and AWS_SESSION_TOKEN or the role"
	case r.is("BadDigest"):
		return "the upload was damaged in transit: check the network and any proxy"
	case status == http.StatusTooManyRequests, status == http.StatusServiceUnavailable:
		return "it is overloaded or throttles requests, so try again later"
	case strings.HasPrefix(r.Code, "KMS."), r.says("kms:", "kms key"):
		return "check that the KMS key exists and is enabled, and allow kms:GenerateDataKey and kms:Decrypt for it"
	case r.says("side encryption", "encryption method"):
		return "set sse in the URL to what the server supports, or to none"
	case r.is("AccountProblem", "AllAccessDisabled", "UserSuspended"), r.says("cap exceeded"):
		return "the provider has blocked the account: check its billing and limits"
	case status == http.StatusForbidden:
		return b.deniedRemedy(a)
	case status >= http.StatusInternalServerError && b.sse != nil && a == actionPut:
		return "check the server's log, its free space, and that it supports the URL's sse"
	case status >= http.StatusInternalServerError:
		return "check the server's log and its free space"
	}
	return "check the server, and that the endpoint is its S3 API"
}

// deniedRemedy names the causes that a server does not tell apart.
func (b *bucket) deniedRemedy(a action) string {
	remedy := fmt.Sprintf("allow %s for %s/%s*", a, b.bucket, b.prefix)
	switch a {
	case actionPut:
		return remedy + ", or set sse in the URL if the bucket requires server-side encryption"
	case actionDelete:
		return remedy + ", or if the bucket locks objects, set -keep to more than its retention period"
	}
	return remedy
}
