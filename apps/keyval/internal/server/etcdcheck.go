package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/sizing"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcdcheck"
	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcddata"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/bootstrap"
	"github.com/forkbikash/keyval/core/access"
)

// CheckConversion adds to r what would happen if a node with cfg replaced a member of etcd. It changes
// nothing. If that member runs, it asks its API, with what connect returns. Otherwise it reads the
// member's files, and those in otherDirs, which are of other members.
func CheckConversion(ctx context.Context, cfg Config, otherDirs []string, connect func() (etcddata.Running, error), r *etcdcheck.Report) error {
	s := &server{cfg: cfg, log: r.Logger(slog.LevelWarn)}
	s.limits = findResources(s.log)
	s.openAddon()
	k := &conversionCheck{s, r}
	k.problem(cfg.CheckDir())
	k.problem(s.openSecurity(ctx))
	if log := etcdcheck.Log(cfg.Dir); log != "" && !etcdcheck.InUse(log) || log == "" && datadir.IsDataDir(cfg.Dir) {
		k.stopped(ctx, otherDirs)
	} else {
		k.running(ctx, connect, log != "")
		if len(otherDirs) > 0 {
			k.unchecked("the other data directories, which are read only if this member is stopped")
		}
	}
	return errors.Join(ctx.Err(), s.close())
}

// A conversionCheck runs those steps of a server that precede its first change to the data directory.
type conversionCheck struct {
	*server
	report *etcdcheck.Report
}

// problem reports whether there is one.
func (k *conversionCheck) problem(err error) bool {
	if err != nil {
		k.report.Problems = append(k.report.Problems, err.Error())
	}
	return err != nil
}

func (k *conversionCheck) unchecked(format string, args ...any) {
	k.report.Unchecked = append(k.report.Unchecked, fmt.Sprintf(format, args...))
}

func (k *conversionCheck) differs(format string, args ...any) {
	k.report.Differences = append(k.report.Differences, fmt.Sprintf(format, args...))
}

// open reads the files of a stopped member. It returns nil if there is a problem.
func (k *conversionCheck) open(ctx context.Context, dir string) (c *conversion, moved bool) {
	if log := etcdcheck.Log(dir); log != "" && etcdcheck.InUse(log) {
		k.problem(fmt.Errorf("%s is in use, or cannot be read: stop etcd there, and run the check as its user", dir))
		return nil, false
	}
	files, err := datadir.FindEtcd(dir)
	switch {
	case k.problem(err):
	case files == nil && datadir.IsDataDir(dir):
		k.problem(fmt.Errorf("%s already belongs to keyval, so there is nothing to move", dir))
	case files == nil:
		k.problem(fmt.Errorf("%s holds no data of etcd: name the member's --data-dir", dir))
	default:
		if c, err = k.openConversion(ctx, files); err == nil {
			return c, files.Moved
		}
		k.problem(fmt.Errorf("cannot start from etcd's data in %s: %w", dir, err))
	}
	return nil, false
}

const otherMachines = "the flags, memory and disks of the other members: run the check on each"

// stopped checks the files of stopped members.
func (k *conversionCheck) stopped(ctx context.Context, otherDirs []string) {
	own, moved := k.open(ctx, k.cfg.Dir)
	all := []*conversion{own}
	for _, dir := range otherDirs {
		c, _ := k.open(ctx, dir)
		all = append(all, c)
	}
	if own == nil {
		return
	}
	k.report.Source = "etcd is stopped. Its files were read in " + strings.Join(append([]string{k.cfg.Dir}, otherDirs...), ", ") + "."
	free := datadir.Free(k.cfg.Dir)
	if !moved {
		k.problem(etcdcheck.CheckMovable(k.cfg.Dir))
		k.problem(k.checkCapacity(own, free))
	}
	k.problem(k.takeEtcdMembers(own))
	if len(own.others) > 0 && !k.cfg.ForceNewCluster {
		k.unchecked(otherMachines)
	}
	if k.security != nil {
		if running := k.runningEtcd(ctx, k.etcdPeers); len(running) > 0 {
			k.problem(fmt.Errorf("etcd still runs at %s, and keyval cannot be in one cluster with it: stop etcd on all members", strings.Join(running, ", ")))
		}
	}
	k.describe(k.compareFiles(slices.DeleteFunc(all, func(c *conversion) bool { return c == nil })), free)
}

// compareFiles predicts the bootstrap protocol of members, of which this one is the first. It returns
// the one whose data the cluster would have.
func (k *conversionCheck) compareFiles(all []*conversion) *conversion {
	var nodes []bootstrap.Config
	read := map[uint64]*conversion{}
	for _, c := range all {
		if read[c.from.Self.ID] != nil {
			k.problem(fmt.Errorf("two directories are of member %s: name each member's once", nameOf(c.from.Self)))
			return all[0]
		}
		read[c.from.Self.ID] = c
		nodes = append(nodes, bootstrap.Config{ID: nameOf(c.from.Self), Expect: 1 + len(c.others), Data: c.data, Contradicts: c.contradicts})
	}
	first, why := bootstrap.Predict(nodes)
	founder := all[first]
	switch {
	case k.cfg.ForceNewCluster:
		if founder.data.Supersedes(all[0].data) {
			k.problem(fmt.Errorf("--force-new-cluster: member %s has newer data than this one: use the flag there instead", nameOf(founder.from.Self)))
		}
	case why != "":
		k.problem(errors.New(why))
	case slices.ContainsFunc(all, func(c *conversion) bool { return !c.reaches(founder) || !founder.reaches(c) }):
		k.problem(errors.New("the members' data name different members, because one has missed a change: start etcd on all members once more, until they are up to date"))
	}
	var unread []string
	for _, m := range founder.others {
		if read[m.ID] == nil {
			unread = append(unread, nameOf(m))
		}
	}
	if slices.Sort(unread); len(unread) > 0 {
		k.unchecked("whether %s can join, and which member is the newest: name copies of their directories with --other-data-dirs", strings.Join(unread, " and "))
	}
	for _, m := range append([]etcddata.Member{founder.from.Self}, founder.from.Others...) {
		var term, index uint64
		if c := read[m.ID]; c != nil {
			term, index = c.data.Term, c.data.Index
		}
		k.list(m, term, index, m.ID == founder.from.Self.ID && len(unread) == 0)
	}
	if k.cfg.ForceNewCluster {
		return all[0]
	}
	return founder
}

func nameOf(m etcddata.Member) string { return cmp.Or(m.Name, m.PeerURLs[0]) }

// reaches reports whether a member would greet another at its address.
func (c *conversion) reaches(other *conversion) bool {
	return c == other || slices.ContainsFunc(c.others, func(m etcddata.Member) bool {
		return m.ID == other.from.Self.ID && peerAddr(m) == peerAddr(other.from.Self)
	})
}

func (k *conversionCheck) list(m etcddata.Member, term, index uint64, newest bool) {
	listed := etcdcheck.Member{Name: m.Name, PeerURL: m.PeerURLs[0], Learner: m.Learner, Term: term, Index: index}
	switch {
	case newest:
		listed.Note = "newest"
	case m.Name == "":
		listed.Note = "never started"
	}
	k.report.Members = append(k.report.Members, listed)
	slices.SortStableFunc(k.report.Members, func(a, b etcdcheck.Member) int { return strings.Compare(a.Name, b.Name) })
}

const historyLimit = "keyval keeps old values only up to a quarter of the quota, and less if memory is short: a watch that resumes before those is canceled as compacted"

// describe reports what etcd's data holds and needs.
func (k *conversionCheck) describe(c *conversion, free *uint64) {
	k.warnOfLosses(c)
	memory, disk := c.needs()
	has := func(n uint64) string { return ", and this machine has " + sizeText(n) }
	memoryText, diskText := fmt.Sprintf("the data needs %s, or better %s", sizeText(memory), sizeText(sizing.ForRestore(memory))), "the conversion needs "+sizeText(disk)
	if k.limits.total != 0 {
		memoryText += has(k.limits.total)
	}
	if free != nil {
		diskText += has(*free) + " left"
	}
	rules, revision := c.origin.Access, c.origin.Revision+1
	k.report.Facts = [][2]string{
		{"keys", fmt.Sprintf("%d, at revision %d", c.from.Keys(), revision)},
		{"leases", fmt.Sprint(len(c.leases))},
		{"users", fmt.Sprintf("%d, and authentication is %s", len(rules.Users), map[bool]string{true: "on", false: "off"}[rules.Enforced])},
		{"memory", memoryText},
		{"disk", diskText},
	}
	if k.cfg.ForceNewCluster && len(c.from.Others) > 0 {
		k.unchecked("whether a member that runs keyval has newer data: this one asks when it starts, and then refuses the flag")
		k.differs("with --force-new-cluster, this member continues alone, without the writes that only the others have")
	}
	if oldest := revision - c.origin.Revisions; oldest > 1 {
		k.differs("revisions up to %d count as compacted, so watches must resume after that one", oldest)
	}
	if len(c.leases) > 0 {
		k.differs("leases restart with their full TTL")
	}
	if rules.Enforced {
		k.differs("etcd's tokens end, so clients log in again")
		k.describeAccess(rules)
	}
	if k.cfg.KeepRevisions == 0 && k.cfg.KeepAge == 0 {
		k.differs("etcd keeps every revision until a client compacts it, but %s", historyLimit)
	} else {
		k.differs("whatever --auto-compaction-retention says, %s", historyLimit)
	}
	switch version := c.from.StorageVersion; {
	case version == "":
		k.differs("keyval answers as etcd 3.7 does, and this data is of 3.5 or older: in JSON, an error in a stream has code in place of " +
			"grpc_code and http_code, malformed requests get other errors, and /health has a reason; try your clients with etcd 3.7 or keyval first")
	case strings.HasPrefix(version, "3.6"):
		k.differs("keyval answers as etcd 3.7 does, and this data is of 3.6: read etcd's notes on that upgrade")
	}
	k.differs("the cluster gets a new id, and keys of the v2 API are dropped")
}

// describeAccess lists what etcd allows without a user, but keyval does not.
func (k *conversionCheck) describeAccess(rules access.Records) {
	k.report.Facts = append(k.report.Facts, [2]string{"access", userNames(rules)})
	const grant = "keyval role add monitoring, keyval role grant-permission monitoring -right metrics, and keyval user grant-role NAME monitoring"
	if k.cfg.HTTPS.Clients != "" && !k.cfg.HTTPS.IgnoreNames {
		k.differs("a client certificate whose common name is not a user keeps endpoint health and alarm list, but loses endpoint status, member list, " +
			"every --cluster flag and automatic endpoint sync, transactions without keys, and lease grant, keep-alive, timetolive, list and revoke: " +
			"before the move, create its user with etcdctl user add NAME --no-password, which needs no role")
	}
	k.differs("/metrics on the client URLs needs a user with the metrics permission: scrape --listen-metrics-urls, or after the move run %s", grant)
	k.differs("older releases of etcd allow some calls without any user, such as member list, endpoint status, alarms, leases and compaction: " +
		"these need a user, and compaction and alarm disarm the role root or the settings permission")
}

// running checks a member through etcd's API. hasLog reports whether its log was found.
func (k *conversionCheck) running(ctx context.Context, connect func() (etcddata.Running, error), hasLog bool) {
	if !hasLog {
		k.problem(etcdcheck.CheckLog(k.cfg.Dir))
	}
	api, err := connect()
	var members []etcddata.Status
	if err == nil {
		members, err = api.Survey(ctx)
	}
	if err != nil {
		k.report.Failure = fmt.Errorf("etcd's members and data: %w", loginAdvice(err))
		if !hasLog {
			k.unchecked("the data directory: %s has no log of etcd that this user can read", k.cfg.Dir)
		}
		return
	}
	own := members[0]
	k.report.Source = fmt.Sprintf("etcd %s is running. Member %s was asked through its API.", own.Version, own.Name)
	if own.Name != k.cfg.ID {
		k.problem(fmt.Errorf("the member at this client URL is %s, but --name is %s: give the flags of one member", own.Name, k.cfg.ID))
	}
	k.compareRunning(members)
	if hasLog {
		_, err := datadir.FindEtcd(k.cfg.Dir) // with a log, it opens no file
		k.problem(cmp.Or(err, etcdcheck.CheckMovable(k.cfg.Dir)))
		k.unchecked("etcd's files, which are in use: run the check again once etcd is stopped")
	} else {
		k.unchecked("the data directory and its disk: %s has no log of etcd that this user can read", k.cfg.Dir)
	}
	if len(members) > 1 {
		k.unchecked("whether the members have the same leases and users: once etcd is stopped, --other-data-dirs compares them")
		k.unchecked(otherMachines)
	}
	free := datadir.Free(k.cfg.Dir) // the snapshot may be on the same disk
	c, err := k.download(ctx, api, members)
	if errors.Is(err, etcddata.ErrDownload) {
		k.report.Failure = fmt.Errorf("etcd's data: %w", loginAdvice(err))
	} else if !k.problem(err) {
		k.problem(k.checkCapacity(c, free))
		k.problem(k.takeEtcdMembers(c))
		k.describe(c, free)
	}
}

// loginAdvice adds the remedy if etcd denies access, or does not know the name in a client certificate.
func loginAdvice(err error) error {
	if errors.Is(err, etcddata.ErrDenied) || strings.HasSuffix(err.Error(), "user name not found") {
		return fmt.Errorf("%w: name a user with the role root, with -from-user or -from-cert", etcddata.ErrDenied)
	}
	return err
}

// download prepares the conversion of a temporary snapshot.
func (k *conversionCheck) download(ctx context.Context, api etcddata.Running, members []etcddata.Status) (c *conversion, err error) {
	// That disk may be etcd's, which must not run out of space.
	if free, needed := datadir.Free(os.TempDir()), members[0].SnapshotSize+purgeReserve; free != nil && *free < needed {
		return nil, fmt.Errorf("%w: %s has %s left, but it needs %s: name another directory with TMPDIR", etcddata.ErrDownload, os.TempDir(), sizeText(*free), sizeText(needed))
	}
	dir, err := os.MkdirTemp("", "keyval-etcd-check-")
	if err != nil {
		return nil, fmt.Errorf("%w: %w: name another directory with TMPDIR", etcddata.ErrDownload, err)
	}
	k.onClose(func() error { return os.RemoveAll(dir) })
	c = new(conversion)
	c.from, err = api.Download(ctx, members, dir)
	_ = os.RemoveAll(dir) // where an open file can be removed, even a check that is killed leaves none
	if err != nil {
		return nil, err
	}
	k.onClose(c.close)
	return c, c.prepare(ctx, k.cfg.Settings)
}

// compareRunning lists the members, and compares their hashes with that of the first.
func (k *conversionCheck) compareRunning(members []etcddata.Status) {
	own, newest := members[0], members[0]
	var differ []string
	for _, m := range members[1:] {
		switch {
		case m.Name == "":
		case m.Err != nil:
			k.problem(fmt.Errorf("member %s does not answer (%w), and the move needs every member: start it, or remove it with etcdctl member remove", m.Name, loginAdvice(m.Err)))
		case m.Learner:
			k.unchecked("whether %s has the same keys: a learner does not tell", m.Name)
		case m.HashErr != nil || own.HashErr != nil:
			k.unchecked("whether %s has the same keys: %v", m.Name, loginAdvice(cmp.Or(m.HashErr, own.HashErr)))
		case m.Compacted != own.Compacted:
			k.unchecked("whether %s has the same keys: a compaction is in progress, so run the check again", m.Name)
		case m.Hash != own.Hash:
			differ = append(differ, m.Name)
		}
		if !m.Learner && cmp.Or(cmp.Compare(m.Term, newest.Term), cmp.Compare(m.Index, newest.Index), strings.Compare(newest.Name, m.Name)) > 0 {
			newest = m
		}
	}
	if len(differ) > 0 {
		k.problem(fmt.Errorf("the members have diverged: the keys of %s differ from those of %s: replace the one that etcdctl endpoint hashkv --cluster shows to differ from the majority",
			own.Name, strings.Join(differ, " and ")))
	}
	for _, m := range members {
		k.list(m.Member, m.Term, m.Index, m.ID == newest.ID)
	}
}
