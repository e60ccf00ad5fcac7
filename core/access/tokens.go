package access

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// addToken makes room where there are too many: of the user's logins the oldest goes, and of
// all tokens those that have ended, by the clock that made the new one.
func (r *Rules) addToken(t *pb.Token, id uint64) error {
	if t.GetName() != "" {
		if err := CheckName(t.GetName()); err != nil {
			return err
		}
	}
	_, known := r.UserByID(t.GetUser())
	// A node may make tokens for machines before there is any user.
	if !known && (t.GetUser() != 0 || t.GetKind() != pb.Token_KIND_JOIN) {
		return ErrNoUser
	}
	if len(t.GetSecretHash()) == 0 || t.GetKind() == pb.Token_KIND_UNSPECIFIED {
		return ErrNoToken
	}
	if t.GetKind() == pb.Token_KIND_LOGIN {
		r.dropOldestLogin(t.GetUser())
	}
	if len(r.tokens) >= maxTokens {
		r.dropTokens(func(old *pb.Token) bool { return old.GetEndsMs() != 0 && old.GetEndsMs() < t.GetCreatedMs() })
	}
	if len(r.tokens) >= maxTokens {
		return fmt.Errorf("%w: %d tokens; revoke those that nobody needs", ErrTooMany, maxTokens)
	}
	record := proto.CloneOf(t)
	record.Id = id
	// Ids ascend, so it is the last.
	r.tokens = append(slices.Clone(r.tokens), record)
	r.sum += hashToken(record)
	return nil
}

// MayJoin reports whether t is a join token whose owner still has the right to admit nodes. A token
// without an owner was created while every client had that right, and ends when access is enforced.
func (r *Rules) MayJoin(t *pb.Token) bool {
	if t.GetKind() != pb.Token_KIND_JOIN {
		return false
	}
	owner, found := r.UserByID(t.GetUser())
	return t.GetUser() == 0 && !r.enforced || found && owner.Has(pb.Right_RIGHT_MEMBERS)
}

// WithoutUnauthorizedJoins returns r without the join tokens that [Rules.MayJoin] refuses, so that
// granting the right again does not revive them.
func (r *Rules) WithoutUnauthorizedJoins() *Rules {
	ended := func(t *pb.Token) bool { return t.GetKind() == pb.Token_KIND_JOIN && !r.MayJoin(t) }
	if !slices.ContainsFunc(r.tokens, ended) {
		return r
	}
	n := *r
	n.dropTokens(ended)
	return &n
}

func (r *Rules) dropOldestLogin(user uint64) {
	oldest, logins := uint64(0), 0
	for _, t := range r.tokens {
		if t.GetUser() == user && t.GetKind() == pb.Token_KIND_LOGIN {
			if logins++; oldest == 0 {
				oldest = t.GetId()
			}
		}
	}
	if logins >= maxLogins {
		r.dropTokens(func(t *pb.Token) bool { return t.GetId() == oldest })
	}
}

func (r *Rules) dropTokens(drop func(*pb.Token) bool) {
	kept := make([]*pb.Token, 0, len(r.tokens)+1)
	for _, t := range r.tokens {
		if drop(t) {
			r.sum -= hashToken(t)
		} else {
			kept = append(kept, t)
		}
	}
	r.tokens = kept
}

func (r *Rules) useToken(use *pb.UseToken) {
	at, found := findToken(r.tokens, use.GetId())
	if !found || r.tokens[at].GetUsedMs() >= use.GetUsedMs() {
		return
	}
	record := proto.CloneOf(r.tokens[at])
	record.UsedMs = use.GetUsedMs()
	r.sum += hashToken(record) - hashToken(r.tokens[at])
	r.tokens = slices.Clone(r.tokens)
	r.tokens[at] = record
}
