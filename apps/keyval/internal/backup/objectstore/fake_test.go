package objectstore

import (
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

type network func(*http.Request) (*http.Response, error)

func (n network) RoundTrip(r *http.Request) (*http.Response, error) { return n(r) }

// openOn returns a bucket whose requests go to a function, and never to a socket.
func openOn(query string, n network) *bucket {
	return must(must(parseS3("s3://backups/prod?"+query)).open(testKeys, n))
}

func respond(status int, body string) (*http.Response, error) {
	header := http.Header{"Etag": {`"1"`}, "Last-Modified": {time.Now().UTC().Format(http.TimeFormat)}}
	return &http.Response{StatusCode: status, Header: header, Body: io.NopCloser(strings.NewReader(body))}, nil
}

func refuse(status int, code, message string) (*http.Response, error) {
	return respond(status, "<Error><Code>"+code+"</Code><Message>"+message+"</Message></Error>")
}

func deny(*http.Request) (*http.Response, error) { return refuse(403, "AccessDenied", "") }

func hang(r *http.Request) (*http.Response, error) {
	<-r.Context().Done()
	return nil, r.Context().Err()
}

// cutOff breaks the connection after some bytes of each response.
func cutOff(n network, after int64) network {
	return func(r *http.Request) (*http.Response, error) {
		response := must(n(r))
		response.Body = io.NopCloser(io.MultiReader(io.LimitReader(response.Body, after), iotest.ErrReader(io.ErrUnexpectedEOF)))
		return response, nil
	}
}

// kindOf names a request: list, begin, part1, part2, complete, abort, or the method.
func kindOf(r *http.Request) string {
	switch query := r.URL.Query(); {
	case query.Has("prefix"):
		return "list"
	case query.Has("uploads"):
		return "begin"
	case query.Has("partNumber"):
		return "part" + query.Get("partNumber")
	case query.Has("uploadId") && r.Method == http.MethodPost:
		return "complete"
	case query.Has("uploadId"):
		return "abort"
	}
	return r.Method
}

// fakeS3 is a bucket that forbids overwriting, with at most one multipart upload.
type fakeS3 struct {
	objects  map[string][]byte
	parts    map[string][]byte  // nil without an upload
	faults   map[string]network // by kind of request
	requests []string
}

// simulate runs a test in virtual time.
func simulate(t *testing.T, query string, test func(*testing.T, *fakeS3, *bucket)) {
	synctest.Test(t, func(t *testing.T) {
		s := &fakeS3{objects: map[string][]byte{}, faults: map[string]network{}}
		test(t, s, openOn(query, func(r *http.Request) (*http.Response, error) {
			s.requests = append(s.requests, kindOf(r))
			if fault := s.faults[kindOf(r)]; fault != nil {
				return fault(r)
			}
			return s.serve(r)
		}))
	})
}

// once replaces the next request of a kind.
func (s *fakeS3) once(kind string, fault network) {
	s.faults[kind] = func(r *http.Request) (*http.Response, error) {
		delete(s.faults, kind)
		return fault(r)
	}
}

func (s *fakeS3) serve(r *http.Request) (*http.Response, error) {
	key, body := strings.TrimPrefix(r.URL.Path, "/backups/"), make([]byte, r.ContentLength)
	must(io.ReadFull(r.Body, body))
	sum := md5.Sum(body)
	switch kind := kindOf(r); {
	case r.Context().Err() != nil:
		return hang(r)
	case r.Method == http.MethodPut && r.Header.Get("Content-Md5") != base64.StdEncoding.EncodeToString(sum[:]):
		return refuse(400, "BadDigest", "")
	case r.URL.Query().Has("uploadId") && s.parts == nil:
		return refuse(404, "NoSuchUpload", "")
	case kind == "list":
		return s.list(r.URL.Query().Get("prefix"))
	case kind == "begin":
		s.parts = map[string][]byte{}
		return respond(200, "<Result><UploadId>1</UploadId></Result>")
	case strings.HasPrefix(kind, "part"):
		s.parts[kind] = body
		return respond(200, "")
	case kind == "complete":
		return s.complete(key, body)
	case kind == "abort":
		s.parts = nil
		return respond(204, "")
	case kind == http.MethodPut:
		return s.store(key, body)
	case s.objects[key] == nil:
		return refuse(404, "NoSuchKey", "")
	}
	w := httptest.NewRecorder()
	http.ServeContent(w, r, "", time.Now(), bytes.NewReader(s.objects[key]))
	return w.Result(), nil
}

func (s *fakeS3) list(prefix string) (*http.Response, error) {
	page := "<ListBucketResult>"
	for _, key := range slices.Sorted(maps.Keys(s.objects)) {
		if strings.HasPrefix(key, prefix) {
			page += fmt.Sprintf("<Contents><Key>%s</Key><Size>%d</Size></Contents>", key, len(s.objects[key]))
		}
	}
	return respond(200, page+"</ListBucketResult>")
}

func (s *fakeS3) complete(key string, body []byte) (*http.Response, error) {
	var request struct{ Part []struct{ PartNumber string } }
	must(0, xml.Unmarshal(body, &request))
	var data []byte
	for _, p := range request.Part {
		if s.parts["part"+p.PartNumber] == nil {
			return refuse(400, "InvalidPart", "")
		}
		data = append(data, s.parts["part"+p.PartNumber]...)
	}
	s.parts = nil
	return s.store(key, data)
}

func (s *fakeS3) store(key string, data []byte) (*http.Response, error) {
	if s.objects[key] != nil {
		return refuse(403, "RetentionPolicyNotMet", "")
	}
	s.objects[key] = data
	return respond(200, "<Result><Bucket>backups</Bucket><ETag>1</ETag></Result>")
}

const (
	private = "endpoint=s3.test"
	google  = "endpoint=storage.googleapis.com"
)

// twoParts returns the contents of an object that takes a multipart upload.
func twoParts() []byte {
	data := make([]byte, minPartBytes+1000)
	must(rand.NewChaCha8([32]byte{}).Read(data))
	return data
}

// wantPut checks the error and the requests of one Put, and the object if it succeeds.
func (s *fakeS3) wantPut(t *testing.T, b *bucket, data []byte, wantErr, wantRequests string) {
	t.Helper()
	s.requests = nil
	err := b.Put(t.Context(), "name", bytes.NewReader(data), int64(len(data)))
	wantError(t, err, wantErr)
	if got := strings.Join(s.requests, " "); got != wantRequests {
		t.Errorf("got the requests %q, want %q", got, wantRequests)
	}
	if err == nil && !bytes.Equal(s.objects["prod/name"], data) {
		t.Error("the stored object differs")
	}
}
