package main

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/keyvaltest"
)

func TestVisits(t *testing.T) {
	h := visits(keyvaltest.New(t))
	visit(t, h, "1\n")
	visit(t, h, "2\n")
}

func TestVisitsSurviveACrash(t *testing.T) {
	cluster := keyvaltest.NewCluster(t, 3)
	h := visits(cluster.Client())
	visit(t, h, "1\n")

	leader := cluster.Leader()
	cluster.Crash(leader)
	visit(t, h, "2\n")

	cluster.Restart(leader)
	visit(t, h, "3\n")
}

func TestVisitsSurviveAPartition(t *testing.T) {
	cluster := keyvaltest.NewCluster(t, 3)
	leader := cluster.Leader()
	alone, others := visits(cluster.ClientOf(leader)), visits(cluster.Client())
	visit(t, alone, "1\n")

	cluster.Disconnect(leader)
	visit(t, others, "2\n")
	visitFails(t, alone)

	cluster.Reconnect(leader)
	visit(t, alone, "3\n")
}

func visit(t *testing.T, h http.Handler, want string) {
	t.Helper()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/visit/home", nil))
	if got := w.Body.String(); got != want {
		t.Fatalf("got %q, want %q", got, want)
	}
}

func visitFails(t *testing.T, h http.Handler) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodPost, "/visit/home", nil))
	if w.Code != http.StatusServiceUnavailable {
		t.Fatalf("got the status %d and %q, want 503", w.Code, w.Body)
	}
}
