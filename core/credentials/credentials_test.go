package credentials

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

func hashOf(t testing.TB, password string) string {
	t.Helper()
	hash, err := Hash(t.Context(), password)
	if err != nil {
		t.Fatal(err)
	}
	return hash
}

// rules change as those of a cluster do.
type rules struct {
	*access.Rules
	next uint64
}

func (r *rules) change(t testing.TB, c *pb.Command) (id uint64) {
	t.Helper()
	r.next++
	changed, _, err := r.Change(c.GetChangeAccess(), r.next)
	if err != nil {
		t.Fatal(err)
	}
	r.Rules = changed
	return r.next
}

func TestPasswords(t *testing.T) {
	for _, password := range []string{"a", " with spaces ", "пароль", "pass:word", strings.Repeat("x", 4096)} {
		hash := hashOf(t, password)
		if err := CheckHash(hash); !matches(hash, password) || err != nil {
			t.Errorf("%.20q does not match its hash %s: %v", password, hash, err)
		}
		if matches(hash, password+"x") {
			t.Errorf("another password matches the hash of %.20q", password)
		}
	}
	if !matches(hashOf(t, "caf\u00e9"), "cafe\u0301") {
		t.Error("the same word from another keyboard is another password")
	}
	for _, password := range []string{"", strings.Repeat("x", 4097)} {
		if _, err := Hash(t.Context(), password); !errors.Is(err, ErrPassword) {
			t.Errorf("%d bytes gave %v", len(password), err)
		}
	}
	old, err := bcrypt.GenerateFromPassword([]byte("from etcd"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	if !matches(string(old), "from etcd") || CheckHash(string(old)) != nil {
		t.Error("a password from etcd does not match")
	}
}

// The parameters of a hash determine the server's cost, so expensive ones are refused.
func TestExpensiveHashesAreRefused(t *testing.T) {
	good := hashOf(t, "a")
	for name, hash := range map[string]string{
		"empty":     "",
		"plain":     "password",
		"memory":    strings.Replace(good, "m=19456", "m=4000000", 1),
		"passes":    strings.Replace(good, "t=2", "t=4000000", 1),
		"no passes": strings.Replace(good, "t=2", "t=0", 1),
		"more":      strings.Replace(good, "p=1", "p=1,x=1", 1),
		"version":   strings.Replace(good, "v=19", "v=16", 1),
		"cut":       good[:len(good)-30],
		"bcrypt":    "$2a$31$" + strings.Repeat("a", 53),
	} {
		if hash == good || CheckHash(hash) == nil {
			t.Errorf("%s: %q is taken", name, hash)
		}
	}
}

func TestCheckedPasswordsAreRemembered(t *testing.T) {
	r := &rules{Rules: &access.Rules{}}
	r.change(t, command.AddUser(&pb.User{Name: "anna", Password: hashOf(t, "first")}))
	r.change(t, command.AddUser(&pb.User{Name: "machine"}))
	c := NewChecker(Config{Rules: func() *access.Rules { return r.Rules }})
	here := netip.MustParseAddr("127.0.0.1")
	log := func(name, password string, want error) {
		t.Helper()
		if u, err := c.Password(t.Context(), name, password, here); !errors.Is(err, want) || err == nil && u.Name() != name {
			t.Errorf("%s with %q gave %v, %v, want %v", name, password, u, err, want)
		}
	}
	log("anna", "first", nil)
	over, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := c.Password(over, "anna", "first", here); err != nil {
		t.Errorf("the second time it waits: %v", err)
	}
	log("anna", "second", ErrInvalid)
	log("nobody", "first", ErrInvalid)
	log("machine", "", ErrInvalid)
	r.change(t, command.SetPassword("anna", hashOf(t, "second")))
	log("anna", "first", ErrInvalid)
	log("anna", "second", nil)
}

// A program that starts sends many requests at once. They are one attempt.
func TestConcurrentChecksCountAsOneAttempt(t *testing.T) {
	r := &rules{Rules: &access.Rules{}}
	r.change(t, command.AddUser(&pb.User{Name: "anna", Password: hashOf(t, "right")}))
	c := NewChecker(Config{Rules: func() *access.Rules { return r.Rules }})
	var all sync.WaitGroup
	for range 100 {
		all.Go(func() {
			if _, err := c.Password(t.Context(), "anna", "right", netip.MustParseAddr("127.0.0.1")); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
}

func TestTokens(t *testing.T) {
	now := time.Now()
	r := &rules{Rules: &access.Rules{}}
	r.change(t, command.AddRole(&pb.Role{Name: "ops", Rights: []pb.Right{pb.Right_RIGHT_MEMBERS}}))
	anna := r.change(t, command.AddUser(&pb.User{Name: "anna", Roles: []string{"ops"}}))
	used := 0
	c := NewChecker(Config{
		Rules: func() *access.Rules { return r.Rules }, Now: func() time.Time { return now },
		Used: func(uint64, time.Time) { used++ },
	})
	add := func(kind pb.Token_Kind, ends time.Time) string {
		secret, hash := NewSecret()
		return FormatToken(r.change(t, command.AddToken(&pb.Token{User: anna, Kind: kind, SecretHash: hash, EndsMs: ends.UnixMilli()})), secret)
	}
	program, join := add(pb.Token_KIND_PROGRAM, now.Add(2*time.Hour)), add(pb.Token_KIND_JOIN, now.Add(time.Hour))
	for range 3 {
		if u, tok, err := c.Token(program); err != nil || u.Name() != "anna" || tok.GetKind() != pb.Token_KIND_PROGRAM {
			t.Fatalf("a token gave %v, %v, %v", u, tok, err)
		}
	}
	if used != 1 {
		t.Errorf("the use of a token was told %d times", used)
	}
	if _, _, err := c.Token(join); !errors.Is(err, ErrJoinOnly) {
		t.Errorf("a machine's token gave %v", err)
	}
	if _, err := c.JoinToken(join); err != nil {
		t.Error(err)
	}
	r.change(t, command.RevokeRole("anna", "ops"))
	if _, err := c.JoinToken(join); !errors.Is(err, ErrInvalid) {
		t.Errorf("a join token whose owner lost the right: got %v, want ErrInvalid", err)
	}
	if _, err := c.JoinToken(program); !errors.Is(err, ErrInvalid) {
		t.Errorf("a program's token lets a machine join: %v", err)
	}
	for _, wrong := range []string{"", "kv", program + "x", program[:len(program)-1], strings.Replace(program, "kv_", "kv_0", 1) + "_"} {
		if _, _, err := c.Token(wrong); !errors.Is(err, ErrInvalid) {
			t.Errorf("%q gave %v", wrong, err)
		}
	}
	now = now.Add(2 * time.Hour)
	if _, _, err := c.Token(program); !errors.Is(err, ErrExpired) {
		t.Errorf("once it has ended, a token gave %v", err)
	}
	id, _, _ := ParseToken(program)
	r.change(t, command.RevokeTokens(id))
	if _, _, err := c.Token(program); !errors.Is(err, ErrInvalid) {
		t.Errorf("once revoked, a token gave %v", err)
	}
}

func BenchmarkChecker(b *testing.B) {
	r := &rules{Rules: &access.Rules{}}
	anna := r.change(b, command.AddUser(&pb.User{Name: "anna", Password: hashOf(b, "right")}))
	secret, hash := NewSecret()
	tok := FormatToken(r.change(b, command.AddToken(&pb.Token{User: anna, Kind: pb.Token_KIND_PROGRAM, SecretHash: hash})), secret)
	c := NewChecker(Config{Rules: func() *access.Rules { return r.Rules }})
	here := netip.MustParseAddr("127.0.0.1")
	b.Run("password", func(b *testing.B) {
		for b.Loop() {
			if _, err := c.Password(b.Context(), "anna", "right", here); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("token", func(b *testing.B) {
		for b.Loop() {
			if _, _, err := c.Token(tok); err != nil {
				b.Fatal(err)
			}
		}
	})
}

// Checks of the same name and password are shared, and so is their outcome.
func TestColonsDoNotMixUpUsers(t *testing.T) {
	if c := NewChecker(Config{}); c.mac(&attempt{name: "a", password: "b:c"}) == c.mac(&attempt{name: "a:b", password: "c"}) {
		t.Error(`the user "a:b" shares a check with the user "a"`)
	}
}
