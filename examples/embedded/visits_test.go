package main

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/keyvaltest"
)

func TestVisits(t *testing.T) {
	h := visits(keyvaltest.New(t))
	visit(t, h, "1\n")
	visit(t, h, "2\n")
}

func TestVisitsSurviveAFailover(t *testing.T) {
	cluster := keyvaltest.NewCluster(t, 3)
	h := visits(cluster.Client())
	visit(t, h, "1\n")

	leader := cluster.Leader()
	cluster.Stop(leader)
	visit(t, h, "2\n")

	cluster.Restart(leader)
	visit(t, h, "3\n")
}

func visit(t *testing.T, h http.Handler, want string) {
	t.Helper()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/visit/home", nil))
	if got := w.Body.String(); got != want {
		t.Fatalf("got %q, want %q", got, want)
	}
}
