package credentials

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

const hashTime = 30 * time.Millisecond

func bcryptHash(cost int) string { return fmt.Sprintf("$2a$%02d$%s", cost, strings.Repeat("a", 53)) }

// address returns the nth of many IPv6 networks.
func address(n int) netip.Addr {
	return netip.MustParseAddr(fmt.Sprintf("2001:db8:%x:%x::1", n>>16, n&0xffff))
}

// A site is a checker whose hashes take virtual time. Anna's password is "right".
type site struct {
	*Checker
	rules   *rules
	guesses atomic.Int64 // answered with ErrInvalid
	hashes  atomic.Int64
}

func newSite(t *testing.T) *site {
	t.Helper()
	s := &site{rules: &rules{Rules: &access.Rules{}}}
	hash := argon{memory: memoryKiB, passes: passes, lanes: lanes, salt: []byte("some salt"), hash: make([]byte, hashBytes)}.String()
	s.rules.change(t, command.AddUser(&pb.User{Name: "anna", Password: hash}))
	s.Checker = NewChecker(Config{Rules: func() *access.Rules { return s.rules.Rules }})
	s.matches = func(against, password string) bool {
		s.hashes.Add(1)
		time.Sleep(hashTime)
		return against == hash && password == "right"
	}
	return s
}

// A target gives the name and the address of the nth guess.
type target func(n int) (name string, from netip.Addr)

func oneName(int) (string, netip.Addr)         { return "anna", address(0) }
func twentyNames(n int) (string, netip.Addr)   { return fmt.Sprint("user", n%20), address(0) }
func newNames(n int) (string, netip.Addr)      { return fmt.Sprint("user", n), address(0) }
func someAddresses(n int) (string, netip.Addr) { return "anna", address(1 + n%50) }
func newAddresses(n int) (string, netip.Addr)  { return "anna", address(1 + n) }
func allNew(n int) (string, netip.Addr)        { return fmt.Sprint("user", n), address(1 + n) }

// guess has clients send wrong passwords until the test ends. They ignore Retry-After.
func (s *site) guess(t *testing.T, clients int, next target) {
	var n atomic.Int64
	var running sync.WaitGroup
	for range clients {
		running.Go(func() {
			for t.Context().Err() == nil {
				i := int(n.Add(1))
				name, from := next(i)
				if _, err := s.Password(t.Context(), name, fmt.Sprint("wrong", i), from); errors.Is(err, ErrInvalid) {
					s.guesses.Add(1)
				}
				time.Sleep(250 * time.Millisecond)
			}
		})
	}
	t.Cleanup(func() {
		running.Wait()
		time.Sleep(time.Second) // hashes that have begun
	})
}

// logIn fails the test unless Anna's first try succeeds within a virtual time.
func (s *site) logIn(t *testing.T, from netip.Addr, within time.Duration) {
	t.Helper()
	start := time.Now()
	if _, err := s.Password(t.Context(), "anna", "right", from); err != nil || time.Since(start) > within {
		t.Errorf("the correct password got %v after %s, want success within %s", err, time.Since(start), within)
	}
}

func TestCorrectPasswordIsAcceptedDuringGuessing(t *testing.T) {
	for _, tt := range []struct {
		name    string
		clients int
		target  target
		before  bool // Anna has logged in from her address before
		within  time.Duration
	}{
		{"one client guesses her name at her address", 1, oneName, false, 6 * time.Second},
		{"the same after a login", 1, oneName, true, 6 * time.Second},
		{"one client guesses new names at her address", 1, newNames, false, 4 * time.Second},
		{"eight clients do", 8, newNames, false, 18 * time.Second},
		{"many clients do, after a login", 50, newNames, true, 0},
		{"many clients guess twenty names at her address", 50, twentyNames, false, 2 * time.Second},
		{"fifty other addresses guess her name", 50, someAddresses, false, 2 * time.Second},
		{"ever new addresses guess her name, after a login", 50, newAddresses, true, 0},
		{"ever new addresses guess new names", 50, allNew, false, 2 * time.Second},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSite(t)
				if tt.before {
					s.logIn(t, address(0), hashTime)
				}
				s.guess(t, tt.clients, tt.target)
				time.Sleep(time.Minute)
				if tt.within > 0 {
					tt.within += hashTime
				}
				s.logIn(t, address(0), tt.within)
			})
		})
	}
}

func TestGuessingIsSlow(t *testing.T) {
	const period = 2 * time.Minute
	for _, tt := range []struct {
		name   string
		target target
		most   int64
	}{
		{"one name from one address", oneName, 5 + 40},
		{"one name from one IPv6 network", func(n int) (string, netip.Addr) {
			return "anna", netip.MustParseAddr(fmt.Sprintf("2001:db8::%x", n&0xffff))
		}, 5 + 40},
		{"many names from one address", newNames, 30 + 60},
		{"one name from many addresses", newAddresses, 30 + 60},
		{"many names from many addresses use one processor", allNew, int64(period/hashTime) + hashingSlots},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSite(t)
				s.guess(t, 40, tt.target)
				time.Sleep(period)
				if guesses, hashes := s.guesses.Load(), s.hashes.Load(); hashes > tt.most || guesses > hashes || guesses < tt.most*3/4 {
					t.Errorf("%d guesses were answered and %d hashed in %s, want nearly %d", guesses, hashes, period, tt.most)
				}
			})
		})
	}
}

// A client that gives up on every guess that is not accepted at once learns nothing from the cache.
func TestCacheDoesNotSpeedUpGuessing(t *testing.T) {
	for name, from := range map[string]netip.Addr{"her address": address(0), "another address": address(1)} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSite(t)
				s.logIn(t, address(0), hashTime)
				try := func(password string) error {
					ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
					defer cancel()
					_, err := s.Password(ctx, "anna", password, from)
					return err
				}
				for i := range 100 {
					_ = try(fmt.Sprint("wrong", i))
				}
				if try("right") == nil {
					t.Error("guess 101 was accepted within a second")
				}
				time.Sleep(time.Second)
			})
		})
	}
}

func TestRepeatedWrongPasswordCountsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		for range 100 {
			if _, err := s.Password(t.Context(), "anna", "old", address(0)); !errors.Is(err, ErrInvalid) {
				t.Fatalf("got %v, want %v", err, ErrInvalid)
			}
		}
		if got := s.hashes.Load(); got != 1 {
			t.Errorf("it was hashed %d times, want 1", got)
		}
		s.logIn(t, address(0), hashTime)
	})
}

func TestSharedCheckOutlivesFirstRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		for i := range perPair.burst {
			_, _ = s.Password(t.Context(), "anna", fmt.Sprint("wrong", i), address(0))
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		go func() { _, _ = s.Password(ctx, "anna", "right", address(0)) }()
		synctest.Wait()
		s.logIn(t, address(0), perPair.every+hashTime)
	})
}

func TestFullQueueRefusesAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.guess(t, 20, oneName)
		synctest.Wait()
		start := time.Now()
		var slow *ThrottledError
		if _, err := s.Password(t.Context(), "anna", "right", address(0)); !errors.As(err, &slow) || slow.After != perPair.every || time.Since(start) > 0 {
			t.Errorf("got %v after %s, want to be told at once to retry in %s", err, time.Since(start), perPair.every)
		}
	})
}

func TestFloodOfKeysIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimiter(perPair)
		fail := func(key uint64) {
			b := l.bucket(key)
			if err := b.take(t.Context(), false); err != nil {
				t.Fatal(err)
			}
			b.settle(false)
		}
		for range perPair.burst {
			fail(0)
		}
		for key := range uint64(5 * maxBuckets) {
			fail(1 + key)
		}
		if len(l.buckets) > maxBuckets || l.hasToken(0) {
			t.Errorf("%d buckets, and the guessing key has a token: %t; want at most %d, and false", len(l.buckets), l.hasToken(0), maxBuckets)
		}
	})
}

func TestFailedLoginsDoTheSameWork(t *testing.T) {
	r := &rules{Rules: &access.Rules{}}
	native := hashOf(t, "right")
	users := map[string]string{
		"native": native, "other argon2id": strings.Replace(native, "t=2", "t=3", 1), "no password": "",
		"bcrypt 4": bcryptHash(4), "bcrypt 10": bcryptHash(10), "also bcrypt 10": bcryptHash(10), "bcrypt 14": bcryptHash(14),
		"bad salt": "$2a$10$" + strings.Repeat("!", 53),
	}
	c := NewChecker(Config{Rules: func() *access.Rules { return r.Rules }})
	var work []string
	c.matches = func(hash, _ string) bool {
		if h, err := parse(hash); err == nil {
			work = append(work, fmt.Sprintf("argon2id %d %d %d", h.memory, h.passes, h.lanes))
		} else if cost, err := bcrypt.Cost([]byte(hash)); err == nil && hash != users["bad salt"] {
			work = append(work, fmt.Sprint("bcrypt ", cost))
		}
		return false
	}
	workFor := func(name string) []string {
		work = nil
		if _, err := c.Password(t.Context(), strings.ReplaceAll(name, " ", "-"), "wrong", address(0)); !errors.Is(err, ErrInvalid) {
			t.Fatalf("%s: got %v, want %v", name, err, ErrInvalid)
		}
		slices.Sort(work)
		return work
	}
	want := []string{"argon2id 19456 2 1"}
	if got := workFor("unknown"); !slices.Equal(got, want) {
		t.Errorf("without users: hashed with %q, want %q", got, want)
	}
	names := []string{"unknown"}
	for name, hash := range users {
		r.change(t, command.AddUser(&pb.User{Name: strings.ReplaceAll(name, " ", "-"), Password: hash}))
		names = append(names, name)
	}
	want = append(want, "argon2id 19456 3 1", "bcrypt 10", "bcrypt 14", "bcrypt 4")
	for _, name := range names {
		if got := workFor(name); !slices.Equal(got, want) {
			t.Errorf("%s: hashed with %q, want %q", name, got, want)
		}
	}
}

// bcrypt reports a mismatch only after it has done the work.
func TestBcryptDecoyIsHashed(t *testing.T) {
	if err := bcrypt.CompareHashAndPassword([]byte(decoyOf(bcryptHash(4))), []byte("a")); !errors.Is(err, bcrypt.ErrMismatchedHashAndPassword) {
		t.Errorf("got %v, want a mismatch", err)
	}
}

func TestDecoysAreBounded(t *testing.T) {
	r := &rules{Rules: &access.Rules{}}
	for i := range uint32(20) {
		r.change(t, command.AddUser(&pb.User{Name: fmt.Sprint("user", i), Password: argon{memory: 64 + i, passes: 1, lanes: 1}.decoy()}))
	}
	if got := new(decoys).of(r.Rules); len(got) != maxArgonDecoys {
		t.Errorf("got %d decoys, want %d", len(got), maxArgonDecoys)
	}
}
