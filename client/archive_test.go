package client_test

import (
	"errors"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

func TestLogAsksEveryMember(t *testing.T) {
	serves := says("", api.Log{ClusterID: "c"})
	gone := refuses(api.Problem{Status: http.StatusGone, Code: "log_gone"})
	old := refuses(api.Problem{Status: http.StatusNotFound, Code: "not_found"})
	for name, test := range map[string]struct {
		a, b, c http.HandlerFunc
		want    error
	}{
		"one has the entry":     {gone, old, serves, nil},
		"one answers":           {hangs, nil, serves, nil},
		"none has the entry":    {gone, nil, old, client.ErrLogGone},
		"the new ones are down": {old, nil, nil, client.ErrUnavailable},
		"no permission":         {nil, refuses(api.Problem{Status: http.StatusForbidden, Code: "forbidden"}), nil, client.ErrForbidden},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := &network{nodes: map[string]http.HandlerFunc{"a": test.a, "b": test.b, "c": test.c}}
			c := n.client(t)
			if _, err := c.Log(t.Context(), 1); !errors.Is(err, test.want) {
				t.Fatalf("%s: got %v, want %v", name, err, test.want)
			}
			if n.hosts(http.MethodGet); test.want != nil {
				return
			}
			log, err := c.Log(t.Context(), 1)
			if asked := n.hosts(http.MethodGet); err != nil || log.ClusterID != "c" || !slices.Equal(asked, []string{"c"}) {
				t.Errorf("%s: got %+v, %v from %v, want the log of the same member", name, log, err, asked)
			}
		})
	}
}
