package client_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

func TestLogAsksEveryMember(t *testing.T) {
	serves := says("", api.Log{ClusterID: "c"})
	gone := refuses(api.Problem{Status: http.StatusGone, Code: "log_gone"})
	for name, test := range map[string]struct {
		a, b, c http.HandlerFunc
		want    error
	}{
		"one has the entry":  {gone, gone, serves, nil},
		"one answers":        {hangs, nil, serves, nil},
		"none has the entry": {gone, nil, gone, client.ErrLogGone},
		"all are down":       {nil, nil, nil, client.ErrUnavailable},
		"no permission":      {nil, refuses(api.Problem{Status: http.StatusForbidden, Code: "forbidden"}), nil, client.ErrForbidden},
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

// thinLink delivers a byte of its body every second.
type thinLink struct{ body string }

func (l thinLink) RoundTrip(r *http.Request) (*http.Response, error) {
	from, to := io.Pipe()
	context.AfterFunc(r.Context(), func() { to.CloseWithError(r.Context().Err()) })
	go func() {
		defer to.Close() //nolint:errcheck // always returns nil
		for i := range len(l.body) {
			select {
			case <-time.After(time.Second):
				_, _ = to.Write([]byte{l.body[i]})
			case <-r.Context().Done():
				return
			}
		}
	}()
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{api.HeaderNode: {"a"}}, ContentLength: -1, Body: from}, nil
}

func TestLogCrossesThinLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := client.New([]string{"a:1"}, client.Options{Transport: thinLink{`{"cluster_id":"c","previous":{"index":1,"term":1},"entries":[]}`}})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if log, err := c.Log(t.Context(), 1); err != nil || log.ClusterID != "c" {
			t.Errorf("got %+v, %v, want the log", log, err)
		}
	})
}

func TestLogReturnsToEarlierCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		member := says("", api.Log{ClusterID: "real"})
		n := &network{nodes: map[string]http.HandlerFunc{"a": member, "b": says("", api.Log{ClusterID: "stray"}), "c": nil}}
		c := n.client(t)
		for _, step := range []struct {
			a, c http.HandlerFunc
			want string
		}{{member, nil, "real"}, {nil, member, "real"}, {nil, nil, "stray"}, {member, nil, "real"}} {
			synctest.Wait()
			n.nodes["a"], n.nodes["c"] = step.a, step.c
			for after := range uint64(2) {
				if log, err := c.Log(t.Context(), after); err != nil || log.ClusterID != step.want {
					t.Fatalf("got %+v, %v, want the log of %s", log, err, step.want)
				}
			}
			asked := n.hosts(http.MethodGet)
			err := c.ReportArchive(t.Context(), api.Archive{})
			if got, want := n.hosts(http.MethodPost), asked[len(asked)-1:]; err != nil || !slices.Equal(got, want) {
				t.Errorf("the report went to %v with the error %v, want %v", got, err, want)
			}
		}
	})
}
