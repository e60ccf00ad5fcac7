package objectstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/backup/archive"
)

func TestParse(t *testing.T) {
	for text, want := range map[string]string{
		"s3://backups": "s3://backups",
		"s3://backups/a/b/?endpoint=127.0.0.1:9000&region=x": "s3://backups/a/b",
		"":                               "it is empty: expected a directory",
		"me@host:/srv":                   "expected a directory",
		"\ts3://backups":                 "expected a directory",
		"~/archive":                      "expected a directory",
		"s3:/backups":                    "expected a directory",
		"s3//backups":                    "expected a directory",
		"gs://backups":                   "expected a directory",
		"s3://":                          "expected s3://BUCKET",
		"s3://127.0.0.1:9000/b":          "expected s3://BUCKET",
		"s3://id:hunter2/x@backups":      "it must not contain credentials",
		"s3://backups/a/../b":            "its path",
		"s3://backups?key=hunter2":       "invalid parameter",
		"s3://backups?endpoint=":         "the endpoint must be",
		"s3://backups?region=a&region=b": "duplicate parameter",
		"s3://backups?addressing=dns":    "invalid parameter",
		"s3://backups?sse=":              "sse must be",
		"s3://backups?sse=aws:kms:":      "sse must be",
	} {
		l, err := Parse(text)
		if err == nil && l.String() != want || err != nil && (!strings.HasPrefix(err.Error(), want) || strings.Contains(err.Error(), "hunter2")) {
			t.Errorf("Parse(%q) = %v, %v, want %q", text, l, err, want)
		}
	}
}

func testKeys(name string) string {
	return map[string]string{"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret"}[name]
}

func open(t *testing.T, url string) archive.Store {
	t.Helper()
	l, err := Parse(url)
	if err != nil {
		t.Fatal(err)
	}
	s, err := l.Open(testKeys)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func get(ctx context.Context, s archive.Store, name string) (string, error) {
	r, err := s.Get(ctx, name)
	if err != nil {
		return "", err
	}
	b, err := io.ReadAll(r)
	return string(b), errors.Join(err, r.Close())
}

func wantError(t *testing.T, err error, want string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("got the error %v, want %q", err, want)
	}
}

func TestDirectory(t *testing.T) {
	dir, ctx := t.TempDir(), t.Context()
	s := open(t, dir)
	wantError(t, s.Put(ctx, "a/b/whole", strings.NewReader("data"), 4), "<nil>")
	for _, full := range []error{syscall.ENOSPC, syscall.EDQUOT} {
		if err := s.Put(ctx, "a/b/half", io.MultiReader(strings.NewReader("da"), iotest.ErrReader(full)), 4); !errors.Is(err, archive.ErrFull) {
			t.Errorf("got %v, want %v", err, archive.ErrFull)
		}
	}
	var names []string
	wantError(t, s.List(ctx, "", func(name string) { names = append(names, name) }), "<nil>")
	if got, err := get(ctx, s, "a/b/whole"); got != "data" || fmt.Sprint(names) != "[a/b/whole]" {
		t.Errorf("got %q, %v in %v, want only the whole object", got, err, names)
	}
	wantError(t, errors.Join(s.Delete(ctx, "a/b/whole"), s.Delete(ctx, "a/b/whole"), os.Remove(filepath.Join(dir, "a")), os.Remove(dir)), "<nil>")
	wantError(t, s.Put(ctx, "a/b/c", strings.NewReader(""), 0), "is mounted")
	wantError(t, s.List(ctx, "", nil), "is mounted")
}

func TestLinkedFolder(t *testing.T) {
	for _, folder := range []string{"a", "a/b"} {
		dir, moved, ctx := t.TempDir(), filepath.Join(t.TempDir(), "moved"), t.Context()
		s := open(t, dir)
		for _, name := range []string{"a/b/1", "a/b/2", "a/b/3", "notes"} {
			wantError(t, s.Put(ctx, name, strings.NewReader(""), 0), "<nil>")
		}
		wantError(t, os.Rename(filepath.Join(dir, folder), moved), "<nil>")
		if err := os.Symlink(moved, filepath.Join(dir, folder)); err != nil {
			t.Skip("cannot create links:", err)
		}
		wantError(t, s.Put(ctx, "c/d/4", strings.NewReader(""), 0), "<nil>")
		wantError(t, errors.Join(os.Symlink("c", filepath.Join(dir, "alias")), s.Delete(ctx, "a/b/1")), "<nil>")
		for prefix, want := range map[string]string{"": "[a/b/2 a/b/3 c/d/4]", "a/b/3": "[a/b/3]", "a/c/3": "[]"} {
			var names []string
			if err := s.List(ctx, prefix, func(name string) { names = append(names, name) }); err != nil || fmt.Sprint(names) != want {
				t.Errorf("with the link %s, List(%q) = %v, %v, want %s", folder, prefix, names, err, want)
			}
		}
	}
}

// slowStore takes its time for each of three steps of a call, and ignores the context.
type slowStore time.Duration

func (s slowStore) slow(r io.Reader) io.Reader {
	return readerFunc(func(b []byte) (int, error) {
		time.Sleep(time.Duration(s))
		return r.Read(b[:1])
	})
}

func (s slowStore) Put(_ context.Context, _ string, r io.Reader, _ int64) error {
	_, err := io.ReadAll(s.slow(r))
	return err
}

func (s slowStore) Get(context.Context, string) (io.ReadCloser, error) {
	return io.NopCloser(s.slow(strings.NewReader("abc"))), nil
}

func (s slowStore) List(_ context.Context, _ string, visit func(string)) error {
	for range 3 {
		time.Sleep(time.Duration(s))
		visit("name")
	}
	return nil
}

func (s slowStore) Delete(context.Context, string) error {
	time.Sleep(time.Duration(s))
	return nil
}

func TestFailsOnlyWithoutProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for step, want := range map[time.Duration]error{stallTimeout - time.Second: nil, time.Hour: errStalled} {
			s, ctx, visits := watched{slowStore(step)}, t.Context(), 0
			_, err := get(ctx, s, "name")
			for call, err := range map[string]error{
				"Get": err, "Put": s.Put(ctx, "name", strings.NewReader("abc"), 3),
				"List": s.List(ctx, "", func(string) { visits++ }), "Delete": s.Delete(ctx, "name"),
			} {
				if !errors.Is(err, want) {
					t.Errorf("%s with steps of %v: got %v, want %v", call, step, err, want)
				}
			}
			if time.Sleep(4 * time.Hour); want != nil && visits > 0 {
				t.Error("List visited a name after it had returned")
			}
		}
	})
}

func serve(t *testing.T, h http.HandlerFunc) archive.Store {
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	return open(t, "s3://backups/prod?endpoint="+server.URL)
}

func TestRetriesWhenThrottled(t *testing.T) {
	var requests atomic.Int32
	s := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); r.Method == http.MethodPut && (string(body) != "data" || r.Header.Get("Content-Md5") == "") {
			t.Errorf("got %q with %v, want the plain body and its MD5 sum", body, r.Header)
		}
		if requests.Add(1)%2 == 1 {
			http.Error(w, "<Error><Code>SlowDown</Code></Error>", http.StatusServiceUnavailable)
			return
		}
		w.Header().Set("ETag", `"1"`)
		http.ServeContent(w, r, "", time.Now(), strings.NewReader("data"))
	})
	wantError(t, s.Put(t.Context(), "name", strings.NewReader("data"), 4), "<nil>")
	if got, err := get(t.Context(), s, "name"); got != "data" {
		t.Errorf("got %q, %v, want the object", got, err)
	}
}

func TestExplainsWrongServer(t *testing.T) {
	s := serve(t, func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "<html>\n\x1b", http.StatusBadRequest) })
	wantError(t, s.List(t.Context(), "", nil), "that the endpoint is its S3 API")
	s = serve(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "<html></html>") })
	wantError(t, s.Put(t.Context(), "name", strings.NewReader("data"), 4), "check the endpoint")
}
