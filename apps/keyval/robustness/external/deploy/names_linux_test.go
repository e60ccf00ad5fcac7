//go:build long

package deploy

import (
	"net"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/dns/dnsmessage"
)

const (
	namespace = "keyval"
	domain    = namespace + ".svc.cluster.local."

	// nameDelay is how long DNS still returns a name's old address. Kubernetes takes up to half a
	// minute.
	nameDelay = 500 * time.Millisecond

	resolvConf = "nameserver 127.0.0.1\nsearch " + namespace + ".svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5\n"
)

// names is the cluster's DNS server. It listens on each pod's loopback address.
type names struct {
	ttl time.Duration // of each pod's cache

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

type cacheEntry struct {
	ip      net.IP
	expires time.Time
}

// lookup caches the names of pods, even those that do not exist. A service's name is not cached,
// because here it leads to a pod, and in Kubernetes to an address that stays.
func (n *names) lookup(name string, cache map[string]cacheEntry) net.IP {
	n.mu.Lock()
	defer n.mu.Unlock()
	isService := !strings.Contains(strings.TrimSuffix(name, "."+domain), ".")
	if isService || time.Until(cache[name].expires) <= 0 {
		cache[name] = cacheEntry{n.hosts[name].To4(), time.Now().Add(n.ttl)}
	}
	return cache[name].ip
}

// serve answers until c is closed.
func (n *names) serve(c net.PacketConn) {
	cache := map[string]cacheEntry{}
	for b := make([]byte, 1500); ; {
		size, from, err := c.ReadFrom(b)
		if err != nil {
			return
		}
		if answer := n.answer(b[:size], cache); answer != nil {
			_, _ = c.WriteTo(answer, from) // the client retries
		}
	}
}

func (n *names) answer(question []byte, cache map[string]cacheEntry) []byte {
	var m dnsmessage.Message
	if m.Unpack(question) != nil || len(m.Questions) != 1 {
		return nil
	}
	q := m.Questions[0]
	ip := n.lookup(strings.ToLower(q.Name.String()), cache)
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
