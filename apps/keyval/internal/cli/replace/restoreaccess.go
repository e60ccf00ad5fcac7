package replace

import (
	"context"
	"strings"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/backup/accessdiff"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
)

// AccessNotCompared is the note for a user who may not read the access rules.
const AccessNotCompared = "users, roles and tokens stay unchanged, and were not compared: that requires the role root"

// NoteAccess prints who gains and loses access.
func NoteAccess(s *session.Session, changes []accessdiff.Change) {
	for _, c := range changes {
		s.Note("access: %v", c)
	}
}

// NoteUnprotected warns if keys that needed a login in source, etcd or a backup, will need none.
func NoteUnprotected(s *session.Session, source string, there, here bool) {
	if there && !here {
		s.Note("%s requires authentication, but this cluster does not: any client can do anything until you run %s", source, s.Command("access enable"))
	}
}

// NoteRevivedCA warns that a rebuilt cluster may have a CA that its predecessor had replaced. former is
// the fingerprint of the predecessor's CA in source, or "" if that is unknown. No backup can tell for
// sure: it names only one CA, and may be older than the replacement.
func NoteRevivedCA(ctx context.Context, s *session.Session, source, former string) error {
	e, err := s.Encryption(ctx)
	// Only a cluster's first CA can derive from a secret. A later one comes with a cross-signed copy.
	if err != nil || strings.Count(e.Authorities, "BEGIN CERTIFICATE") != 1 {
		return err
	}
	current, err := session.AuthorityIn(e.Authorities)
	const remedy = "replace it again with keyval cert rotate DIR on a node's machine"
	switch {
	case err != nil:
		return err
	case former == current:
		s.Note("this cluster has the same CA as the %s; if you replaced that CA later, %s", source, remedy)
	case former == "":
		s.Note("if this cluster was started with the secret of a CA that you had replaced, that secret admits nodes again: %s", remedy)
	default:
		s.Note("warning: the %s's cluster had another CA; if this one was started with that cluster's secret from keyval token new, "+
			"the replaced CA is back, and every machine with the secret can join and read all data: %s", source, remedy)
	}
	return nil
}

// UndoLoginTTL is the lifetime of the login for an undo.
const UndoLoginTTL = 24 * time.Hour
