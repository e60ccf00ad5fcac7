package etcdapi

import (
	"context"
	"crypto/tls"
	"net/http"
	"net/url"
)

// ConfigureHTTP2 is like [RouteHTTP2], but asks the middleware in front of [Server.Handler] which
// server takes a connection: the connection passes through it once, as the request "PRI *". That
// request also reaches the certificate hooks of the HTTP API. PerRequest is as in [HTTP2Routes].
//
// Deprecated: Use [RouteHTTP2], which makes up no request.
func ConfigureHTTP2(web *http.Server, perRequest func(*tls.ConnectionState) bool) {
	route(web, perRequest, (*http2Conn).offer)
}

// offer passes the connection's preface through the middleware. It returns the server behind it, or nil if
// the middleware refused.
func (c *http2Conn) offer() *Server {
	c.opener = &http.Request{
		Method: "PRI", RequestURI: "*", URL: &url.URL{Path: "*"}, Proto: "HTTP/2.0", ProtoMajor: 2,
		Header: http.Header{}, Body: http.NoBody, TLS: &c.state, RemoteAddr: c.remoteAddr,
	}
	var taken *Server
	c.handler.ServeHTTP(discardResponse{}, c.opener.WithContext(context.WithValue(c.ctx, offerKey{}, &taken)))
	return taken
}

// offerKey is the context key for where [Server.Handler] stores the server that takes a connection.
type offerKey struct{}

// discardResponse is the ResponseWriter of an offer.
type discardResponse struct{}

func (discardResponse) Header() http.Header         { return http.Header{} }
func (discardResponse) WriteHeader(int)             {}
func (discardResponse) Write(b []byte) (int, error) { return len(b), nil }
