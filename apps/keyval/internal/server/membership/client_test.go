package membership

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"testing"
)

func TestResolve(t *testing.T) {
	client := quietClient()
	client.Self = []string{"10.0.0.2:11000"}
	client.Lookup = func(_ context.Context, _, host string) ([]netip.Addr, error) {
		all := map[string][]string{
			"three.example": {"10.0.0.3", "10.0.0.1", "10.0.0.2"},
			"six.example":   {"2001:db8::2", "2001:db8::1"},
			"both.example":  {"10.0.0.9", "2001:db8::9"},
			"mixed.example": {"::ffff:10.0.0.5", "2001:db8::1", "10.0.0.4"},
		}[host]
		if all == nil {
			return nil, errors.New("no such host")
		}
		var ips []netip.Addr
		for _, a := range all {
			ips = append(ips, netip.MustParseAddr(a))
		}
		return ips, nil
	}
	for name, c := range map[string]struct{ addrs, want []string }{
		"several machines": {[]string{"three.example:11000"}, []string{"10.0.0.1:11000", "10.0.0.3:11000"}},
		"of IPv6":          {[]string{"six.example:1"}, []string{"[2001:db8::1]:1", "[2001:db8::2]:1"}},
		"of both":          {[]string{"mixed.example:1"}, []string{"10.0.0.4:1", "10.0.0.5:1"}},
		"one, in two ways": {[]string{"both.example:1"}, []string{"both.example:1"}},
		"an address":       {[]string{"10.0.0.7:1", "[::1]:2"}, []string{"10.0.0.7:1", "[::1]:2"}},
		"itself":           {[]string{"10.0.0.2:11000"}, nil},
		"not found":        {[]string{"none.example:1"}, []string{"none.example:1"}},
		"named twice":      {[]string{"10.0.0.1:11000", "three.example:11000"}, []string{"10.0.0.1:11000", "10.0.0.3:11000"}},
	} {
		if got := client.Resolve(t.Context(), c.addrs); !slices.Equal(got, c.want) {
			t.Errorf("%s: %q leads to %q, want %q", name, c.addrs, got, c.want)
		}
	}
}

// A name is resolved for each attempt, and all its addresses are tried.
func TestJoinThroughANameThatChanges(t *testing.T) {
	client := quietClient()
	lookups := 0
	client.Lookup = func(context.Context, string, string) ([]netip.Addr, error) {
		lookups++
		if lookups == 1 {
			return nil, errors.New("no such host")
		}
		return []netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")}, nil
	}
	var tried []string
	err := client.Retry(t.Context(), []string{"keyval.example:11000"}, func(addr string) error {
		tried = append(tried, addr)
		if addr == "10.0.0.2:11000" {
			return nil
		}
		return errors.New("nobody is there")
	})
	if want := []string{"keyval.example:11000", "10.0.0.1:11000", "10.0.0.2:11000"}; err != nil || !slices.Equal(tried, want) {
		t.Errorf("tried %q, then %v; want %q", tried, err, want)
	}
}
