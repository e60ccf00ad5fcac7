package authority

import (
	"context"
	"time"

	"github.com/forkbikash/keyval/client/api/pinned"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/fsm"
)

// RootUser is the first user of a secured cluster.
const RootUser = "root"

// rootTokenName is the name of the token in root.token, as the token list shows it.
const rootTokenName = "root.token"

// A Leader is the part of the leading node that [Folder.Secure] uses.
type Leader interface {
	Access() *access.Rules
	Propose(ctx context.Context, c *pb.Command) (fsm.Result, error)
}

// Secure enables authentication, and writes a token for the user root to the folder. It can be
// repeated after an interruption, and leaves only one token.
func (f Folder) Secure(ctx context.Context, n Leader) error {
	do := func(c *pb.Command) (id uint64, err error) {
		r, err := n.Propose(ctx, c)
		if err != nil {
			return 0, err
		}
		return r.ID, r.Err
	}
	root, known := n.Access().User(RootUser)
	var err error
	var id uint64
	switch {
	case !known:
		id, err = do(command.AddUser(&pb.User{Name: RootUser, Roles: []string{access.Root}}))
	case !root.IsRoot():
		id = root.ID()
		_, err = do(command.GrantRole(RootUser, access.Root))
	default:
		id = root.ID()
	}
	if err != nil {
		return err
	}
	var before []uint64
	for _, t := range n.Access().Tokens() {
		if t.GetUser() == id && t.GetName() == rootTokenName {
			before = append(before, t.GetId())
		}
	}
	if len(before) > 0 {
		if _, err := do(command.RevokeTokens(before...)); err != nil {
			return err
		}
	}
	secret, hash := credentials.NewSecret()
	token, err := do(command.AddToken(&pb.Token{
		User: id, Kind: pb.Token_KIND_PROGRAM, Name: rootTokenName, SecretHash: hash,
		CreatedMs: time.Now().UnixMilli(),
	}))
	if err != nil {
		return err
	}
	authorities, err := f.authorities()
	if err != nil {
		return err
	}
	login := pinned.Token{Authority: pinned.Fingerprint(authorities[0]), Secret: credentials.FormatToken(token, secret)}
	if err := f.write(rootToken, []byte(login.String()+"\n")); err != nil {
		return err
	}
	if _, err := do(command.Enforce(true)); err != nil {
		return err
	}
	return f.Finish()
}
