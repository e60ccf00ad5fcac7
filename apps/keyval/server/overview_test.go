package server

import (
	"errors"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/doctor"
)

// slowNode fails each request after longer than an examination is reused.
type slowNode struct{}

func (slowNode) RoundTrip(*http.Request) (*http.Response, error) {
	time.Sleep(2 * overviewEvery)
	return nil, errors.New("no answer")
}

func TestSlowExaminationIsReused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := &overview{self: "http://node", http: slowNode{}, last: new(doctor.Examination)}
		first, _ := o.examine(t.Context())
		if next, _ := o.examine(t.Context()); next != first {
			t.Error("a request that waited for an examination began another one")
		}
	})
}
