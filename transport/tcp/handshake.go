package tcp

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/internal/peering"
)

// The handshake is one frame each way. The dialer sends a hello and nothing more
// until it has read the reply, so that neither end ever reads past the handshake.
//
//	magic    7 bytes   never a start of HTTP, of TLS, or of a bare Raft RPC
//	version  1 byte    of all that follows
//	kind     1 byte    hello, or a verdict
//	cluster  2 bytes of length, big endian, and the id; may be empty
//	node     likewise
//	want     likewise: the node that the dialer means to reach
//
// In a reply that accepts, want lists the additions to the protocol that the node offers,
// separated by spaces. A dialer needs all of today's, and ignores any that follow.
//
// A dialer that is refused for its cluster sends one more frame, with its own addresses in want, so that
// the node can check whether that cluster lists it.
//
// A dialer may instead ask for the node's HTTP address, which is returned in want. The
// connection then closes.
//
// That request may want a tunnel, with or without checksums. A node that serves such tunnels says
// so, and the connection then belongs to the programs at both ends. Other nodes ignore want.
//
// The magic and version fields are the same in every version, so that different versions
// can at least recognize each other.
const (
	magic   = "\xc1keyval"
	version = 2

	offers = "notices reports checksums"

	wantTunnel        = "tunnel"
	wantCheckedTunnel = "tunnel with checksums"

	prefixLen = len(magic) + 1

	maxFrameLen = prefixLen + 1 + 3*(2+peering.MaxIDLen)
)

const (
	kindHello byte = iota
	kindAccepted
	kindOtherCluster
	kindOtherVersion
	kindOtherNode
	kindWhere
	kindHere
	kindTunnel
)

// untrustedError explains why a peer was rejected, completing a sentence that begins with
// its address. It is caused by the peer, not by the network.
type untrustedError struct {
	reason string

	// otherVersion marks a peer that sent the right magic, and so can read a reply.
	otherVersion bool

	// claims marks a peer of another cluster that would otherwise have been accepted, and that
	// asked for this node by its id.
	claims  bool
	want    string // the id that such a peer asked for
	contact string // of such a peer; see [peering.Contact]

	otherCluster bool // the peer has refused this node for its cluster

	hungUp, silent bool // the peer closed the connection or timed out instead of replying
}

func (e *untrustedError) Error() string { return e.reason }

func untrustedf(format string, args ...any) error {
	return &untrustedError{reason: fmt.Sprintf(format, args...)}
}

type frame struct {
	kind byte
	from peering.Node
	want string
}

func (f frame) encode() []byte {
	b := make([]byte, 0, maxFrameLen)
	b = append(b, magic...)
	b = append(b, version, f.kind)
	for _, id := range []string{f.from.Cluster, f.from.ID, f.want} {
		b = binary.BigEndian.AppendUint16(b, uint16(len(id)))
		b = append(b, id...)
	}
	return b
}

// readFrame reads exactly one frame. It never allocates more than the maximum frame size,
// whatever the peer claims.
func readFrame(r io.Reader) (frame, error) {
	var head [prefixLen]byte
	if n, err := io.ReadFull(r, head[:]); err != nil {
		return frame{}, describeReadError(err, n)
	}
	if string(head[:len(magic)]) != magic {
		return frame{}, &untrustedError{reason: peering.DescribeProtocol(head[:])}
	}
	if v := head[len(magic)]; v != version {
		return frame{}, &untrustedError{
			reason:       fmt.Sprintf("speaks version %d of the handshake, but this node speaks version %d: run the same release of keyval on both", v, version),
			otherVersion: true,
		}
	}
	var f frame
	var kind [1]byte
	if n, err := io.ReadFull(r, kind[:]); err != nil {
		return frame{}, describeReadError(err, prefixLen+n)
	}
	f.kind = kind[0]
	var err error
	if f.from.Cluster, err = readID(r, "cluster"); err != nil {
		return frame{}, err
	}
	if f.from.ID, err = readID(r, "node"); err != nil {
		return frame{}, err
	}
	if f.want, err = readID(r, "wanted node"); err != nil {
		return frame{}, err
	}
	return f, nil
}

func readID(r io.Reader, what string) (string, error) {
	var size [2]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return "", describeReadError(err, prefixLen)
	}
	n := int(binary.BigEndian.Uint16(size[:]))
	if n > peering.MaxIDLen {
		return "", untrustedf("claims a %s id of %d bytes, the limit is %d", what, n, peering.MaxIDLen)
	}
	id := make([]byte, n)
	if _, err := io.ReadFull(r, id); err != nil {
		return "", describeReadError(err, prefixLen)
	}
	if peering.CheckID(what, string(id)) != nil {
		return "", untrustedf("sent a %s id that is not printable text", what)
	}
	return string(id), nil
}

// describeReadError describes an EOF or timeout that came after got bytes.
func describeReadError(err error, got int) error {
	if reason := peering.DescribeReadError(err, got); reason != "" {
		silent := errors.Is(err, os.ErrDeadlineExceeded)
		return &untrustedError{reason: reason, hungUp: !silent, silent: silent}
	}
	return err
}

// introduce is the dialer's half of the handshake. It wants a node by its id, or
// any if want is empty.
func introduce(c io.ReadWriter, self peering.Node, want string) (offered string, err error) {
	if _, err := c.Write((frame{kindHello, self, want}).encode()); err != nil {
		return "", err
	}
	reply, err := readFrame(c)
	if err != nil {
		return "", err
	}
	if reply.kind != kindAccepted && reply.kind != kindOtherCluster && reply.kind != kindOtherNode {
		return "", untrustedf("sent a reply of unknown kind %d", reply.kind)
	}
	if err := self.Reach(reply.from, want); err != nil {
		return "", &untrustedError{reason: err.Error(), otherCluster: reply.kind == kindOtherCluster}
	}
	if err := reply.from.Proven(certificate(c)); err != nil {
		return "", &untrustedError{reason: err.Error()}
	}
	if reply.kind != kindAccepted {
		return "", untrustedf("refuses this node without giving a reason")
	}
	return reply.want, nil
}

// checkOffers returns an error unless a peer offers all that this node uses.
func checkOffers(offered string) error {
	if !strings.HasPrefix(offered+" ", offers+" ") {
		return untrustedf("runs a release that is too old for this node, or its handshake was damaged in transit: upgrade it")
	}
	return nil
}

// receive is the acceptor's half of the handshake. It replies only to a peer that speaks
// the protocol, so other clients learn nothing about this node. http is this node's HTTP
// address, and tunnels says whether it serves them.
func receive(c io.ReadWriter, self peering.Node, http string, tunnels bool) (peering.Node, error) {
	hello, err := readFrame(c)
	verdict := kindAccepted
	var refused *untrustedError
	switch {
	case errors.As(err, &refused) && refused.otherVersion:
		verdict = kindOtherVersion
	case err != nil:
		return peering.Node{}, err
	case hello.kind == kindWhere && isTunnel(hello.want) && tunnels:
		if err := hello.from.Proven(certificate(c)); err != nil {
			return hello.from, &untrustedError{reason: err.Error()}
		}
		if _, err := c.Write((frame{kindTunnel, self, ""}).encode()); err != nil {
			return hello.from, err
		}
		if hello.want == wantCheckedTunnel {
			return hello.from, errCheckedTunnel
		}
		return hello.from, errTunnel
	case hello.kind == kindWhere:
		if _, err := c.Write((frame{kindHere, self, http}).encode()); err != nil {
			return hello.from, err
		}
		return hello.from, errLocated
	case hello.kind != kindHello:
		return peering.Node{}, untrustedf("sent a greeting of unknown kind %d", hello.kind)
	default:
		reason := self.Receive(hello.from, hello.want)
		if reason == nil {
			reason = hello.from.Proven(certificate(c))
		}
		if reason != nil {
			claims := self.ClaimedBy(hello.from, hello.want, certificate(c))
			verdict, err = kindOtherNode, &untrustedError{reason: reason.Error(), claims: claims, want: hello.want}
		}
		if !self.SameCluster(hello.from) {
			verdict = kindOtherCluster
		}
	}
	reply := frame{verdict, self, ""}
	if verdict == kindAccepted {
		reply.want = offers
	}
	if _, werr := c.Write(reply.encode()); werr != nil && err == nil {
		return hello.from, werr
	}
	if errors.As(err, &refused) && refused.claims {
		if last, err := readFrame(c); err == nil && last.kind == kindHere {
			refused.contact = last.want
		}
	} else if err != nil {
		// Closing with unread data resets the connection and may discard the reply, so
		// wait for the peer to close first. The caller's deadline bounds the wait.
		_, _ = io.CopyN(io.Discard, c, int64(maxFrameLen))
	}
	return hello.from, err
}

var _ rafttransport.Locator = (*network)(nil)

// errLocated ends a connection whose peer asked only for this node's HTTP address.
var errLocated = errors.New("the peer was told where this node serves HTTP")

// Locate implements rafttransport.Locator.
func (n *network) Locate(ctx context.Context, target raft.ServerAddress) (string, error) {
	_, http, err := n.layer.locate(ctx, string(target), "")
	return http, err
}

// locate returns the HTTP address of the node at address or, if want names a tunnel that the
// node serves, that tunnel.
func (l *layer) locate(ctx context.Context, address, want string) (tunnel net.Conn, http string, err error) {
	deadline := time.Now().Add(l.limit)
	dialing, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	raw, err := l.dialer(dialing, address)
	if err != nil {
		return nil, "", err
	}
	c, err := l.track(raw, false)
	if err != nil {
		return nil, "", err
	}
	stop := context.AfterFunc(ctx, func() { _ = raw.Close() })
	if err = l.call(c, address, deadline); err == nil {
		http, err = queryHTTPAddr(c, l.self, want)
	}
	if !stop() {
		err = ctx.Err()
	}
	if errors.Is(err, errTunnel) {
		tunnel, err = c.release(want == wantCheckedTunnel)
		return tunnel, "", err
	}
	_ = c.Close() // the exchange is complete
	if err != nil {
		return nil, "", peerError(address, err)
	}
	return nil, http, nil
}

// peerError prefixes err with the peer's address.
func peerError(address string, err error) error {
	if errors.As(err, new(*untrustedError)) {
		return fmt.Errorf("%s %w", address, err)
	}
	return fmt.Errorf("%s: %w", address, err)
}

// queryHTTPAddr asks the node at the other end of c for its HTTP address. The error is errTunnel
// if the node has granted a tunnel instead.
func queryHTTPAddr(c io.ReadWriter, self peering.Node, want string) (string, error) {
	if _, err := c.Write((frame{kindWhere, self, want}).encode()); err != nil {
		return "", err
	}
	reply, err := readFrame(c)
	refused := (*untrustedError)(nil)
	switch {
	case errors.As(err, &refused) && refused.silent:
		return "", untrustedf("did not answer in time: it is not a keyval node and may be an etcd node waiting for HTTP")
	case errors.As(err, &refused) && refused.hungUp:
		return "", untrustedf("hung up when asked for its HTTP address: if it is a keyval node, it uses TLS while this node does not")
	case err != nil:
		return "", err
	case reply.kind == kindTunnel && isTunnel(want):
		if err := reply.from.Proven(certificate(c)); err != nil {
			return "", &untrustedError{reason: err.Error()}
		}
		return "", errTunnel
	case reply.kind != kindHere:
		return "", untrustedf("sent a reply of unknown kind %d", reply.kind)
	case reply.want == "":
		return "", untrustedf("did not report an HTTP address")
	}
	return reply.want, nil
}
