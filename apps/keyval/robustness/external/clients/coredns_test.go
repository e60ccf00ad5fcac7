//go:build long

package clients

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/coredns/caddy"
	"github.com/coredns/coredns/core/dnsserver"
	_ "github.com/coredns/coredns/plugin/bind"
	_ "github.com/coredns/coredns/plugin/etcd"
	"github.com/miekg/dns"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// TestCoreDNS checks that CoreDNS answers queries from keys that are stored in keyval.
func TestCoreDNS(t *testing.T) {
	t.Parallel()
	c := start(t, 3)
	for key, value := range map[string]string{
		"/skydns/test/keyval/web/a": `{"host":"192.0.2.1","port":80}`,
		"/skydns/test/keyval/web/b": `{"host":"192.0.2.2","port":8080}`,
	} {
		c.put(t, key, value)
	}
	addr := serveDNS(t, fmt.Sprintf("etcd {\n endpoint %s\n}", strings.Join(c.nodes.Endpoints(), " ")))

	answer := ask(t, addr, "web.keyval.test.", dns.TypeA)
	var hosts []string
	for _, r := range answer {
		hosts = append(hosts, r.(*dns.A).A.String())
	}
	if len(hosts) != 2 || hosts[0] == hosts[1] || !strings.HasPrefix(hosts[0], "192.0.2.") {
		t.Errorf("the addresses of web are %v", hosts)
	}
	for _, r := range ask(t, addr, "b.web.keyval.test.", dns.TypeSRV) {
		if port := r.(*dns.SRV).Port; port != 8080 {
			t.Errorf("the port of b is %d", port)
		}
	}

	await(t, "delete a", func(ctx context.Context) error {
		_, err := c.Delete(ctx, "/skydns/test/keyval/web/a")
		return err
	})
	if answer := ask(t, addr, "web.keyval.test.", dns.TypeA); len(answer) != 1 || answer[0].(*dns.A).A.String() != "192.0.2.2" {
		t.Errorf("without a, web is %v", answer)
	}
}

// serveDNS starts CoreDNS for the zone keyval.test with a plugin, and returns its address.
func serveDNS(t *testing.T, plugin string) string {
	t.Helper()
	addr := harness.Addr(t)
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		t.Fatal(err)
	}
	caddy.Quiet, dnsserver.Quiet = true, true
	server, err := caddy.Start(caddy.CaddyfileInput{
		Contents:       fmt.Appendf(nil, "keyval.test:%s {\n bind 127.0.0.1\n %s\n}", port, plugin),
		ServerTypeName: "dns",
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := server.Stop(); err != nil {
			t.Error(err)
		}
	})
	return addr
}

// ask repeats a query until it is answered, because a datagram may be lost.
func ask(t *testing.T, addr, name string, kind uint16) (answer []dns.RR) {
	t.Helper()
	await(t, "CoreDNS answers for "+name, func(ctx context.Context) error {
		r, _, err := new(dns.Client).ExchangeContext(ctx, new(dns.Msg).SetQuestion(name, kind), addr)
		if err != nil {
			return err
		}
		if r.Rcode != dns.RcodeSuccess {
			return fmt.Errorf("it says %s", dns.RcodeToString[r.Rcode])
		}
		answer = r.Answer
		return nil
	})
	return answer
}
