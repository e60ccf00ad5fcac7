package app

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/forkbikash/keyval/apps/keyval/address"
	"github.com/forkbikash/keyval/apps/keyval/authority"
	"github.com/forkbikash/keyval/apps/keyval/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/datadir"
	"github.com/forkbikash/keyval/apps/keyval/membership"
)

// rotatePatience is for a cluster whose members all answer.
const rotatePatience = time.Minute

// certRotate asks as the node whose directory it is given: who can read that has the authority's key.
func (p program) certRotate(c *cli.Context) error {
	if err := cmdline.NoMoreArgs(c, "data directory"); err != nil {
		return err
	}
	dir := c.Args().First()
	if dir == "" {
		return cmdline.Usagef("no data directory: write keyval cert rotate [flags] DIR, with that of a member")
	}
	f := authority.Folder(datadir.SecurityDir(dir))
	if !f.Exists() {
		return cmdline.Usagef("%s has no certificates of a secured cluster: name the data directory of one of its members", dir)
	}
	peers := membership.New(slog.New(slog.DiscardHandler))
	var err error
	if peers.HTTP, err = f.Client(); err != nil {
		return err
	}
	for e := range strings.SplitSeq(cmp.Or(c.String("endpoints"), p.Getenv(cmdline.EndpointsVariable), "localhost:11000"), ",") {
		url, bad := address.URL("http://" + strings.TrimPrefix(strings.TrimPrefix(e, "https://"), "http://"))
		if bad != nil {
			return cmdline.Usagef("-endpoints %q: %w", e, bad)
		}
		addr := strings.TrimPrefix(url, "http://")
		err = peers.Call(c.Context, rotatePatience, http.MethodPost, addr, authority.RotatePath, struct{}{}, &struct{}{})
		if err == nil {
			_, err = fmt.Fprintln(p.Stdout, "the cluster has another certificate authority: log in again with keyval login, and write new join tokens\n"+
				"passwords and other tokens stay valid: if a copy of the founder's directory was lost, revoke the token root.token, too")
			return err
		}
		if refused := (*membership.Refusal)(nil); errors.As(err, &refused) {
			return fmt.Errorf("the authority is not replaced: %s", refused.Why())
		}
		err = fmt.Errorf("%s: %w", addr, address.PlainError(err))
	}
	return err
}
