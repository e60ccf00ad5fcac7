package objectstore

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/backup/archive"
)

func TestAddressOfRequests(t *testing.T) {
	for query, want := range map[string]string{
		"endpoint=s3.test:9000":                                      "s3.test:9000/backups",
		"endpoint=s3.test:9000&addressing=host":                      "backups.s3.test:9000",
		"region=eu-west-1":                                           "backups.s3.dualstack.eu-west-1.amazonaws.com",
		"region=eu-west-1&addressing=path":                           "s3.dualstack.eu-west-1.amazonaws.com/backups",
		"endpoint=s3.eu-west-1.amazonaws.com":                        "s3.eu-west-1.amazonaws.com/backups",
		"endpoint=s3.eu-west-1.amazonaws.com&addressing=host":        "backups.s3.eu-west-1.amazonaws.com",
		"endpoint=s3.dualstack.eu-west-1.amazonaws.com":              "s3.dualstack.eu-west-1.amazonaws.com/backups",
		"endpoint=s3-fips.us-east-2.amazonaws.com":                   "s3-fips.us-east-2.amazonaws.com/backups",
		"endpoint=bucket.vpce-1a-2b.s3.eu-west-1.vpce.amazonaws.com": "bucket.vpce-1a-2b.s3.eu-west-1.vpce.amazonaws.com/backups",
	} {
		var got string
		b := openOn(query, func(r *http.Request) (*http.Response, error) {
			got = r.URL.String()
			return respond(204, "")
		})
		if err := b.Delete(t.Context(), "name"); err != nil || got != "https://"+want+"/prod/name" {
			t.Errorf("%s: got %s, %v, want %s", query, got, err, want)
		}
	}
	_, err := must(Parse("s3://backups?endpoint=127.0.0.1:9000&addressing=host")).Open(testKeys)
	wantError(t, err, "not an IP address")
}

func TestDownloadFromOffset(t *testing.T) {
	simulate(t, private, func(t *testing.T, s *fakeS3, b *bucket) {
		s.objects["prod/name"] = []byte("abcdef")
		for name, c := range map[string]struct {
			server    network
			want, err string
		}{
			"whole":         {s.serve, "cdef", "<nil>"},
			"cut off":       {cutOff(s.serve, 2), "cd", "no valid response from https://s3.test"},
			"range ignored": {func(*http.Request) (*http.Response, error) { return respond(200, "abcdef") }, "cdef", "<nil>"},
		} {
			s.faults["GET"] = c.server
			r := must(b.GetFrom(t.Context(), "name", 2))
			got, err := io.ReadAll(r)
			if wantError(t, errors.Join(err, r.Close()), c.err); string(got) != c.want {
				t.Errorf("%s: got %q, want %q", name, got, c.want)
			}
		}
	})
}

func TestDownloadFailsOnlyWithoutProgress(t *testing.T) {
	simulate(t, private, func(t *testing.T, s *fakeS3, b *bucket) {
		for step, want := range map[time.Duration]error{stallTimeout - time.Second: nil, time.Minute: errStalled} {
			s.faults["GET"] = func(r *http.Request) (*http.Response, error) {
				response := must(respond(200, "abc"))
				body := slowStore(step).slow(response.Body)
				response.Body = io.NopCloser(readerFunc(func(b []byte) (int, error) {
					if err := r.Context().Err(); err != nil {
						return 0, err
					}
					return body.Read(b)
				}))
				return response, nil
			}
			r := must(b.Get(t.Context(), "name"))
			_, err := io.ReadAll(slowStore(time.Hour).slow(r)) // the reader's pauses do not count
			if err := errors.Join(err, r.Close()); !errors.Is(err, want) {
				t.Errorf("with steps of %v: got %v, want %v", step, err, want)
			}
		}
	})
}

func TestMissingObject(t *testing.T) {
	simulate(t, private, func(t *testing.T, _ *fakeS3, b *bucket) {
		if _, err := b.Get(t.Context(), "name"); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("got %v, want %v", err, fs.ErrNotExist)
		}
		wantError(t, b.Delete(t.Context(), "name"), "<nil>")
	})
}

func TestListingIsCompleteOrFails(t *testing.T) {
	emptyPage := func(token int) (*http.Response, error) {
		return respond(200, fmt.Sprintf("<Result><IsTruncated>true</IsTruncated><NextContinuationToken>%d</NextContinuationToken></Result>", token))
	}
	simulate(t, private, func(t *testing.T, s *fakeS3, b *bucket) {
		s.objects["prod/name"] = nil
		want := func(want string) {
			t.Helper()
			var names []string
			err := b.List(t.Context(), "", func(name string) { names = append(names, name) })
			if got := fmt.Sprint(names, err); !strings.Contains(got, want) {
				t.Errorf("got %s, want %q", got, want)
			}
		}
		s.once("list", cutOff(s.serve, 30))
		want("[name] <nil>")
		s.faults["list"] = func(r *http.Request) (*http.Response, error) { // pages of delete markers
			if time.Sleep(time.Second); len(s.requests) < 100 {
				return emptyPage(len(s.requests))
			}
			return s.serve(r)
		}
		want("[name] <nil>")
		s.faults["list"] = func(*http.Request) (*http.Response, error) { return emptyPage(1) }
		want("does not advance")
		s.faults["list"] = func(*http.Request) (*http.Response, error) { return respond(200, "<html></html>") }
		want("other than a listing")
		s.faults["list"] = hang
		want("has not responded")
	})
}

func TestRefusalsNameTheirCause(t *testing.T) {
	simulate(t, private, func(t *testing.T, s *fakeS3, b *bucket) {
		for _, c := range []struct {
			kind                string
			status              int
			code, message, want string
		}{
			{"GET", 403, "InvalidObjectState", "", "cold storage"},
			{"GET", 403, "AccessDenied", "", "allow s3:GetObject for backups/prod/*"},
			{"GET", 403, "AccessDenied", "download bandwidth cap exceeded", "billing"},
			{"list", 403, "AccessDenied", "", "allow s3:ListBucket"},
			{"list", 403, "SecondLevelDomainForbidden", "", "addressing=host"},
			{"list", 403, "SignatureDoesNotMatch", "", keyVariables},
			{"list", 400, "ExpiredToken", "", "have expired"},
			{"list", 301, "PermanentRedirect", "", "?region="},
			{"DELETE", 403, "RetentionPolicyNotMet", "", "until the lock ends"},
			{"DELETE", 409, "ObjectLockedByBucketPolicy", "", "until the lock ends"},
			{"DELETE", 400, "InvalidRequest", "Object is WORM protected", "until the lock ends"},
			{"DELETE", 403, "AccessDenied", "", "if the bucket locks objects"},
			{"PUT", 403, "AccessDenied", "not authorized on arn:aws:s3:::locked-quota-kms", "set sse"},
			{"PUT", 403, "AccessDenied", "not authorized to perform: kms:GenerateDataKey", "the KMS key"},
			{"PUT", 501, "NotImplemented", "Server side encryption specified but KMS is not configured", "what the server supports"},
			{"PUT", 403, "QuotaExceeded", "", "is full"},
			{"PUT", 400, "XMinioAdminBucketQuotaExceeded", "", "is full"},
			{"PUT", 507, "XMinioStorageFull", "", "is full"},
			{"PUT", 403, "AccessDenied", "storage cap exceeded", "is full"},
			{"PUT", 429, "QuotaExceeded", "", "throttles"},
			{"PUT", 500, "InternalError", "", "the server's log"},
		} {
			s.faults = map[string]network{c.kind: func(*http.Request) (*http.Response, error) { return refuse(c.status, c.code, c.message) }}
			var err error
			switch ctx := t.Context(); c.kind {
			case "GET":
				_, err = b.Get(ctx, "name")
			case "PUT":
				err = b.Put(ctx, "name", strings.NewReader("data"), 4)
			case "DELETE":
				err = b.Delete(ctx, "name")
			default:
				err = b.List(ctx, "", nil)
			}
			wantError(t, err, c.want)
			if errors.Is(err, archive.ErrFull) != (c.want == "is full") || strings.Contains(fmt.Sprint(err), keyVariables) != (c.want == keyVariables) {
				t.Errorf("got %v, want no cause but %q", err, c.want)
			}
		}
	})
}

func TestNetworkErrorsNameTheirCause(t *testing.T) {
	for _, c := range []struct {
		query string
		err   error
		want  string
	}{
		{private, &tls.CertificateVerificationError{Err: x509.UnknownAuthorityError{}}, "SSL_CERT_FILE"},
		{private, http.ErrSchemeMismatch, "with http://"},
		{private + "&addressing=host", &net.DNSError{}, "as addressing=host requires"},
		{"region=eu-west-1", &net.DNSError{}, "needs endpoint=https://s3.eu-west-1.amazonaws.com"},
	} {
		simulate(t, c.query, func(t *testing.T, s *fakeS3, b *bucket) {
			s.faults["list"] = func(*http.Request) (*http.Response, error) { return nil, c.err }
			wantError(t, b.List(t.Context(), "", nil), c.want)
		})
	}
	withRole := &bucket{s3Location: &s3Location{role: true}}
	wantError(t, withRole.explain(newCall(t.Context(), actionList), io.EOF), "credentials of the role")
}
