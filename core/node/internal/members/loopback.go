package members

import (
	"context"
	"net"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/client/api"
)

// checkForwarding refuses a new node that could not forward requests to this leader, because the leader's
// HTTP address is loopback and the node is on another machine.
func (mg *Manager) checkForwarding(ctx context.Context, r JoinRequest) error {
	if is, _ := loopback(mg.cfg.HTTPAddr); !is {
		return nil
	}
	if known := mg.record(r.ID); known != nil && (r.Incarnation == 0 || r.Incarnation == known.GetIncarnation()) {
		return nil // a member must be able to update its record
	}
	// Among members with etcd's flags, which have peer URLs, only another such node forwards through Raft's port.
	if mg.cfg.SharedHTTPAddrs && (r.PeerURLs != "" || mg.cfg.Self().PeerURLs == "") {
		return nil
	}
	host, _, err := net.SplitHostPort(r.RaftAddr)
	if err != nil {
		return nil //nolint:nilerr // the address of another transport
	}
	own, _, _ := net.SplitHostPort(mg.cfg.RaftAddr)
	if is, _ := loopback(r.HTTPAddr); is && host == own || !isRemote(ctx, host) { // behind NAT, no interface has that address
		return nil
	}
	return refuse(api.RefusedInvalid, "node %s at %s cannot reach this leader's HTTP address %s, which is loopback: restart %s with a -haddr or -haddr-adv that other machines can reach",
		r.ID, r.RaftAddr, mg.cfg.HTTPAddr, mg.cfg.ID)
}

// isRemote reports whether host is known to be another machine.
func isRemote(ctx context.Context, host string) bool {
	ips, err := net.DefaultResolver.LookupIP(ctx, "ip", host)
	if err != nil || slices.ContainsFunc(ips, net.IP.IsLoopback) {
		return false
	}
	own, err := net.InterfaceAddrs()
	return err == nil && !slices.ContainsFunc(own, func(a net.Addr) bool {
		prefix, ok := a.(*net.IPNet)
		return ok && slices.ContainsFunc(ips, prefix.IP.Equal)
	})
}

// loopback reports whether addr is a host:port with a loopback host. known is false for other forms
// of address, which belong to other transports.
func loopback(addr string) (is, known bool) {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return false, false
	}
	if strings.EqualFold(host, "localhost") {
		return true, true
	}
	ip := net.ParseIP(host)
	return ip != nil && ip.IsLoopback(), ip != nil
}
