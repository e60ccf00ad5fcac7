package client

import (
	"context"
	"net"
	"net/http"
	"testing"

	"github.com/forkbikash/keyval/client/api/mux"
)

// A call may find no stream, and then be delayed until another call has opened one. A second stream
// would replace that, which Close could then no longer end.
func TestLateCallOpensNoSecondStream(t *testing.T) {
	c, err := New([]string{"localhost:1"}, Options{Transport: &http.Transport{
		DialContext: func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed },
	}})
	if err != nil {
		t.Fatal(err)
	}
	c.endpoints[0].stream.Store(new(mux.Conn))
	if c.opening(c.endpoints[0]) != nil {
		t.Error("a second stream is being opened")
	}
}
