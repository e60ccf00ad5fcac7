package objectstore

import (
	"io"
	"net/http"
	"runtime"
	"testing"
	"time"
)

func TestLostResponseFromLockedBucket(t *testing.T) {
	simulate(t, private, func(t *testing.T, s *fakeS3, b *bucket) {
		storeAnd := func(fail network) network {
			return func(r *http.Request) (*http.Response, error) {
				must(s.serve(r))
				return fail(r)
			}
		}
		disconnect := func(*http.Request) (*http.Response, error) { return nil, io.EOF }
		s.once("PUT", storeAnd(disconnect))
		s.wantPut(t, b, []byte("data"), "<nil>", "PUT PUT list")

		clear(s.objects)
		s.once("complete", storeAnd(disconnect))
		s.wantPut(t, b, twoParts(), "<nil>", "begin part1 part2 complete complete list")

		clear(s.objects)
		s.once("PUT", storeAnd(hang))
		s.wantPut(t, b, []byte("data"), "has not responded", "PUT")
		s.wantPut(t, b, []byte("data"), "<nil>", "list")

		s.objects["prod/name2"] = []byte("other")
		s.wantPut(t, b, []byte("other"), "is locked", "PUT list")
	})
}

func TestUploadResumes(t *testing.T) {
	simulate(t, private, func(t *testing.T, s *fakeS3, b *bucket) {
		data := twoParts()
		s.once("part2", hang)
		s.wantPut(t, b, data, "has not responded", "begin part1 part2")
		s.once("complete", deny)
		s.wantPut(t, b, data, "allow s3:PutObject", "list part2 complete list")
		s.wantPut(t, b, data, "<nil>", "list complete")
	})
}

func TestUploadReplacesDiscardedParts(t *testing.T) {
	simulate(t, private, func(t *testing.T, s *fakeS3, b *bucket) {
		data := twoParts()
		s.once("part2", hang)
		s.wantPut(t, b, data, "has not responded", "begin part1 part2")
		clear(s.parts)
		s.wantPut(t, b, data, "has discarded", "list part2 complete list")
		s.parts = nil
		s.wantPut(t, b, data, "has discarded", "list part1 list")
		s.wantPut(t, b, data, "<nil>", "list begin part1 part2 complete")
	})
}

func TestAbortsUpload(t *testing.T) {
	simulate(t, private, func(t *testing.T, s *fakeS3, b *bucket) {
		data := twoParts()
		s.faults["part2"] = func(*http.Request) (*http.Response, error) { return refuse(403, "QuotaExceeded", "") }
		s.wantPut(t, b, data, "is full", "begin part1 part2 list abort")
		s.faults["abort"] = deny
		s.wantPut(t, b, data, "is full", "list begin part1 part2 list abort")
		s.wantPut(t, b, data, "is full", "list part2 list abort")
		clear(s.faults)
		if err := b.Abort(t.Context(), "name"); err != nil || s.parts != nil || len(b.uploads) > 0 {
			t.Errorf("got %v, %d parts and %d uploads, want none", err, len(s.parts), len(b.uploads))
		}
	})
}

func TestSlowUploadIsNotStalled(t *testing.T) {
	simulate(t, google, func(t *testing.T, s *fakeS3, b *bucket) {
		s.faults["part1"] = func(r *http.Request) (*http.Response, error) {
			defer time.Sleep(2 * time.Minute) // a proxy has buffered the part
			return s.serve(r)
		}
		s.faults["part2"] = func(r *http.Request) (*http.Response, error) {
			r.Body = io.NopCloser(slowStore(stallTimeout - time.Second).slow(r.Body))
			return s.serve(r)
		}
		s.wantPut(t, b, twoParts(), "<nil>", "begin part1 part2 complete")
	})
}

type zeros struct{}

func (zeros) ReadAt(b []byte, _ int64) (int, error) {
	clear(b)
	return len(b), nil
}

func TestUploadToGoogleIsNotBuffered(t *testing.T) {
	const size = 4 * minPartBytes
	for _, parts := range []bool{true, false} {
		var received int64
		b := openOn(google, func(r *http.Request) (*http.Response, error) {
			if r.Method == http.MethodPut {
				received += must(io.Copy(io.Discard, r.Body))
			} else if !parts {
				return deny(r)
			}
			return respond(200, "<Result><UploadId>1</UploadId><Bucket>backups</Bucket><ETag>1</ETag></Result>")
		})
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		err := b.Put(t.Context(), "name", io.NewSectionReader(zeros{}, 0, size), size)
		runtime.ReadMemStats(&after)
		if allocated := after.TotalAlloc - before.TotalAlloc; err != nil || received != size || allocated > minPartBytes {
			t.Errorf("parts allowed: %t: got %v, %d bytes sent and %d allocated, want %d sent and less than a part allocated", parts, err, received, allocated, size)
		}
	}
}

func TestServerSideEncryption(t *testing.T) {
	for query, want := range map[string]string{"sse=none": " ", "sse=AES256": "AES256 ", "sse=aws:kms": "aws:kms ", "sse=aws:kms:alias/a": "aws:kms alias/a"} {
		simulate(t, private+"&"+query, func(t *testing.T, s *fakeS3, b *bucket) {
			for kind, want := range map[string]string{"PUT": want, "begin": want, "part1": " ", "complete": " "} {
				s.faults[kind] = func(r *http.Request) (*http.Response, error) {
					const header = "X-Amz-Server-Side-Encryption"
					if got := r.Header.Get(header) + " " + r.Header.Get(header+"-Aws-Kms-Key-Id"); got != want {
						t.Errorf("%s with %q: got the headers %q, want %q", kind, query, got, want)
					}
					return s.serve(r)
				}
			}
			s.wantPut(t, b, nil, "<nil>", "PUT")
			clear(s.objects)
			s.wantPut(t, b, twoParts(), "<nil>", "begin part1 part2 complete")
		})
	}
}
