package nodecert_test

import (
	"crypto/x509"
	"net/url"
	"testing"

	"github.com/forkbikash/keyval/transport/nodecert"
)

func TestNames(t *testing.T) {
	for _, want := range []nodecert.Node{
		{ID: "node0"},
		{Cluster: "node21.00ff", ID: "localhost:12000", Incarnation: 1<<64 - 1},
		{Cluster: "a/b?c", ID: "Zürich & Köln = 1", Incarnation: 7},
	} {
		uri, err := url.Parse(want.URI().String())
		if err != nil {
			t.Fatal(err)
		}
		got, named, err := nodecert.Of(&x509.Certificate{URIs: []*url.URL{uri}})
		if err != nil || !named || got != want {
			t.Errorf("%s: got %+v, %v, %v, want %+v", uri, got, named, err, want)
		}
	}
}

func TestNonNodeCertificates(t *testing.T) {
	parse := func(all ...string) *x509.Certificate {
		c := new(x509.Certificate)
		for _, s := range all {
			uri, err := url.Parse(s)
			if err != nil {
				t.Fatal(err)
			}
			c.URIs = append(c.URIs, uri)
		}
		return c
	}
	for name, c := range map[string]*x509.Certificate{"none": parse(), "of another system": parse("spiffe://example.org/db")} {
		if got, named, err := nodecert.Of(c); named || err != nil {
			t.Errorf("%s: got %+v, %v, %v, want no identity", name, got, named, err)
		}
	}
	one := nodecert.Node{ID: "a"}.URI().String()
	for name, c := range map[string]*x509.Certificate{
		"two": parse(one, one), "no id": parse("keyval:node?incarnation=1"), "no incarnation": parse("keyval:node?id=a"),
		"another kind": parse("keyval:person?id=a&incarnation=1"), "a host": parse("keyval://node?id=a&incarnation=1"),
	} {
		if got, named, err := nodecert.Of(c); named || err == nil {
			t.Errorf("%s: got %+v, %v, want an error", name, got, named)
		}
	}
}
