//go:build linux && long

package operator

// This file has what only a secured round does.

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

// access has the credentials that a secured cluster has ever issued.
type access struct {
	secret string   // from which it is founded
	roots  []string // the token of root from each founding
	token  string   // the one that the operator and the clients use; empty until it is known

	admins []admin // all but the last have left
	// announced has the users whom a command has named since the last check, as gaining or keeping access.
	announced map[string]bool
}

// admin is a user with the role root.
type admin struct{ name, token, tokenID string }

// adminPrefix begins the name of each admin.
const adminPrefix = "admin-"

func (c *cluster) securityFile(name string) string {
	return filepath.Join(c.nodes[0].Dir, "security", name)
}

// readRootToken reads the token that a new secured cluster has written.
func (c *cluster) readRootToken() error {
	if !c.secured || c.token != "" {
		return nil
	}
	text, err := os.ReadFile(c.securityFile("root.token"))
	if err == nil {
		c.token = strings.TrimSpace(string(text))
		c.roots = append(c.roots, c.token)
	}
	return err
}

// logIn finds the token of root that a restore has left valid. The clients must be paused.
func (c *cluster) logIn() {
	if !c.secured {
		return
	}
	at := slices.IndexFunc(c.roots, c.accepts)
	if at < 0 {
		c.fail("%s accepts no token of root", c.name)
	}
	c.token = c.roots[at]
}

// accepts reports whether a token can read the data.
func (c *cluster) accepts(token string) (accepted bool) {
	kv, err := client.New(c.endpoints(), client.Options{Token: token})
	c.must(err)
	defer kv.Close()
	c.await("an answer to a token", func() error {
		_, _, err := kv.Count(c.t.Context(), client.Prefix(newestKey), client.Linearizable())
		if accepted = err == nil; errors.Is(err, client.ErrUnauthorized) || errors.Is(err, client.ErrForbidden) {
			return nil
		}
		return err
	})
	return accepted
}

// replaceAdmin revokes the access of the current admin, and adds another. So each backup, and each node
// that is down, has access that is revoked later.
func (c *cluster) replaceAdmin() {
	if !c.secured {
		return
	}
	kv, ctx := c.connect(), c.t.Context()
	defer kv.Close()
	if n := len(c.admins); n > 0 {
		c.revoke(kv, c.admins[n-1])
	}
	var a admin
	c.await("a new admin", func() error {
		c.names++
		name := fmt.Sprint(adminPrefix, c.name, c.names)
		if err := kv.AddUser(ctx, api.NewUser{Name: name, Roles: []string{"root"}}); err != nil {
			return err
		}
		token, err := kv.AddToken(ctx, api.NewToken{User: name, Name: "laptop"})
		pin, _, _ := strings.Cut(c.token, ".")
		a = admin{name, pin + "." + token.Secret, token.ID}
		return err
	})
	if c.admins = append(c.admins, a); !c.accepts(a.token) {
		c.fail("%s refuses the new token of %s", c.name, a.name)
	}
}

// revoke ends an admin's access in one of the usual ways, unless a restore has done so.
func (c *cluster) revoke(kv *client.Client, a admin) {
	ctx := c.t.Context()
	ways := []func() error{
		func() error { return kv.DeleteUser(ctx, a.name) },
		func() error { return kv.RevokeToken(ctx, a.tokenID) },
		func() error { return kv.RevokeRole(ctx, a.name, "root") },
	}
	c.record("%s loses access to %s", a.name, c.name)
	c.await("the revocation of "+a.name, func() error {
		if err := ways[slices.Index(c.admins, a)%len(ways)](); err != nil && c.accepts(a.token) {
			return err
		}
		return nil
	})
	delete(c.announced, a.name)
}

var announcement = regexp.MustCompile(`(?m)^keyval: access: user (\S+) (?:gains|keeps): `)

// noteAnnounced records whom a command has named. A dry run is no substitute for the command itself.
func (c *cluster) noteAnnounced(r result) {
	if strings.Contains(r.line, "-dry-run") {
		return
	}
	for _, m := range announcement.FindAllStringSubmatch(r.output, -1) {
		c.announced[m[1]] = true
	}
}

// checkAccess verifies that no admin who has left, and none of the other cluster, has access unless a
// command said so. The operator then deletes their accounts.
func (c *cluster) checkAccess(kv *client.Client) {
	if !c.secured {
		return
	}
	var users []api.User
	c.await("the users", func() (err error) {
		users, err = kv.Users(c.t.Context())
		return err
	})
	for _, u := range users {
		at := slices.IndexFunc(c.admins, func(a admin) bool { return a.name == u.Name })
		if !strings.HasPrefix(u.Name, adminPrefix) || at == len(c.admins)-1 {
			continue
		}
		if strings.HasPrefix(u.Name, adminPrefix+c.other().name) || at >= 0 && c.accepts(c.admins[at].token) {
			if !c.announced[u.Name] {
				c.fail("%s has access to %s that was revoked or never granted, and no command said so", u.Name, c.name)
			}
			c.t.Logf("seed %d, %s: %s has access, as announced", c.seed, c.step, u.Name)
		}
		c.await("the deletion of "+u.Name, func() error {
			err := kv.DeleteUser(c.t.Context(), u.Name)
			if refused, ok := errors.AsType[*client.Error](err); ok && refused.Status == http.StatusNotFound {
				return nil // an attempt had an unknown outcome
			}
			return err
		})
	}
	clear(c.announced)
}

// restoreAccess restores the users from before an admin left, and undoes that.
func restoreAccess(c *cluster) {
	f := c.backUp()
	c.replaceAdmin()
	u := c.replace(f.keys, false, "keyval restore -access -save %s "+f.path)
	if c.secured && !c.accepts(c.admins[len(c.admins)-2].token) {
		c.fail("the restore has not brought back the backup's admin")
	}
	c.check()
	c.replaceAdmin()
	c.undo(u)
}

// importFlags returns the flags with which an import reads this cluster.
func (c *cluster) importFlags() string {
	flags := "-from-etcd " + pick(c.rand, c.nodes...).Endpoint()
	if !c.secured {
		return flags
	}
	password, user := c.newPath("password"), c.admins[len(c.admins)-1].name
	c.must(os.WriteFile(password, []byte("correct horse battery staple"), 0o600))
	c.succeed("keyval user passwd -password-file %s %s", password, user)
	return fmt.Sprintf("%s -from-ca %s -from-user %s -from-password-file %s", flags, c.securityFile("ca.crt"), user, password)
}

// trust returns the TLS configuration and the bearer token for clients other than keyval's.
func (c *cluster) trust() (config *tls.Config, bearer string) {
	ca, err := os.ReadFile(c.securityFile("ca.crt"))
	c.must(err)
	config = &tls.Config{RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS12}
	config.RootCAs.AppendCertsFromPEM(ca)
	_, bearer, _ = strings.Cut(c.token, ".")
	return config, bearer
}
