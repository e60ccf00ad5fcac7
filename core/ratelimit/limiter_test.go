package ratelimit

import (
	"errors"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

var anna, ben = Client{User: 1}, Client{User: 2}

// A client that sends continuously is served at its limit, and others are unaffected.
func TestPerSecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Limiter
		limits := Limits{PerSecond: 10}
		served, begun := 0, time.Now()
		for time.Since(begun) < time.Minute {
			p, err := l.Begin(anna, Request, limits)
			var exceeded *ExceededError
			switch {
			case err == nil:
				served++
				p.End()
			case !errors.As(err, &exceeded) || exceeded.After <= 0 || exceeded.After > time.Second/10:
				t.Fatalf("it was refused with %#v", err)
			default:
				time.Sleep(exceeded.After)
			}
		}
		if served < 600 || served > 611 {
			t.Errorf("in a minute %d requests were served, want 600 and the first ten", served)
		}
		if _, err := l.Begin(ben, Request, limits); err != nil {
			t.Errorf("another client gets %v", err)
		}
	})
}

func TestAtOnce(t *testing.T) {
	var l Limiter
	limits := Limits{AtOnce: 2}
	begin := func(kind Kind) (Place, bool) {
		p, err := l.Begin(anna, kind, limits)
		return p, err == nil
	}
	first, _ := begin(Request)
	begin(Request)
	if _, ok := begin(Request); ok {
		t.Error("there was a third place")
	}
	if got := l.Refused(); got != 1 {
		t.Errorf("got %d refusals, want 1", got)
	}
	if _, ok := begin(Watch); !ok {
		t.Error("requests take the places of watches")
	}
	first.End()
	if _, ok := begin(Request); !ok {
		t.Error("a place that was given back is not there")
	}
	if _, ok := begin(Request); ok {
		t.Error("a place was given back once, and taken twice")
	}
	limits = Limits{}
	if p, ok := begin(Request); !ok || p != (Place{}) {
		t.Error("without limits, requests are counted")
	}
}

// A changed limit applies from the next request on.
func TestLimitChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Limiter
		serve := func(perSecond uint64) (served int) {
			time.Sleep(time.Minute)
			for {
				if _, err := l.Begin(anna, Request, Limits{PerSecond: perSecond}); err != nil {
					return served
				}
				served++
			}
		}
		for _, perSecond := range []uint64{5, 50, 1} {
			if got := serve(perSecond); got != int(perSecond) {
				t.Errorf("with %d a second, %d are served at once", perSecond, got)
			}
		}
	})
}

// Clients with many addresses cannot fill the memory, and no client is forgotten while it is still
// counted.
func TestClientsAreForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Limiter
		limits := Limits{PerSecond: 1, AtOnce: 1}
		if _, err := l.Begin(anna, Watch, limits); err != nil {
			t.Fatal(err)
		}
		for i := range 100 * sweepFrom {
			if i%sweepFrom == 0 {
				time.Sleep(2 * time.Second)
			}
			from := netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(i >> 16), byte(i >> 8), byte(i)}), 32)
			p, err := l.Begin(Client{From: from}, Request, limits)
			if err != nil {
				t.Fatal(err)
			}
			p.End()
		}
		if n := len(l.clients); n > 3*sweepFrom {
			t.Errorf("%d clients are remembered", n)
		}
		if _, err := l.Begin(anna, Watch, limits); err == nil {
			t.Error("a watch that is open was forgotten")
		}
	})
}

func BenchmarkLimiter(b *testing.B) {
	for name, limits := range map[string]Limits{"off": {}, "on": {PerSecond: 1 << 30, AtOnce: 100}} {
		b.Run(name, func(b *testing.B) {
			var l Limiter
			for b.Loop() {
				p, err := l.Begin(anna, Request, limits)
				if err != nil {
					b.Fatal(err)
				}
				p.End()
			}
		})
	}
}
