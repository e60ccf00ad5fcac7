package history

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
	"github.com/forkbikash/keyval/client/api"
)

const (
	// purgeWait is how long keyval purge waits for the members. A large state takes longer.
	purgeWait = 10 * time.Second
	purgePoll = 100 * time.Millisecond
)

// awaitPurge waits until the members have removed an acknowledged purge's versions from their files,
// and names those that have not. That is no error, because they finish on their own.
func awaitPurge(ctx context.Context, s *session.Session) {
	const check = "keyval status -all -o json shows purge_pending until a member has finished"
	ctx, cancel := context.WithTimeout(ctx, purgeWait+2*session.StatusTimeout)
	defer cancel()
	c, err := s.Members(ctx)
	if err != nil {
		s.Note("cannot tell whether the members' files still hold the purged versions: %v; %s", err, check)
		return
	}
	var urls []string
	for _, m := range c.Members {
		urls = append(urls, session.MemberURL(c, m))
	}
	var index uint64 // of the purge or later; 0 until the leader has answered
	for end := time.Now().Add(purgeWait); ; time.Sleep(purgePoll) {
		answers, errs := s.Ask(ctx, urls)
		if at := slices.IndexFunc(answers, func(a api.Status) bool { return a.Node.State == "leader" }); index == 0 && at >= 0 {
			index = answers[at].AppliedIndex
		}
		unfinished, working := unfinishedPurges(c.Members, answers, errs, index)
		if len(unfinished) > 0 && working && time.Now().Before(end) && ctx.Err() == nil {
			continue
		}
		for i, a := range answers {
			if errs[i] == nil && a.CannotScrub {
				s.Note("warning: the log store of %s, %s, cannot erase deleted entries, so its files may still hold the purged versions: move to another store with keyval log migrate, and prune the old log", c.Members[i].ID, a.LogStore)
			}
			if errs[i] == nil && a.Usage != nil && a.Usage.EtcdBytes > 0 {
				s.Note("%s still has etcd's files, which may hold the purged versions: delete member/etcd in its data directory", c.Members[i].ID)
			}
			if errs[i] == nil && a.Usage != nil && a.Usage.SetAsideBytes > 0 {
				s.Note("%s has files that keyval rejoin set aside, which may hold the purged versions: on its machine, keyval doctor DIR says whether the folder set-aside is safe to delete", c.Members[i].ID)
			}
		}
		if len(unfinished) > 0 {
			s.Note("the purged versions may still be in the files of %s: each member removes them on its own when it can; %s", strings.Join(unfinished, ", "), check)
		}
		return
	}
}

// unfinishedPurges describes the members that have not finished the purges up to index, and reports
// whether any of them answers.
func unfinishedPurges(members []api.Member, answers []api.Status, errs []error, index uint64) (unfinished []string, working bool) {
	for i, m := range members {
		var why string
		switch a := answers[i]; {
		case errs[i] != nil:
			why = session.Silence(errs[i])
		case index == 0:
			why = "the leader does not answer"
		case a.AppliedIndex < index:
			why = "is behind the leader"
		case a.PurgePending:
			why = "has not finished"
		default:
			continue
		}
		unfinished, working = append(unfinished, fmt.Sprintf("%s (%s)", m.ID, why)), working || errs[i] == nil
	}
	return unfinished, working
}

// noteArchivedVersions says how long each archive keeps what was just purged. An archiver takes a base
// after a purge, and prunes every hour.
func noteArchivedVersions(ctx context.Context, s *session.Session) {
	archives, err := s.Archives(ctx)
	if err != nil {
		s.Note("cannot tell whether an archive still holds the purged versions: %v; keyval doctor lists the archives", err)
	}
	for _, a := range archives {
		if a.Started.IsZero() {
			s.Note("the archive %s of an earlier cluster may hold the purged versions until you delete that cluster's folder", a.Name)
			continue
		}
		if a.Earlier.ClusterID != "" {
			s.Note("the archive %s holds the purged versions indefinitely, because its pruning waits while it has entries that this cluster lacks: restore those, or give them up with keyval archive verify -accept-loss URL; keyval archive prune URL -before now deletes without waiting, once its archiver has stored a base; the folders of earlier clusters stay until you delete them", a.Name)
			continue
		}
		until := time.Now().Add(time.Duration(a.KeepSeconds)*time.Second + time.Hour)
		s.Note("the archive %s still holds the purged versions until about %s, or longer if its archiver stops: to remove them now, with every earlier restore point, wait until its archiver has stored a base, and run keyval archive prune URL -before now; the folders of earlier clusters stay until you delete them", a.Name, session.ZonedTime(until))
	}
}
