package logins_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli/logins"
	"github.com/forkbikash/keyval/client"
)

func login(cluster, token string, endpoints ...string) client.Login {
	return client.Login{ClusterID: cluster, Token: token, Endpoints: endpoints}
}

// tokens returns the tokens in a file, newest first.
func tokens(t *testing.T, file string) (all []string) {
	t.Helper()
	found, err := client.ReadLogins(file)
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range found {
		all = append(all, l.Token)
	}
	return all
}

func keep(t *testing.T, file string, l client.Login, replaces ...string) {
	t.Helper()
	replaced, err := logins.Save(file, l)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, old := range replaced {
		got = append(got, old.Token)
	}
	if !slices.Equal(got, replaces) {
		t.Errorf("the login %s replaced %v, want %v", l.Token, got, replaces)
	}
}

func TestOneLoginForEachCluster(t *testing.T) {
	file := filepath.Join(t.TempDir(), "keyval", "login.json")
	keep(t, file, login("a", "1", "https://a:1", "https://a:2"))
	keep(t, file, login("b", "2", "https://b:1"))
	keep(t, file, login("a", "3", "https://a:3"), "1")
	keep(t, file, login("new", "4", "https://b:1"), "2") // the node was recreated
	if got := tokens(t, file); !slices.Equal(got, []string{"4", "3"}) {
		t.Errorf("got %v, want 4 and 3", got)
	}
	info, err := os.Stat(file)
	if err != nil || os.PathSeparator == '/' && info.Mode().Perm() != 0o600 {
		t.Errorf("got %v, %v, want a file that only its owner can read", info, err)
	}
	all, err := client.ReadLogins(file)
	if err != nil {
		t.Fatal(err)
	}
	if l := logins.Find(all, []string{"https://a:3"}); l == nil || l.Token != "3" {
		t.Errorf("got %v, want the login to that address", l)
	}
	for _, endpoints := range [][]string{nil, {"http://a:3"}, {"https://a:3", "https://b:1"}, {"https://a:4"}} {
		if l := logins.Find(all, endpoints); l != nil {
			t.Errorf("%v would be shown the token for %v", endpoints, l)
		}
	}
	for _, l := range all {
		if err := logins.Remove(file, l); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := os.Stat(file); !os.IsNotExist(err) {
		t.Errorf("the file is left behind: %v", err)
	}
}

// Concurrent updates do not lose each other's logins.
func TestConcurrentLogins(t *testing.T) {
	file := filepath.Join(t.TempDir(), "login.json")
	var all sync.WaitGroup
	for i := range 20 {
		all.Go(func() {
			name := fmt.Sprint(i)
			if _, err := logins.Save(file, login(name, name, name)); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	if got := tokens(t, file); len(got) != 20 {
		t.Errorf("got %d logins, want 20", len(got))
	}
}

func TestSaveFailsWithoutWritableLocation(t *testing.T) {
	blocked := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(blocked, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := logins.Save(filepath.Join(blocked, "login.json"), login("a", "geheim"))
	if err == nil || !strings.Contains(err.Error(), client.LoginVariable) || strings.Contains(err.Error(), "geheim") {
		t.Errorf("got %v, want an error that says where else", err)
	}
}

func TestRefresh(t *testing.T) {
	file := filepath.Join(t.TempDir(), "login.json")
	keep(t, file, login("1", "older", "https://a"))
	keep(t, file, login("2", "newer", "https://x"))
	refresh := func(l client.Login, want ...string) {
		t.Helper()
		if err := logins.Refresh(file, l); err != nil {
			t.Fatal(err)
		}
		all, err := client.ReadLogins(file)
		if err != nil || len(all) != 2 || all[0].Token != "newer" || !slices.Equal(all[1].Endpoints, want) {
			t.Errorf("got %v, %v, want the same default, and the endpoints %v", all, err, want)
		}
	}
	refresh(login("1", "older", "https://a", "https://b"), "https://a", "https://b")
	refresh(login("copy", "older", "https://c"), "https://a", "https://b")
	refresh(login("1", "logged out", "https://c"), "https://a", "https://b")
	if err := os.Chmod(file, 0o400); err != nil {
		t.Fatal(err)
	}
	refresh(login("1", "older", "https://c"), "https://a", "https://b")
}

func TestSaveRepairsModeFromFSGroup(t *testing.T) {
	if os.PathSeparator != '/' {
		t.Skip("files have no group here")
	}
	file := filepath.Join(t.TempDir(), "login.json")
	keep(t, file, login("a", "first", "https://a"))
	if err := os.Chmod(file, 0o660); err != nil {
		t.Fatal(err)
	}
	if _, err := client.ReadLogins(file); err == nil || !strings.Contains(err.Error(), "or keyval login") {
		t.Errorf("got %v, want the advice to log in", err)
	}
	keep(t, file, login("b", "second", "https://b"))
	if got, want := tokens(t, file), []string{"second", "first"}; !slices.Equal(got, want) {
		t.Errorf("got the tokens %q, want %q", got, want)
	}
}
