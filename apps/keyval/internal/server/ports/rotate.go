package ports

// This file binds members to their key pairs, and rotates the CA together with those pairs.

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/tick"
	"github.com/forkbikash/keyval/transport/nodecert"
)

const (
	// bindEvery is how often the leader looks for members without a recorded key.
	bindEvery = 500 * time.Millisecond

	// rotateTimeout is enough for each member to take each step.
	rotateTimeout = time.Minute

	// rotateGrace lets requests finish that members sent with their old certificates.
	rotateGrace = time.Second

	// maxReconnect is how long a rotation waits at most for the leader to reconnect to a member.
	maxReconnect = 3 * time.Second
)

// bindKeys records the key that each member presents at its address, while this node leads and
// until ctx is done. After that, not even the holder of the CA key can impersonate the member.
func (c *clusterCA) bindKeys(ctx context.Context) {
	for tick.Wait(ctx, bindEvery) {
		if !c.bindsKeys() {
			continue
		}
		var binding sync.WaitGroup
		for _, m := range c.node.Cluster().Members {
			binding.Go(func() {
				if err := c.bindKey(ctx, m); err != nil {
					c.log.Debug("the key of a member was not recorded", "id", m.ID, "error", err)
				}
			})
		}
		binding.Wait()
	}
}

func (c *clusterCA) bindsKeys() bool { return c.leads() && c.Required() }

// bindOwnKey records the key of a leader that is alone, before another node joins. If the leader has
// replaced its key, that node would find the old one in the log, and refuse the leader for good.
func (c *clusterCA) bindOwnKey(ctx context.Context) error {
	if members := c.node.Cluster().Members; len(members) == 1 && c.bindsKeys() {
		return c.bindKey(ctx, members[0])
	}
	return nil
}

func (c *clusterCA) bindKey(ctx context.Context, m node.Member) error {
	ctx, cancel := context.WithTimeout(ctx, membership.RequestTimeout)
	defer cancel()
	record, _ := c.node.Registry().Member(m.ID)
	current := c.node.State().Encryption().Authority
	var leaf *x509.Certificate
	switch {
	case m.ID == c.id.ID: // a node that is alone may have lost its key, and made another
		leaf = c.https().Server().Certificates[0].Leaf
	case record.GetKey().GetAuthority() == current:
		return nil
	default:
		conn, shown, err := c.dialMember(ctx, m)
		if err != nil {
			return err
		}
		leaf = shown
		_ = conn.Close() // only the handshake was needed
	}
	peer, err := c.credential(leaf)
	// A key from a rotation is recorded only after the rotation is complete.
	if err != nil || peer.Key.GetAuthority() != current || proto.Equal(peer.Key, record.GetKey()) {
		return err
	}
	return c.node.BindKey(ctx, m.ID, m.Incarnation, peer.Key)
}

// dialMember connects to m, and to no other node that answers at its address.
func (c *clusterCA) dialMember(ctx context.Context, m node.Member) (net.Conn, *x509.Certificate, error) {
	conn, err := c.https().dial(ctx, "tcp", m.HTTPAddr)
	if err != nil {
		return nil, nil, err
	}
	leaf := conn.(*tls.Conn).ConnectionState().PeerCertificates[0]
	peer, standing, err := c.standing(leaf)
	if err == nil && (standing < authority.Admitted || peer.ID != m.ID) {
		err = fmt.Errorf("%s does not have the certificate of member %s", m.HTTPAddr, m.ID)
	}
	if err != nil {
		return nil, nil, errors.Join(err, conn.Close())
	}
	return conn, leaf, nil
}

// unwrapRefusal reduces a refusal to the peer's reason, for requests that are not joins.
func unwrapRefusal(err error) error {
	if refused := (*membership.Refusal)(nil); errors.As(err, &refused) {
		return errors.New(refused.Reason())
	}
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return failed.Err // its URL begins with http, although the connection uses TLS
	}
	return err
}

// rotateAuthority moves all members to a new CA, step by step. Every member must take every step,
// so an unreachable member stops the rotation. The cluster then keeps working, and the rotation can
// be started again.
func (c *clusterCA) rotateAuthority(ctx context.Context) error {
	leader, known := c.node.Leader()
	if !known {
		return node.ErrNoLeader
	}
	if leader.ID != c.id.ID {
		return unwrapRefusal(c.cfg.Peers.Call(ctx, rotateTimeout, http.MethodPost, leader.HTTPAddr, authority.RotatePath, struct{}{}, &struct{}{}))
	}
	if c.rotating.Swap(true) {
		return errors.New("a CA rotation is already in progress")
	}
	defer c.rotating.Store(false)
	r, err := c.newRotation()
	if err != nil {
		return err
	}
	steps := []func(context.Context) error{r.prepare, r.replace, r.distrust, r.finish}
	for i, step := range steps {
		if err := step(ctx); err != nil {
			return fmt.Errorf("%w; of %d steps %d are done, and the cluster keeps working: try again once that is resolved, or the member is removed", err, len(steps), i)
		}
	}
	c.log.Info("rotated the cluster's certificate authority", "fingerprint", r.next.Fingerprint())
	return nil
}

// A rotation replaces the CA. The leader pushes the new keys and certificates to the members at
// their recorded addresses; no node hands any of them out in exchange for an old certificate.
type rotation struct {
	ca       *clusterCA
	next     *authority.Authority
	steps    []authority.Key
	members  []node.Member
	requests map[string]authority.Request // by member
}

func (c *clusterCA) newRotation() (*rotation, error) {
	if !c.Required() {
		return nil, errors.New("the cluster is switching between plaintext and TLS: wait until it has finished")
	}
	old, err := c.folder.Authority()
	if err != nil {
		return nil, err
	}
	if old == nil {
		return nil, errors.New("the leader does not have the CA key yet: try again")
	}
	r := &rotation{ca: c, members: c.node.Cluster().Members, requests: map[string]authority.Request{}}
	if r.next, err = old.Successor(); err != nil {
		return nil, err
	}
	r.steps, err = c.folder.Rotation(r.next)
	return r, err
}

// prepare makes the members trust the next CA, and collects their certificate requests.
func (r *rotation) prepare(ctx context.Context) error {
	step := authority.Key{Authorities: r.steps[0].Authorities}
	return r.each(func(m node.Member) (err error) {
		var request authority.Request
		if m.ID == r.ca.id.ID {
			r.ca.changing.Lock()
			defer r.ca.changing.Unlock()
			request, err = r.ca.prepareAuthority(step.Authorities)
		} else {
			err = r.call(ctx, m, authority.PreparePath, step, &request)
		}
		r.requests[m.ID] = request
		return err
	})
}

// replace gives the members their new certificates, and the voters the key.
func (r *rotation) replace(ctx context.Context) error {
	err := r.each(func(m node.Member) (err error) {
		step, member := r.steps[1], nodecert.Node{Cluster: r.ca.id.Cluster, ID: m.ID, Incarnation: m.Incarnation}
		if step.Certificate, err = r.next.IssueMember(r.requests[m.ID], member); err != nil {
			return err
		}
		return r.give(ctx, m, step)
	})
	if err != nil {
		return err
	}
	tick.Sleep(ctx, rotateGrace)
	return ctx.Err()
}

// distrust makes the members trust only the next CA. That closes their older connections, and a leader
// that must reconnect to all its distant followers at once loses its quorum. So the leader comes last,
// and leaves each follower time to reconnect.
func (r *rotation) distrust(ctx context.Context) error {
	var self node.Member
	err := r.each(func(m node.Member) error {
		if m.ID == r.ca.id.ID {
			self = m
			return nil
		}
		began := time.Now()
		if err := r.give(ctx, m, r.steps[2]); err != nil {
			return err
		}
		tick.Sleep(ctx, min(2*time.Since(began), maxReconnect)) // the step needed a new connection too
		return ctx.Err()
	})
	if err != nil {
		return err
	}
	return r.give(ctx, self, r.steps[2])
}

// finish revokes all join tokens, including any created with an old certificate in the meantime,
// and records the new CA. Recording it would drop those tokens too, but they must be gone before the
// last check of the members, so that no node joins after it.
func (r *rotation) finish(ctx context.Context) error {
	if err := r.ca.readBarrier(ctx); err != nil {
		return err
	}
	var ids []uint64
	for _, t := range r.ca.node.Access().Tokens() {
		if t.GetKind() == pb.Token_KIND_JOIN {
			ids = append(ids, t.GetId())
		}
	}
	if len(ids) > 0 {
		if err := r.ca.propose(ctx, command.RevokeTokens(ids...)); err != nil {
			return err
		}
	}
	if err := r.checkMembers(); err != nil {
		return err
	}
	return r.ca.propose(ctx, command.EncryptionStep(required, r.next.Fingerprint()))
}

// each calls take for each member in turn.
func (r *rotation) each(take func(node.Member) error) error {
	for _, m := range r.members {
		if err := r.checkMembers(); err != nil {
			return err
		}
		if err := take(m); err != nil {
			return fmt.Errorf("%s did not accept the new CA: %w", m.ID, err)
		}
	}
	return nil
}

// checkMembers fails if the members or their roles have changed since the rotation began.
func (r *rotation) checkMembers() error {
	now := r.ca.node.Cluster().Members
	if at := slices.IndexFunc(now, func(m node.Member) bool { return m.Joining }); at >= 0 {
		return fmt.Errorf("%s is still joining", now[at].ID)
	}
	same := slices.EqualFunc(now, r.members, func(a, b node.Member) bool {
		return a.Peer == b.Peer && a.Incarnation == b.Incarnation && (a.Role == node.RoleNonvoter) == (b.Role == node.RoleNonvoter)
	})
	if !same {
		return errors.New("the members changed during the rotation: check them with keyval members")
	}
	return nil
}

func (r *rotation) give(ctx context.Context, m node.Member, step authority.Key) error {
	if m.Role == node.RoleNonvoter {
		step.Key = ""
	}
	if m.ID == r.ca.id.ID {
		r.ca.changing.Lock()
		defer r.ca.changing.Unlock()
		return r.ca.takeAuthority(ctx, step)
	}
	return r.call(ctx, m, authority.TakePath, step, &struct{}{})
}

// call sends a step to another member.
func (r *rotation) call(ctx context.Context, m node.Member, path string, step authority.Key, answer any) error {
	client := membership.New(r.ca.log)
	client.HTTP = membership.NewHTTP(func(ctx context.Context, _, _ string) (net.Conn, error) {
		conn, _, err := r.ca.dialMember(ctx, m)
		return conn, err
	})
	return sendStep(ctx, client, m.HTTPAddr, path, step, answer)
}

// sendStep retries a step that the member refuses for lack of a leader. An earlier step may just have
// closed the connection on which the member asks its leader about the sender.
func sendStep(ctx context.Context, client *membership.Client, addr, path string, step authority.Key, answer any) error {
	const attempts, pause = 3, 500 * time.Millisecond
	for attempt := 1; ; attempt++ {
		err := client.Call(ctx, 2*membership.RequestTimeout, http.MethodPost, addr, path, step, answer)
		if !membership.NoLeader(err) || attempt == attempts || !tick.Sleep(ctx, pause) {
			return unwrapRefusal(err)
		}
	}
}

// prepareAuthority returns once both ports trust the given CAs. The caller holds changing.
func (c *clusterCA) prepareAuthority(authorities string) (authority.Request, error) {
	ctx, cancel := context.WithTimeout(context.Background(), membership.RequestTimeout)
	defer cancel()
	request, err := c.folder.Prepare(authorities, c.id.Node, c.cfg.Hosts)
	if err != nil {
		return request, err
	}
	return request, c.useFiles(ctx)
}

// takeAuthority installs k, and returns once both ports use it. The caller holds changing.
func (c *clusterCA) takeAuthority(ctx context.Context, k authority.Key) error {
	ctx, cancel := context.WithTimeout(ctx, membership.RequestTimeout)
	defer cancel()
	if err := c.folder.KeepKey(k); err != nil {
		return err
	}
	return c.useFiles(ctx)
}
