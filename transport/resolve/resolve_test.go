package resolve

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// world is a name server and a network. An address that ends in .9 drops packets, and one that ends in .8
// refuses connections.
type world struct {
	Dialer
	log strings.Builder

	state sync.Mutex
	addrs []netip.Addr // none means that lookups fail
	delay time.Duration
}

type conn struct {
	net.Conn
	address string
}

func (conn) Close() error { return nil }

func inWorld(t *testing.T, test func(w *world)) {
	synctest.Test(t, func(*testing.T) {
		w := new(world)
		w.Logger, w.lookUp = slog.New(slog.NewTextHandler(&w.log, nil)), w.answer
		w.connect = func(ctx context.Context, _, address string) (net.Conn, error) {
			switch {
			case strings.Contains(address, ".9:"):
				<-ctx.Done()
				return nil, ctx.Err()
			case strings.Contains(address, ".8:"):
				return nil, syscall.ECONNREFUSED
			}
			return conn{address: address}, nil
		}
		defer w.Close()
		test(w)
	})
}

func (w *world) set(delay time.Duration, addrs ...string) {
	w.state.Lock()
	defer w.state.Unlock()
	w.delay, w.addrs = delay, nil
	for _, a := range addrs {
		w.addrs = append(w.addrs, netip.MustParseAddr(a))
	}
}

func (w *world) answer(ctx context.Context, _, host string) ([]netip.Addr, error) {
	w.state.Lock()
	addrs, delay := w.addrs, w.delay
	w.state.Unlock()
	select {
	case <-time.After(delay):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if addrs == nil {
		return nil, &net.DNSError{Err: "server misbehaving", Name: host}
	}
	return addrs, nil
}

// want dials for at most 5 s, as the transports do. It expects an address, or a part of the error.
func (w *world) want(t *testing.T, want string, within time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	began := time.Now()
	c, err := w.DialContext(ctx, "tcp", "node.test:1")
	got := fmt.Sprint(err)
	if err == nil {
		got = c.(conn).address
	}
	if took := time.Since(began); !strings.Contains(got, want) || took > within {
		t.Errorf("got %s after %v, want %s within %v", got, took, want, within)
	}
}

func TestDialsWithoutDNS(t *testing.T) {
	for name, delay := range map[string]time.Duration{"refusing": 0, "silent": time.Hour} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.set(0, "192.0.2.1")
				w.want(t, "192.0.2.1:1", 0)
				w.set(delay)
				for range 3 {
					w.want(t, "192.0.2.1:1", patience)
					time.Sleep(2 * lookupLimit)
				}
				w.set(0, "192.0.2.2")
				w.want(t, "192.0.2.2:1", 0)
				if w.Close(); strings.Count(w.log.String(), "cannot resolve") != 1 {
					t.Errorf("got the log %q, want one warning", w.log.String())
				}
			})
		})
	}
}

func TestLookupOutlastsItsDial(t *testing.T) {
	inWorld(t, func(w *world) {
		w.set(6*time.Second, "192.0.2.1")
		w.want(t, "lookup node.test: no answer in time", 5*time.Second)
		w.want(t, "192.0.2.1:1", time.Second)
		w.want(t, "192.0.2.1:1", patience)
		w.want(t, "192.0.2.1:1", 0) // the same lookup is still running
	})
}

func TestFollowsNewAddress(t *testing.T) {
	inWorld(t, func(w *world) {
		w.set(patience/2, "192.0.2.1")
		w.want(t, "192.0.2.1:1", patience)
		w.set(patience/2, "192.0.2.2")
		w.want(t, "192.0.2.2:1", patience)
	})
}

func TestDialDoesNotWaitForAddressThatWasReplaced(t *testing.T) {
	for addr, want := range map[string]string{"192.0.2.1": "192.0.2.1:1", "192.0.2.8": "refused"} {
		inWorld(t, func(w *world) {
			w.set(0, "192.0.2.9")
			time.AfterFunc(time.Second, func() { w.set(0, addr) })
			w.want(t, want, time.Second+2*stagger)
		})
	}
}

func TestRefusalDoesNotWaitForLookup(t *testing.T) {
	inWorld(t, func(w *world) {
		w.set(0, "192.0.2.8")
		w.want(t, "refused", 0)
		w.set(time.Hour)
		w.want(t, "refused", patience)
	})
}

func TestTriesEveryAddress(t *testing.T) {
	inWorld(t, func(w *world) {
		w.set(0, "192.0.2.8", "192.0.2.9", "2001:db8::1")
		w.want(t, "[2001:db8::1]:1", stagger)
		synctest.Wait() // for the lookup that began with the last attempt
		w.set(0, "192.0.2.9")
		w.want(t, "deadline exceeded", 5*time.Second)
	})
}

func TestUnknownNameFails(t *testing.T) {
	inWorld(t, func(w *world) {
		w.want(t, "dial tcp: lookup node.test: server misbehaving", 0)
		w.Close()
		if _, err := w.DialContext(context.Background(), "tcp", "node.test:1"); !errors.Is(err, net.ErrClosed) {
			t.Errorf("after Close: got %v, want %v", err, net.ErrClosed)
		}
	})
}

func TestMemoryIsBounded(t *testing.T) {
	inWorld(t, func(w *world) {
		for i := range maxNames + 1 {
			_, _ = w.DialContext(context.Background(), "tcp", fmt.Sprintf("n%d.test:1", i))
			time.Sleep(time.Second)
		}
		if len(w.names) != maxNames || w.names["n0.test"] != nil {
			t.Errorf("got %d names, want the newest %d", len(w.names), maxNames)
		}
	})
}
