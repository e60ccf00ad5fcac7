//go:build long

package kubernetes

import (
	"net"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/dns/dnsmessage"
)

const (
	namespace = "default"
	domain    = namespace + ".svc.cluster.local."

	// nameDelay is how long DNS still returns a name's old address. Kubernetes takes up to half a
	// minute.
	nameDelay = 500 * time.Millisecond

	resolvConf = "nameserver 127.0.0.1\nsearch default.svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5\n"
)

// names is the cluster's DNS server. It listens on each pod's loopback address.
type names struct {
	mu    sync.Mutex
	hosts map[string]net.IP
}

// set points a name below [domain] to an address, or to none, after a delay.
func (n *names) set(name string, ip net.IP) {
	time.AfterFunc(nameDelay, func() { n.put(name, ip) })
}

func (n *names) put(name string, ip net.IP) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.hosts[name+"."+domain] = ip
}

// serve answers until c is closed.
func (n *names) serve(c net.PacketConn) {
	for b := make([]byte, 1500); ; {
		size, from, err := c.ReadFrom(b)
		if err != nil {
			return
		}
		if answer := n.answer(b[:size]); answer != nil {
			_, _ = c.WriteTo(answer, from) // the client retries
		}
	}
}

func (n *names) answer(question []byte) []byte {
	var m dnsmessage.Message
	if m.Unpack(question) != nil || len(m.Questions) != 1 {
		return nil
	}
	q := m.Questions[0]
	n.mu.Lock()
	ip := n.hosts[strings.ToLower(q.Name.String())].To4()
	n.mu.Unlock()
	m.Response, m.Authoritative, m.Additionals = true, true, nil
	if ip == nil {
		m.RCode = dnsmessage.RCodeNameError
	} else if q.Type == dnsmessage.TypeA {
		m.Answers = []dnsmessage.Resource{{
			Header: dnsmessage.ResourceHeader{Name: q.Name, Type: q.Type, Class: q.Class, TTL: 5},
			Body:   &dnsmessage.AResource{A: [4]byte(ip)},
		}}
	}
	answer, err := m.Pack()
	if err != nil {
		return nil
	}
	return answer
}
