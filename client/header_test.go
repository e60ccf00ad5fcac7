package client

import (
	"context"
	"net/http"
	"testing"
)

// Headers from a call's context are sent with it, and cannot inject other headers.
func TestHeaderOfContext(t *testing.T) {
	type key struct{}
	c, err := New([]string{"localhost:1"}, Options{Header: HeaderFunc(func(ctx context.Context) http.Header {
		trace, _ := ctx.Value(key{}).(string)
		return http.Header{"traceparent": {trace}, "Other": {"1\nIf-Match: *"}}
	})})
	if err != nil {
		t.Fatal(err)
	}
	r := &call{session: "1/2/3"}
	got := c.fields(context.WithValue(t.Context(), key{}, "of-the-call"), r).Header()
	if len(got) != 2 || got.Get("Traceparent") != "of-the-call" || got.Get("Keyval-Session") != "1/2/3" {
		t.Errorf("got the header %v", got)
	}
}
