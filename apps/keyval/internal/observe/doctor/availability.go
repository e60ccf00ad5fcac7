package doctor

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/pinned"
)

const (
	// maxSilence is how long a member that still follows the leader may go without Raft contact.
	maxSilence = 10 * time.Second
	// reconnectTime is how long the other members may take to reconnect to one that has restarted.
	reconnectTime = 10 * time.Second
)

// judgeResponse reports a member that does not respond to the examination.
func (x *Examination) judgeResponse(r *Report, m *Member) {
	switch {
	case isUnavailable(m.Err):
		r.add("not-ready", m.ID, "running, but not serving requests: %s", FailureReason(m.Err))
	case isThrottled(m.Err):
		r.add("throttled", m.ID, "running, but %s", FailureReason(m.Err))
	case errors.Is(m.Err, errSharedAddress) && (x.running(m) || !x.hasContacts()):
		r.Unknown = append(r.Unknown, Unknown{m.ID, "its state", m.Err.Error()})
	case errors.Is(m.Err, errSharedAddress):
		r.add("no-answer", m.ID, "not responding to the leader")
	case hasStatus(m.Err, http.StatusUnauthorized) && strings.HasPrefix(m.URL, "http://"):
		r.Unknown = append(r.Unknown, Unknown{m.ID, "its state", "a login is not sent to another machine without TLS: run keyval doctor there"})
	case errors.As(m.Err, new(otherClusterError)) && !x.running(m):
		addOtherCluster(r, m.ID, m)
	case m.expiredCertificate() != nil:
		x.addExpired(r, m)
	case x.running(m):
		r.add("http-unreachable", m.ID, "running, but not reachable from here at %s: %s", m.URL, FailureReason(m.Err))
	default:
		r.add("no-answer", m.ID, "not responding at %s: %s", m.URL, FailureReason(m.Err))
		f := r.last()
		switch {
		case errors.As(m.Err, new(x509.UnknownAuthorityError)):
			f.Remedy = "log in with keyval login " + m.URL
		case x.Cluster.ClusterID == "" && errors.Is(m.Err, pinned.ErrOtherAuthority):
			f.Message = "running at " + m.URL + ", but its certificate is not from the CA that the login or the token names"
			f.Remedy = "if the cluster was recreated or has rotated its CA, log in again with keyval login " + m.URL + ", or use a new token; otherwise check the address: the node may be an impostor"
		case x.Cluster.ClusterID == "":
			f.Remedy = "start it, or specify running nodes with -endpoints"
		case isTimeout(m.Err):
			f.Remedy = "check the machine and the log of " + m.ID + ": the process may be frozen, or the machine down or disconnected" +
				ifLost + m.ID
		}
		if w, _ := findWarning(x.Cluster.WarningDetails, api.WarningSilent, m.ID); w.RemovedAfterMS > 0 {
			f.Remedy += fmt.Sprintf("; it is removed automatically after %v", time.Duration(w.RemovedAfterMS)*time.Millisecond)
		}
	}
}

// expiredCertificate returns the certificate whose expiry kept m from being examined, or nil.
func (m *Member) expiredCertificate() *x509.Certificate {
	invalid, ok := errors.AsType[x509.CertificateInvalidError](m.Err)
	// The reason is the same for a certificate that is not valid yet.
	if !ok || invalid.Reason != x509.Expired || invalid.Cert == nil || time.Now().Before(invalid.Cert.NotAfter) {
		return nil
	}
	return invalid.Cert
}

// addExpired reports the expired certificate of m. The other members tell whether the cluster renews it.
func (x *Examination) addExpired(r *Report, m *Member) {
	expired := m.expiredCertificate()
	c := api.Certificate{Port: "http", NotAfter: expired.NotAfter}
	if expired.IsCA {
		c.AuthorityNotAfter = &expired.NotAfter
	}
	c.Renewed = slices.ContainsFunc(x.Members, func(other *Member) bool {
		return other.Diagnostics != nil && slices.ContainsFunc(other.Diagnostics.Certificates, func(c api.Certificate) bool { return c.Renewed })
	})
	judgeCertificate(r, m.ID, c, time.Now())
}

// judgeForeign reports the endpoints that belong to other clusters, unless they are reported as members.
func (x *Examination) judgeForeign(r *Report) {
	for _, f := range x.foreign {
		same := func(m *Member) bool { return errors.Is(m.Err, f.Err) && (m.ID == f.ID || m.URL == f.URL) }
		if !slices.ContainsFunc(x.Members, same) {
			_, addr, _ := strings.Cut(f.URL, "://") // its ID may also be that of a member
			addOtherCluster(r, addr, f)
		}
	}
}

// addOtherCluster reports a node of another cluster. Either cluster may be the one with the current data.
func addOtherCluster(r *Report, name string, m *Member) {
	other, _ := errors.AsType[otherClusterError](m.Err)
	_, addr, _ := strings.Cut(m.URL, "://") // a node's URLs for its peers begin with http, even over TLS
	r.add("state", name, "the node at %s belongs to another cluster, %s, and not to %s", addr, other.id, r.ClusterID)
	r.last().Remedy = "if the address is wrong, correct it; otherwise decide which cluster to keep, stop the nodes of the other, and run keyval rejoin -join ADDR DIR on each"
}

// ifLost ends the remedy for a member that does not respond. The member's ID follows.
const ifLost = "; if it is permanently lost, run keyval members remove "

// judgeContact reports a member that responds over HTTP but is out of contact with the leader.
func (x *Examination) judgeContact(r *Report, m *Member) {
	if x.heard(m) || m.vanished() != "" || m.justStarted() && !m.Status.CaughtUp || !x.hasContacts() {
		return
	}
	leaderless := m.Status.Leader == nil && x.leader() != nil && !m.Joining
	switch silence, known := m.silence(); {
	case known && (leaderless || silence >= maxSilence):
		r.add("unheard", m.ID, "no Raft contact with the leader for %v", silence.Round(time.Second))
	case leaderless:
		r.add("unheard", m.ID, "no Raft contact with the leader since its election")
	}
}

// justStarted reports whether m has started so recently that Raft connections to it may still fail.
func (m *Member) justStarted() bool { return m.Status != nil && m.uptime() < reconnectTime }

func (m *Member) uptime() time.Duration { return time.Duration(m.Status.UptimeSeconds) * time.Second }

func (m *Member) votes() bool { return m.Role == "leader" || m.Role == "voter" }

// hasLeader reports whether a member follows a leader that is not known to be down.
func (x *Examination) hasLeader() bool {
	return slices.ContainsFunc(x.Members, func(m *Member) bool {
		if m.Status == nil || m.Status.Leader == nil {
			return false
		}
		l := x.member(m.Status.Leader.ID)
		return l == nil || x.running(l) || l.raft != probeFailed
	})
}

// judgeQuorum reports whether the cluster can accept writes, and could after another failure.
func (x *Examination) judgeQuorum(r *Report) {
	if !x.hasContacts() && slices.ContainsFunc(x.Members, func(m *Member) bool { return m.votes() && errors.Is(m.Err, errSharedAddress) }) {
		if x.Cluster.Leader == "" { // nothing tells which voters are up
			r.add("no-leader", "", "the member that answers knows no leader")
			r.last().Remedy = "give each member's own address with -endpoints, to see which are up"
		}
		return
	}
	voters := 0
	var missing []string
	var cutOff []*Finding // of voters that run without contact to the leader
	for _, m := range x.Members {
		if !m.votes() {
			continue
		}
		voters++
		if !x.running(m) || m.vanished() != "" {
			missing = append(missing, m.ID)
		} else if i := slices.IndexFunc(r.Findings, func(f Finding) bool { return f.Code == "unheard" && f.Node == m.ID }); i >= 0 {
			cutOff = append(cutOff, &r.Findings[i])
		}
	}
	quorum, up := voters/2+1, voters-len(missing)
	count := fmt.Sprintf("%d of %d voters %s up", up, voters, plural(up, "is", "are"))
	if len(missing) > 0 {
		count += " (missing: " + strings.Join(missing, ", ") + ")"
	}
	blind := !slices.ContainsFunc(x.Members, func(m *Member) bool { return m.Status != nil })
	switch {
	case up < quorum:
		r.add("no-leader", "", "no leader: %s, but a majority is %d", count, quorum)
		if has(r.Findings, "directory-vanished") {
			r.last().Remedy = "restart no node until its data is saved; then put the files back, or restore the backup with the highest revision into a new cluster"
		}
		for i, f := range r.Findings {
			if f.Code == "no-answer" { // removing a member needs a majority
				r.Findings[i].Remedy, _, _ = strings.Cut(f.Remedy, ifLost)
			}
		}
	case !blind && !x.hasLeader():
		r.add("no-leader", "", "no leader elected yet: %s", count)
		r.last().Remedy = "an election takes a few seconds; if this persists, check that the voters can reach each other's Raft addresses"
	case voters > 2 && up == quorum:
		r.add("no-majority-to-spare", "", "%s: %s", count, x.quorumRisk())
	case voters > 2 && up-len(cutOff) == quorum:
		for _, f := range cutOff { // a finding of its own would come before the cause
			f.Message += ": " + x.quorumRisk()
		}
	}
}

// quorumRisk says what it means that the running voters are exactly a majority.
func (x *Examination) quorumRisk() string {
	for _, m := range x.Members {
		if _, behind := x.lagOf(m); behind && m.votes() && x.running(m) {
			return "writes wait until " + m.ID + " has caught up"
		}
	}
	return "one more failure stops all writes"
}

// A port is one of the two addresses at which members probe each other.
type port struct {
	code, name string
	probe      func(api.PeerReach) (addr, failure string)
}

var (
	httpPort = port{"http-unreachable", "HTTP", func(p api.PeerReach) (string, string) { return p.HTTPAddr, p.HTTPError }}
	raftPort = port{"raft-unreachable", "Raft", func(p api.PeerReach) (string, string) { return p.RaftAddr, p.RaftError }}
)

// A link is the result of one member's probe of another.
type link struct {
	from, to, addr, failure string
	raftTimedOut            bool
}

// links returns the probes of running members at p. Members that are down are reported elsewhere.
func (x *Examination) links(p port) (working, broken []link) {
	for _, from := range x.Members {
		if from.Diagnostics == nil || from.vanished() != "" {
			continue
		}
		for _, peer := range from.Diagnostics.Peers {
			to := x.member(peer.ID)
			if to == nil || !x.running(to) || to.vanished() != "" || to.returned || isUnavailable(to.Err) || p.code == raftPort.code && (to.justStarted() || x.receivesSnapshot(to)) {
				continue
			}
			l := link{from: from.ID, to: to.ID, raftTimedOut: peer.RaftTimedOut}
			if l.addr, l.failure = p.probe(peer); l.failure == "" {
				working = append(working, l)
			} else {
				broken = append(broken, l)
			}
		}
	}
	return working, broken
}

// judgeReach reports failed probes, once per member at fault. That is the probed member, unless the
// probing one reaches none of its peers although they reach each other.
func (x *Examination) judgeReach(r *Report, p port) {
	working, broken := x.links(p)
	broken = slices.DeleteFunc(broken, func(l link) bool { // reported as certificate-ended
		return x.member(l.to).expiredCertificate() != nil && strings.Contains(l.failure, "expired")
	})
	for _, m := range x.Members {
		fromM := func(l link) bool { return l.from == m.ID }
		out := filter(broken, fromM)
		othersWork := slices.ContainsFunc(working, func(l link) bool { return l.to != m.ID })
		if len(out) < 2 || !othersWork || slices.ContainsFunc(working, fromM) {
			continue
		}
		r.add(p.code, m.ID, "cannot reach any other member over %s; %s at %s: %s", p.name, out[0].to, out[0].addr, out[0].failure)
		r.last().Remedy = "check the firewall and the network of " + m.ID
		broken = slices.DeleteFunc(broken, fromM)
	}
	for _, m := range x.Members {
		in := filter(broken, func(l link) bool { return l.to == m.ID })
		if len(in) == 0 {
			continue
		}
		var from []string
		for _, l := range in {
			from = append(from, l.from)
		}
		// A probe of the Raft address waits for the member's disk.
		late := p.code == raftPort.code && !slices.ContainsFunc(in, func(l link) bool { return !l.raftTimedOut })
		heard := late && x.heardDespite(m, in)
		if heard && m.slowLog() != "" {
			continue // reported as slow-log
		}
		r.add(p.code, m.ID, "%s cannot reach its %s address %s: %s", list(from), p.name, in[0].addr, in[0].failure)
		switch {
		case heard:
			r.last().Remedy = "heartbeats still arrive, so either a firewall drops new connections, or a write hangs: check the firewalls on the way to that address, and then the disk of " + m.ID
		case late && m.slowLog() != "":
			r.last().Remedy = "a slow disk delays the response: check the disk of " + m.ID + " first, and then the network"
		}
	}
}

// blameTransports replaces the remedy for broken Raft links if the members use different
// transports, which looks like a firewall between them.
func (x *Examination) blameTransports(r *Report) {
	var uses []string
	protocols := map[string]bool{}
	for _, m := range x.Members {
		if m.Status == nil {
			continue
		}
		name := m.Status.Transport
		uses = append(uses, m.ID+" uses "+name)
		if name == "tls" { // tcp has this name once it requires certificates
			name = "tcp"
		}
		protocols[name] = true
	}
	for i, f := range r.Findings {
		if len(protocols) > 1 && (f.Code == raftPort.code || f.Code == "unheard") {
			r.Findings[i].Remedy = "start all nodes with the same -transport: " + list(uses)
		}
	}
}

// heardDespite reports whether m answers the leader's heartbeats, although the leader's probe is
// among the failed ones.
func (x *Examination) heardDespite(m *Member, failed []link) bool {
	leader := x.leader()
	silence, known := m.silence()
	return leader != nil && known && silence < time.Second && slices.ContainsFunc(failed, func(l link) bool { return l.from == leader.ID })
}

func filter[T any](all []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(all), func(v T) bool { return !keep(v) })
}

// list joins names as in "a, b and c".
func list(names []string) string {
	if n := len(names); n > 1 {
		return strings.Join(names[:n-1], ", ") + " and " + names[n-1]
	}
	return strings.Join(names, "")
}

func plural(n int, one, many string) string {
	if n == 1 {
		return one
	}
	return many
}
