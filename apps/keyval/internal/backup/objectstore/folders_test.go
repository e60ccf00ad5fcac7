package objectstore

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/backup/archive"
)

// shortListings serves one folder as SeaweedFS does, with pages of three entries. Its first keys are deleted.
func shortListings(keys []string, deleted int) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		query, root, body := r.URL.Query(), "ListBucketResult", "<IsTruncated>false</IsTruncated>"
		prefix := query.Get("prefix")
		switch sub, _, above := strings.Cut(strings.TrimPrefix(keys[0], prefix), "/"); {
		case query.Has("versions"):
			root = "ListVersionsResult"
			for i, key := range keys {
				if i < deleted {
					body += "<DeleteMarker><Key>" + key + "</Key><IsLatest>true</IsLatest></DeleteMarker>"
				}
				body += fmt.Sprintf("<Version><Key>%s</Key><IsLatest>%v</IsLatest></Version>", key, i >= deleted)
			}
		case above && query.Get("delimiter") == "/":
			body += "<CommonPrefixes><Prefix>" + prefix + sub + "/</Prefix></CommonPrefixes>"
		default:
			first := slices.Index(keys, query.Get("start-after")) + 1
			for i := max(first, deleted); i < min(first+3, len(keys)); i++ {
				body += "<Contents><Key>" + keys[i] + "</Key></Contents>"
			}
		}
		_, _ = io.WriteString(w, "<"+root+">"+body+"</"+root+">")
	}
}

func TestListsPastDeleteMarkers(t *testing.T) {
	for folder, deleted := range map[string]int{"RUN_000000": 2, "RUN": 4} {
		var keys []string
		for i := range 8 {
			keys = append(keys, fmt.Sprintf("prod/ONE/%s/%012d_1_1_0000000000000000_00000000.base", folder, i+1))
		}
		server := httptest.NewServer(shortListings(keys, deleted))
		t.Cleanup(server.Close)
		at, err := Parse("s3://backups/prod?region=test&endpoint=" + server.URL)
		if err != nil {
			t.Fatal(err)
		}
		store, err := at.Open(func(string) string { return "test" })
		if err != nil {
			t.Fatal(err)
		}
		a, err := archive.Open(t.Context(), store)
		if err != nil {
			t.Fatal(err)
		}
		if got, want := len(a.Ranges()), len(keys)-deleted; got != want {
			t.Errorf("%s: got %d bases, want %d", folder, got, want)
		}
	}
}
