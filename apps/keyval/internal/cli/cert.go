package cli

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/address"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/certs"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
)

const certHelp = `keyval cert creates certificates: for nodes, to encrypt Raft and HTTP, and for clients, to
authenticate them. Use it if you have no certificate authority (CA) of your own.

Usage:
  keyval cert init [flags] DIR                create a CA in DIR: ca.crt
                                              and its key ca.key
  keyval cert issue [flags] -host HOST DIR    issue a node certificate from the CA
                                              in DIR: HOST.crt and its key HOST.key
  keyval cert issue [flags] -client NAME DIR  issue a client certificate: NAME.crt and NAME.key
  keyval cert rotate [flags] DIR              replace the CA of a secured cluster without
                                              downtime; DIR is a member's data directory
  keyval cert ca [flags] DIR                  print the CA certificate of a secured cluster,
                                              for its clients; DIR is a member's data directory

Flags for issue:
  -host HOST[,NAME...]     the host of the node's Raft address, followed by its other names,
                           such as the host of its HTTP address. Repeat for each node
  -client NAME             the client's name. Repeat for each client
  -out DIR                 where to write the files (default: the CA's directory)

Flags for rotate:
  -endpoints ADDR,...      HTTP addresses of the cluster's nodes (default: localhost:11000)

Flags for init and issue:
  -days N                  how long the certificate is valid (default: 3650 for a CA,
                           otherwise 365)

Common flags:
  -o FORMAT                output format: table or json
  -h, -help                print this text

Existing files are never overwritten. Pass ca.crt and a node's two files to the node with -raft-ca,
-raft-cert and -raft-key. To serve HTTPS, pass the same two files as -http-cert and -http-key. A
running node reloads the files when they change. Use a separate CA for clients, in another
directory, and pass its ca.crt to the nodes with -http-ca. Keep each ca.key secret: anyone who has
it can issue trusted certificates.
`

const (
	authorityDays = 10 * 365
	nodeDays      = 365
	maxDays       = 100 * 365
)

// certCommand is keyval cert.
func (p program) certCommand() *cli.Command {
	days := func(n int) cli.Flag { return &cli.StringFlag{Name: "days", Value: strconv.Itoa(n)} }
	var out output
	format := out.setting()
	action := func(run func(*cli.Context, *output) error) cli.ActionFunc {
		return func(c *cli.Context) error {
			if _, err := cmdline.OneArg(c, "directory"); err != nil {
				return err
			}
			if err := format.Resolve(p.Getenv); err != nil {
				return err
			}
			return run(c, &out)
		}
	}
	return p.Group("cert", "create certificates for Raft and HTTPS", certHelp, []*cli.Command{
		{
			Name:   "init",
			Flags:  []cli.Flag{days(authorityDays), format.Flag()},
			Action: action(p.certInit),
		},
		{
			Name: "issue",
			Flags: []cli.Flag{
				&cli.GenericFlag{Name: "host", Value: new(nodeHosts)},
				&cli.StringSliceFlag{Name: "client"},
				&cli.StringFlag{Name: "out"},
				days(nodeDays),
				format.Flag(),
			},
			Action: action(p.certIssue),
		},
		{
			Name:   "rotate",
			Flags:  []cli.Flag{&cli.StringFlag{Name: "endpoints"}, format.Flag()},
			Action: action(p.certRotate),
		},
		{
			Name:   "ca",
			Flags:  []cli.Flag{format.Flag()},
			Action: action(p.certCA),
		},
	})
}

func (p program) certInit(c *cli.Context, o *output) error {
	dir, valid, err := certArgs(c)
	if err != nil {
		return err
	}
	file, err := certs.CreateAuthority(dir, valid)
	if err != nil {
		return certError(err)
	}
	text := fmt.Sprintf("created the certificate authority %s; issue a certificate for each node with keyval cert issue -host HOST %s", file, dir)
	return o.print(p.Stdout, text, map[string]any{"ca": file})
}

func (p program) certIssue(c *cli.Context, o *output) error {
	dir, valid, err := certArgs(c)
	if err != nil {
		return err
	}
	nodes, clients := *c.Generic("host").(*nodeHosts), c.StringSlice("client")
	if len(nodes)+len(clients) == 0 {
		return cmdline.Usagef("no node or client given: use -host HOST with the host of the node's Raft address, or -client NAME")
	}
	for _, name := range clients {
		if err := cmdline.CheckID(name); err != nil || name == "ca" || strings.Contains(name, ":") {
			return cmdline.Usagef("-client %q is not a valid file name: use letters, digits, dots and dashes, and a name other than ca", name)
		}
	}
	authority, err := certs.OpenAuthority(dir)
	if err != nil {
		return certError(err)
	}
	out := dir
	if c.IsSet("out") {
		out = c.String("out")
	}
	issued := func(base, to string, until time.Time) error {
		text := fmt.Sprintf("%s.crt and %s.key: issued for %s, valid until %s", base, base, to, until.Format(time.DateOnly))
		return o.print(p.Stdout, text, map[string]any{"cert": base + ".crt", "key": base + ".key", "expires": until})
	}
	for _, hosts := range nodes {
		base := filepath.Join(out, fileName(hosts[0]))
		until, err := authority.Issue(base+".crt", base+".key", valid, hosts...)
		if err != nil {
			return certError(err)
		}
		if err := issued(base, "the node at "+strings.Join(hosts, ", "), until); err != nil {
			return err
		}
	}
	for _, name := range clients {
		base := filepath.Join(out, name)
		until, err := authority.IssueClient(base+".crt", base+".key", valid, name)
		if err != nil {
			return certError(err)
		}
		if err := issued(base, "the client "+name, until); err != nil {
			return err
		}
	}
	return nil
}

// certArgs returns the CA's directory and the certificate's lifetime.
func certArgs(c *cli.Context) (dir string, valid time.Duration, err error) {
	if dir = c.Args().First(); dir == "" {
		return "", 0, cmdline.Usagef("no directory: use keyval cert %s [flags] DIR", c.Command.Name)
	}
	var days int
	if err := cmdline.Count(&days, 1, maxDays)(c.String("days")); err != nil {
		return "", 0, cmdline.Usagef("-days %q: %w", c.String("days"), err)
	}
	return dir, time.Duration(days) * 24 * time.Hour, nil
}

// certError turns errors that different arguments would fix into usage errors.
func certError(err error) error {
	if errors.Is(err, os.ErrExist) || errors.Is(err, os.ErrNotExist) {
		return cmdline.Usagef("%w", err)
	}
	return err
}

// nodeHosts holds the host names of each node, one entry per -host flag.
type nodeHosts [][]string

func (n *nodeHosts) String() string { return "" }

// Set adds one node's comma-separated host names.
func (n *nodeHosts) Set(text string) error {
	hosts := strings.Split(text, ",")
	for _, host := range hosts {
		if err := address.CheckHost(host); err != nil {
			return err
		}
	}
	*n = append(*n, hosts)
	return nil
}

// fileName replaces the colons of an IPv6 address, which some systems and programs do not allow in
// file names.
func fileName(host string) string { return strings.ReplaceAll(host, ":", "_") }

// securityFolder returns the certificates in the data directory that is the command's argument.
func securityFolder(c *cli.Context) (authority.Folder, error) {
	dir := c.Args().First()
	if dir == "" {
		return "", cmdline.Usagef("no data directory: use keyval cert %s [flags] DIR with a member's data directory", c.Command.Name)
	}
	f := authority.Folder(datadir.SecurityDir(dir))
	if !f.Exists() {
		if _, err := datadir.Inspect(dir); errors.Is(err, os.ErrPermission) {
			return "", cmdline.Usagef("%w", err)
		}
		if _, err := os.Stat(dir); errors.Is(err, os.ErrNotExist) {
			return "", cmdline.Usagef("%s does not exist: specify a member's data directory", dir)
		}
		return "", cmdline.Usagef("%s does not belong to a secured cluster: specify a member's data directory", dir)
	}
	return f, nil
}

// certCA serves containers, whose image has no other program that prints a file.
func (p program) certCA(c *cli.Context, o *output) error {
	f, err := securityFolder(c)
	if err != nil {
		return err
	}
	text, err := os.ReadFile(f.CA())
	if err != nil {
		return fmt.Errorf("cannot read the CA certificate: %w: try another member", err)
	}
	return o.print(p.Stdout, strings.TrimSpace(string(text)), map[string]any{"pem": string(text)})
}

// rotateTimeout is enough for a cluster whose members all respond.
const rotateTimeout = time.Minute

// certRotate authenticates as the node whose data directory it is given. Anyone who can read that
// directory already has the CA's key.
func (p program) certRotate(c *cli.Context, o *output) error {
	f, err := securityFolder(c)
	if err != nil {
		return err
	}
	peers := membership.New(slog.New(slog.DiscardHandler))
	if peers.HTTP, err = f.Client(); err != nil {
		return err
	}
	for e := range strings.SplitSeq(cmp.Or(c.String("endpoints"), p.Getenv(cmdline.EndpointsVariable), "localhost:11000"), ",") {
		url, bad := address.URL("http://" + strings.TrimPrefix(strings.TrimPrefix(e, "https://"), "http://"))
		if bad != nil {
			return cmdline.Usagef("-endpoints %q: %w", e, bad)
		}
		addr := strings.TrimPrefix(url, "http://")
		err = peers.Call(c.Context, rotateTimeout, http.MethodPost, addr, authority.RotatePath, struct{}{}, &struct{}{})
		if err == nil {
			text := "replaced the certificate authority: log in again with keyval login -ca " + f.CA() + " " + addr + " and a password, and create new join tokens\n" +
				"token files and " + cmdline.TokenVariable + " name the old CA, and no longer work: create new ones for each program, including the nightly backup\n" +
				"passwords and the tokens themselves are not revoked: if a copy of the first node's data directory was exposed, revoke the token in root.token"
			return o.print(p.Stdout, text, map[string]any{"message": text})
		}
		if refused := (*membership.Refusal)(nil); errors.As(err, &refused) {
			return fmt.Errorf("the certificate authority was not replaced: %s", refused.Reason())
		}
		err = fmt.Errorf("%s: %w", addr, address.PlainError(err))
	}
	return err
}
