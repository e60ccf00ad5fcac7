package fsm

import (
	"errors"
	"slices"
	"testing"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// A client is a user's id and credential, as a node has checked them at some time.
type client struct {
	user uint64
	access.Credential
}

func (by client) sends(c *pb.Command) *pb.Command {
	c.User, c.Token, c.CredentialDigest = by.user, by.Token, by.Digest
	return c
}

func withPassword(t *testing.T, s *State, name string) client {
	follow(t, s, command.SetPassword(name, "hash of "+name))
	u, _ := s.Access().User(name)
	return client{u.ID(), u.PasswordCredential()}
}

func withCertificate(s *State, name string) client {
	u, _ := s.Access().User(name)
	return client{u.ID(), u.NameCredential()}
}

// creates adds a token, and returns its holder.
func (by client) creates(t *testing.T, s *State, name string, kind pb.Token_Kind, owner uint64) client {
	t.Helper()
	follow(t, s, by.sends(command.AddToken(&pb.Token{User: owner, Kind: kind, Name: name, SecretHash: []byte(name)})))
	made, _ := s.Access().Token(s.LastID())
	return client{owner, access.TokenCredential(made)}
}

func passwdAsEtcd(name string) *pb.Command {
	c := command.SetPassword(name, "from etcdctl")
	c.GetChangeAccess().GetSetPassword().AsEtcd = true
	return c
}

// The node that checked a credential, and the leader that proposed its command, may both lag.
func TestCredentialsAreCheckedWhenApplied(t *testing.T) {
	for _, name := range []string{"root", "anna"} {
		s := withUsers(t)
		password, certificate := withPassword(t, s, name), withCertificate(s, name)
		token := password.creates(t, s, "token", pb.Token_KIND_PROGRAM, password.user)
		login := password.creates(t, s, "login", pb.Token_KIND_LOGIN, password.user)
		expect := func(when string, want error, all ...client) {
			t.Helper()
			for i, by := range all {
				if r := applyNewest(restored(t, s), by.sends(put("a", "1"))); !errors.Is(r.Err, want) {
					t.Errorf("%s, %s: client %d got %v, want %v", name, when, i, r.Err, want)
				}
			}
		}
		expect("at first", nil, password, certificate, token, login)
		otherSecret := client{token.user, access.TokenCredential(&pb.Token{Id: token.Token, SecretHash: []byte("other")})}
		expect("with the ids of another backup", access.ErrRevoked, otherSecret, client{3, token.Credential}, client{3, certificate.Credential})
		follow(t, s, command.SetPassword(name, "another"))
		expect("with a new password", access.ErrRevoked, password, login)
		expect("with a new password", nil, token, certificate)
		follow(t, s, command.RevokeTokens(token.Token))
		expect("after the revocation", access.ErrRevoked, token)
	}
}

func TestEtcdPasswordChangeRevokesDerivedTokens(t *testing.T) {
	const program, root, anna = pb.Token_KIND_PROGRAM, 1, 2
	s := withUsers(t)
	password, rootPassword := withPassword(t, s, "anna"), withPassword(t, s, "root")
	parent := password.creates(t, s, "login", pb.Token_KIND_LOGIN, anna).creates(t, s, "from a login", program, anna)
	parent.creates(t, s, "from a revoked token", program, anna)
	password.creates(t, s, "from the password", program, anna)
	follow(t, s, command.RevokeTokens(parent.Token), command.SetPassword("anna", "the thief's"))
	withCertificate(s, "anna").creates(t, s, "from a certificate", program, anna)
	client{}.creates(t, s, "from a node", program, root).creates(t, s, "from root's token", program, anna)
	rootPassword.creates(t, s, "from root's password", program, anna).creates(t, s, "its child", program, anna)
	rootPassword.creates(t, s, "join", pb.Token_KIND_JOIN, root)

	for _, step := range []struct {
		user string
		want []string
	}{
		{"anna", []string{"from a certificate", "from a node", "from root's token", "from root's password", "its child", "join"}},
		{"root", []string{"from a certificate", "from a node", "from root's token"}},
	} {
		s = follow(t, restored(t, s), passwdAsEtcd(step.user))
		var got []string
		for _, token := range s.Access().Tokens() {
			got = append(got, token.GetName())
		}
		if !slices.Equal(got, step.want) {
			t.Errorf("after %s: got the tokens %q, want %q", step.user, got, step.want)
		}
	}
}

func TestEtcdDeletionRevokesDerivedTokens(t *testing.T) {
	const root = 1
	for asEtcd, want := range map[bool]int{false: 1, true: 0} {
		s := follow(t, withUsers(t), command.GrantRole("anna", "root"))
		withPassword(t, s, "anna").creates(t, s, "for another user", pb.Token_KIND_PROGRAM, root)
		deletion := command.DeleteUser("anna")
		deletion.GetChangeAccess().RevokeDerived = asEtcd
		if got := follow(t, s, deletion).Access().Tokens(); len(got) != want {
			t.Errorf("through etcd's API: %t: got the tokens %v, want %d", asEtcd, got, want)
		}
	}
}

func TestEtcdGivesNoPasswordToUserWithout(t *testing.T) {
	s := follow(t, withUsers(t), command.AddUser(&pb.User{Name: "machine", NoPassword: true}))
	for _, step := range []struct {
		change *pb.Command
		want   string
	}{
		{passwdAsEtcd("machine"), ""},
		{passwdAsEtcd("machine"), ""},
		{command.SetPassword("machine", "from keyval"), "from keyval"},
		{passwdAsEtcd("machine"), "from etcdctl"},
	} {
		s = follow(t, restored(t, s), step.change)
		if u, _ := s.Access().User("machine"); u.Password() != step.want {
			t.Errorf("got the password %q, want %q", u.Password(), step.want)
		}
	}
}
