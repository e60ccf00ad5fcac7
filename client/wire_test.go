package client_test

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

// Each call sends the expected request, from a client that has seen revision 7.
func TestRequests(t *testing.T) {
	list := func(c *client.Client, r client.Range, o ...client.ReadOption) (err error) {
		for _, err = range c.List(t.Context(), r, o...) {
		}
		return err
	}
	get := func(o ...client.ReadOption) func(c *client.Client) error {
		return func(c *client.Client) error {
			_, err := c.Get(t.Context(), "k", o...)
			return err
		}
	}
	put := func(key, value string, options ...client.PutOption) func(c *client.Client) error {
		return func(c *client.Client) error {
			_, err := c.Put(t.Context(), key, []byte(value), options...)
			return err
		}
	}
	for want, call := range map[string]func(c *client.Client) error{
		"GET /key/k?consistency=linearizable&min_revision=7 Keyval-Consistency:default": get(),
		"GET /key/k?consistency=linearizable":                                           get(client.Linearizable()),
		"GET /key/k?consistency=stale&max_stale=2s":                                     get(client.Stale(2 * time.Second)),
		"GET /key/k?consistency=stale":                                                  get(client.Stale(0)),
		"GET /key/k?min_revision=9":                                                     get(client.MinRevision(9)),
		"GET /key/k?min_revision=3&rev=3":                                               get(client.AtRevision(3)),
		"PUT /key/a%2F..%2F%FF%3F \x00v":                                                put("a/../\xff?", "\x00v"),
		"PUT /key/shop/db%20a/ v":                                                       put("shop/db a/", "v"),
		"PUT /key/%2Fa/b%2F%2Fc%2F. v":                                                  put("/a/b//c/.", "v"),
		"PUT /key/k v If-None-Match:*":                                                  put("k", "v", client.IfUnchanged(0)),
		`PUT /key/k v If-Match:"12"`:                                                    put("k", "v", client.IfUnchanged(12)),
		"PUT /key/k v If-Match:*":                                                       put("k", "v", client.IfPresent()),
		"PUT /key/k  If-None-Match:*":                                                   put("k", "", client.IfAbsent()),
		"PUT /key/k?lease=4 v If-Match:*":                                               put("k", "v", client.WithLease("4"), client.IfPresent()),
		"GET /keys?consistency=linearizable&min_revision=7&prefix= Keyval-Consistency:default": func(c *client.Client) error { return list(c, client.Prefix("")) },
		"GET /keys?consistency=linearizable&from=a&keys_only=true&limit=2&min_revision=7&to= Keyval-Consistency:default": func(c *client.Client) error {
			return list(c, client.Between("a", ""), client.KeysOnly(), client.PageSize(2))
		},
		"DELETE /key/k ": func(c *client.Client) error {
			_, err := c.Delete(t.Context(), "k")
			return err
		},
		"DELETE /keys?from=k&to=k%00 ": func(c *client.Client) error {
			_, err := c.DeleteRange(t.Context(), client.Key("k"))
			return err
		},
		`POST /txn {"compare":[{"key":"a","target":"mod_revision","op":"=","value":0}],` +
			`"success":[{"op":"delete","key":"b"},{"op":"delete_range","key":"\u0000","to":"c"}],"failure":[{"op":"delete_range","prefix":"d"}]}`: func(c *client.Client) error {
			_, err := c.Txn().If(client.Unchanged("a", 0)).
				Then(client.OpDelete("b"), client.OpDeleteRange(client.Between("", "c"))).
				Else(client.OpDeleteRange(client.Prefix("d"))).Commit(t.Context())
			return err
		},
		"DELETE /leases/4 ": func(c *client.Client) error {
			_, err := c.RevokeLease(t.Context(), "4")
			return err
		},
		"GET /leases/4?consistency=leader": func(c *client.Client) error {
			_, err := c.Lease(t.Context(), "4")
			return err
		},
		"GET /leases?consistency=leader": func(c *client.Client) error {
			_, err := c.Leases(t.Context())
			return err
		},
		"GET /cluster": func(c *client.Client) error {
			_, err := c.Members(t.Context())
			return err
		},
	} {
		t.Run(want, func(t *testing.T) {
			got := ""
			n := &network{nodes: map[string]http.HandlerFunc{"a": member("leader", func(w http.ResponseWriter, r *http.Request) {
				got = r.Method + " " + r.URL.RequestURI()
				if r.Method != http.MethodGet {
					got += " " + bodyOf(r)
				}
				for _, name := range []string{"If-Match", "If-None-Match", "Keyval-Consistency"} {
					if v := r.Header.Get(name); v != "" {
						got += " " + name + ":" + v
					}
				}
				says("7", struct{}{})(w, r)
			})}}
			c := n.client(t)
			if _, err := c.Members(t.Context()); err != nil {
				t.Fatal(err)
			}
			if err := call(c); err != nil || got != want {
				t.Errorf("got  %q, %v\nwant %q", got, err, want)
			}
		})
	}
}

func TestProblemsMapToErrors(t *testing.T) {
	for _, test := range []struct {
		problem api.Problem
		want    error
	}{
		{api.Problem{Status: 404, Code: "key_not_found"}, client.ErrNotFound},
		{api.Problem{Status: 412, Code: "precondition_failed"}, client.ErrConflict},
		{api.Problem{Status: 410, Code: "compacted", OldestRevision: 5}, client.ErrCompacted},
		{api.Problem{Status: 404, Code: "lease_not_found"}, client.ErrLeaseNotFound},
		{api.Problem{Status: 413, Code: "value_too_large"}, nil},
		{api.Problem{Status: 507, Code: "quota_exceeded"}, nil},
		{api.Problem{Status: 404}, nil}, // from a server that is not keyval
	} {
		n := &network{nodes: map[string]http.HandlerFunc{"a": member("leader", refuses(test.problem))}}
		_, err := n.client(t).Put(t.Context(), "k", nil)
		var refused *client.Error
		if !errors.As(err, &refused) || refused.Code != test.problem.Code || refused.OldestRevision != test.problem.OldestRevision {
			t.Errorf("%+v: got %v", test.problem, err)
		}
		for _, other := range []error{client.ErrNotFound, client.ErrConflict, client.ErrCompacted, client.ErrLeaseNotFound, client.ErrUnavailable, client.ErrUnknownOutcome} {
			if errors.Is(err, other) != errors.Is(test.want, other) {
				t.Errorf("%+v: whether it is %q is %v", test.problem, other, errors.Is(err, other))
			}
		}
		if puts := n.hosts(http.MethodPut); len(puts) == 0 || puts[len(puts)-1] != "a" {
			t.Errorf("%+v: the write went to %v", test.problem, puts)
		}
	}
}

// Invalid arguments are rejected without a request.
func TestBadInput(t *testing.T) {
	for _, endpoints := range [][]string{nil, {""}, {"ftp://a"}, {"http://"}, {"http://u:secret@a"}, {"http://a?b=c"}, {"a", "b c"}} {
		_, err := client.New(endpoints, client.Options{})
		if err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("endpoints %q: got %v", endpoints, err)
		}
	}
	n := &network{}
	c, ctx := n.client(t), t.Context()
	if _, err := c.Get(ctx, ""); err == nil {
		t.Error("an empty key was read")
	}
	for _, r := range []client.Range{{}, client.Key(""), client.Prefix("")} {
		if _, err := c.DeleteRange(ctx, r); err == nil {
			t.Errorf("%+v was deleted", r)
		}
		if _, err := c.Txn().Then(client.OpDeleteRange(r)).Commit(ctx); err == nil {
			t.Errorf("%+v was deleted by a transaction", r)
		}
	}
	for _, r := range []client.Range{{}, client.Key("")} {
		for _, err := range c.Watch(ctx, r) {
			if err == nil {
				t.Errorf("%+v was watched", r)
			}
		}
	}
	if len(n.asked) > 0 {
		t.Errorf("%d requests were sent", len(n.asked))
	}
}
