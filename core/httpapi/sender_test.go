package httpapi

import (
	"bufio"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

func basic(name, password string) string {
	return "Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(name+":"+password))
}

// setPassword gives anna one, whose hash costs little.
func (s *secured) setPassword(t testing.TB, password string) {
	t.Helper()
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	s.change(t, command.SetPassword("anna", string(hash)))
}

func TestWhoAsks(t *testing.T) {
	s := newSecured(t)
	s.setPassword(t, "pass:wörd")
	token := strings.TrimPrefix(s.bearer["anna"], "Authorization: Bearer ")
	for name, c := range map[string]struct {
		headers string
		status  int
		says    string
	}{
		"a token":                {s.bearer["anna"], 200, ""},
		"in lower case":          {"Authorization: bearer " + token, 200, ""},
		"a password":             {basic("anna", "pass:wörd"), 200, ""},
		"a cookie":               {sealedCookie(token), 200, ""},
		"nothing":                {"", 401, "keyval login"},
		"the script of a page":   {"Sec-Fetch-Dest: empty", 401, "keyval login"},
		"another cookie":         {"Cookie: a=" + token, 401, "keyval login"},
		"a wrong token":          {s.bearer["anna"] + "x", 401, "is wrong"},
		"a wrong cookie":         {sealedCookie("x"), 401, "is wrong"},
		"a wrong password":       {basic("anna", "password"), 401, "is wrong"},
		"nobody's name":          {basic("carl", "pass:wörd"), 401, "is wrong"},
		"no colon":               {"Authorization: Basic YW5uYQ==", 401, "colon"},
		"no base64":              {"Authorization: Basic anna:password", 401, "base64"},
		"another scheme":         {"Authorization: Digest a=1", 401, "neither Bearer nor Basic"},
		"a wrong token first":    {"Authorization: Bearer x\n" + sealedCookie(token), 401, "is wrong"},
		"somebody else's name":   {s.bearer["ben"] + "\nKeyval-User: 2", 403, "are for the nodes"},
		"nobody's, as a node":    {"Keyval-User: 0", 403, "are for the nodes"},
		"what nodes send":        {s.bearer["anna"] + "\nKeyval-Forwarded-By: n2", 403, "are for the nodes"},
		"a join token elsewhere": {"Authorization: Bearer " + s.joinToken(t), 401, "machines that join"},
	} {
		resp, body := askAs(t, s.atLeader, "GET", "/key/a", c.headers, "")
		if resp.StatusCode != c.status || !strings.Contains(body, c.says) {
			t.Errorf("%s: got %d %s, want %d with %q", name, resp.StatusCode, body, c.status, c.says)
		}
		if challenge := strings.Join(resp.Header["Www-Authenticate"], ""); (c.status == 401) != strings.Contains(challenge, "Bearer") {
			t.Errorf("%s: WWW-Authenticate is %q", name, challenge)
		} else if byItself := strings.Contains(challenge, "Basic"); byItself != (c.status == 401 && !strings.Contains(c.headers, "Sec-Fetch")) {
			t.Errorf("%s: with %q a browser asks for a password by itself: %v", name, challenge, byItself)
		}
		if c.status != 200 && strings.Contains(body, token) {
			t.Errorf("%s: the answer repeats a secret", name)
		}
	}
}

func (s *secured) joinToken(t testing.TB) string {
	secret, hash := credentials.NewSecret()
	root, _ := s.Access().User("root")
	return credentials.FormatToken(s.change(t, command.AddToken(&commandpb.Token{User: root.ID(), Kind: commandpb.Token_KIND_JOIN, SecretHash: hash})).ID, secret)
}

// Whether there is a key is no one's business who may not read it.
func TestRefusalsTellNothing(t *testing.T) {
	s := newSecured(t)
	for _, method := range []string{"GET", "DELETE"} {
		_, there := askAs(t, s.atLeader, method, "/key/b", s.bearer["anna"], "")
		_, missing := askAs(t, s.atLeader, method, "/key/c", s.bearer["anna"], "")
		if strings.ReplaceAll(there, "b", "c") != strings.ReplaceAll(missing, "b", "c") || !strings.Contains(there, `the key \"b\"`) {
			t.Errorf("%s: %s %s", method, there, missing)
		}
	}
}

func TestUnauthorizedNamesLogin(t *testing.T) {
	s := newSecured(t)
	h := New(s.stateNode, Options{})
	defer h.Close()
	for _, tt := range []struct{ scheme, host, want string }{
		{"https", "node0:11000", "keyval login https://node0:11000,"},
		{"https", "$(reboot)", "keyval login URL,"},
		{"http", "node0:11000", "keyval login URL,"},
	} {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, tt.scheme+"://node/key/a", nil)
		r.Host = tt.host
		if h.ServeHTTP(w, r); w.Code != http.StatusUnauthorized || !strings.Contains(w.Body.String(), tt.want) {
			t.Errorf("%+v: got %d %s", tt, w.Code, w.Body)
		}
	}
}

func TestGuessesAreSlowedDown(t *testing.T) {
	s := newSecured(t)
	s.setPassword(t, "right")
	synctest.Test(t, func(t *testing.T) {
		h := New(s.stateNode, Options{Credentials: credentials.NewChecker(credentials.Config{Rules: s.Access})})
		defer h.Close()
		try := func(password string) *httptest.ResponseRecorder {
			return send(h, "GET", "/login", basic("anna", password), "")
		}
		watch := httptest.NewRequest(http.MethodGet, "/watch", nil)
		watch.SetBasicAuth("anna", "right")
		open := h.lastingOf(watch)
		if _, err := open.sender(); err != nil || try("right").Code != http.StatusOK {
			t.Fatalf("the correct password is refused: %v", err)
		}
		var guessing sync.WaitGroup
		defer guessing.Wait()
		for i := range 11 { // five are checked, and six fill the queue
			guessing.Go(func() { try(fmt.Sprint("guess", i)) })
			synctest.Wait()
		}
		w := try("right") // no cache may tell it from a guess
		wantProblem(t, w.Code, w.Header(), w.Body.String(), 429, codeTooManyAttempts)
		if w.Header().Get("Retry-After") == "" {
			t.Error("it does not say when to come back")
		}
		if _, err := open.verify(); err != nil {
			t.Errorf("an open watch ends with %v", err)
		}
		time.Sleep(4 * time.Second)
		if w := try("right"); w.Code != http.StatusOK {
			t.Errorf("after Retry-After the correct password gets %d %s", w.Code, w.Body)
		}
	})
}

// The certificate of a client names a user, if nothing else does.
func TestCertificateUser(t *testing.T) {
	s := newSecured(t)
	o := s.options(s.stateNode)
	o.CertificateUser = func(r *http.Request) (string, bool) { return r.Header.Get("Name"), r.Header["Name"] != nil }
	h := New(s.stateNode, o)
	defer h.Close()
	for headers, status := range map[string]int{
		"Name: anna": 200, "Name: ben": 403, "Name: carl": 401, "": 401, "Name: anna\n" + s.bearer["ben"]: 403,
	} {
		if w := send(h, "GET", "/key/a", headers, ""); w.Code != status {
			t.Errorf("%s: got %d %s, want %d", headers, w.Code, w.Body, status)
		}
	}
}

// A stream begun with a right, or before anybody needed one, ends with it.
func TestStreamLosesRights(t *testing.T) {
	for name, lose := range map[string]func(s *secured, token uint64) *commandpb.Command{
		"the role":  func(*secured, uint64) *commandpb.Command { return command.RevokeRole("carl", "a") },
		"the token": func(_ *secured, token uint64) *commandpb.Command { return command.RevokeTokens(token) },
		"the user":  func(*secured, uint64) *commandpb.Command { return command.DeleteUser("carl") },
	} {
		t.Run(name, func(t *testing.T) {
			s := newSecured(t)
			token := s.addUser(t, "carl", "a")
			c, err := mux.Open(t.Context(), &http.Transport{}, s.atLeader.URL, headerOf(s.bearer["carl"]))
			if err != nil {
				t.Fatal(err)
			}
			defer c.Abort()
			put := mux.Operation{Method: "PUT", Target: "/key/a", Body: []byte("1")}
			read := mux.Operation{Method: "GET", Target: "/key/a", Fields: mux.Fields(nil).With("Accept", api.TypeBytes)}
			for _, want := range []bool{true, false} {
				for _, o := range []mux.Operation{put, read} {
					r, err := c.Do(t.Context(), &o, time.Time{})
					if !want && errors.Is(err, mux.ErrNotBegun) { // the stream has ended already
						continue
					}
					if err != nil || (r.Status == 200) != want {
						t.Errorf("%s: got %d %s, %v, want it served: %v", o.Method, r.Status, r.Body, err, want)
					}
				}
				if want {
					s.change(t, lose(s, token))
				}
			}
		})
	}
}

// A watch ends with the right to it, and tells nothing that came after.
func TestWatchLosesRights(t *testing.T) {
	for name, c := range map[string]struct {
		sends  string
		lose   *commandpb.Command
		status string // empty if it goes on
	}{
		"the role":               {"anna", command.RevokeRole("anna", "a"), `"status":403`},
		"the user":               {"anna", command.DeleteUser("anna"), `"status":401`},
		"when strangers may not": {"nobody", command.Enforce(true), `"status":401`},
		"but whoever is known":   {"anna", command.Enforce(true), ""},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSecured(t)
			if c.lose.GetChangeAccess().GetEnforce() != nil {
				s.change(t, command.Enforce(false))
			}
			fed := &fedSecured{s.stateNode, make(chan struct{})}
			server := serve(t, fed, s.options(s.stateNode))
			r, err := http.NewRequest(http.MethodGet, server.URL+"/watch?prefix=a", nil)
			if err != nil {
				t.Fatal(err)
			}
			r.Header = headerOf(s.bearer[c.sends])
			resp, err := http.DefaultClient.Do(r)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close() //nolint:errcheck // it was only read
			s.change(t, c.lose)
			s.change(t, command.Write(command.Put([]byte("a"), []byte("secret"))))
			close(fed.news)
			lines := bufio.NewScanner(resp.Body)
			for lines.Scan() && !strings.Contains(lines.Text(), "secret") && !strings.Contains(lines.Text(), `"status":`) {
			}
			if text := lines.Text(); !strings.Contains(text, c.status) || strings.Contains(text, "secret") != (c.status == "") {
				t.Errorf("it ends with %q, want %q", text, c.status)
			}
		})
	}
}

// fedSecured tells once that something has changed.
type fedSecured struct {
	stateNode
	news chan struct{}
}

func (f *fedSecured) News() <-chan struct{} {
	select {
	case <-f.news:
		return nil
	default:
		return f.news
	}
}

// A follower that has not heard yet of a user, a right or that access is enforced makes sure
// before it refuses anybody, and before a client hears of it.
func TestFollowerIsBehind(t *testing.T) {
	for _, knowsUsers := range []bool{true, false} {
		for _, c := range []struct{ method, target string }{
			{"PUT", "/key/a"}, {"GET", "/key/a"}, {"GET", "/key/a?consistency=leader"}, {"GET", "/status"},
		} {
			s, behind := newSecured(t), newFake("n2")
			if knowsUsers {
				catchUp(behind.state, s.proposals)
			}
			s.addUser(t, "carl", "a")
			all := s.proposals
			behind.follow(at("n1", s.atLeader))
			behind.barrier = func(_ context.Context, o node.ReadOptions) (time.Duration, error) {
				if o.Consistency == node.ReadLinearizable {
					catchUp(behind.state, all)
				}
				return 0, nil
			}
			n := followingNode{stateNode{behind}}
			server := serve(t, n, s.options(n))
			resp, body := askAs(t, server, c.method, c.target, s.bearer["carl"], "")
			if resp.StatusCode != http.StatusOK && (knowsUsers || resp.StatusCode != http.StatusNotFound) {
				t.Errorf("%s %s, knows users: %v: got %d %s", c.method, c.target, knowsUsers, resp.StatusCode, body)
			}
		}
	}
}

func catchUp(state *fsm.State, commands []*commandpb.Command) {
	index, _ := state.Index()
	for _, c := range commands[min(int(index), len(commands)):] {
		index++
		state.ApplyEntry(entryOf(index, c), nil)
	}
}

func entryOf(index uint64, c *commandpb.Command) fsm.Entry {
	return fsm.Entry{Index: index, Term: 7, Version: command.Version, Commands: []*commandpb.Command{c}}
}
