package server

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/backend"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/shellword"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/identity"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/rejoin"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/tick"
	"github.com/forkbikash/keyval/storage/guard"
)

// mayAutoRejoin reports whether the node tries to set its data aside after it failed with err.
func (c Config) mayAutoRejoin(err error) bool {
	return c.AutoRejoin && !c.InMemory() && provesDamage(err)
}

// adviseRejoin adds the remedy to an error that proves damage, unless it has one. A log store knows none.
func (c Config) adviseRejoin(err error) error {
	if c.InMemory() || !provesDamage(err) || hasRemedy(err) {
		return err
	}
	return fmt.Errorf("%w: run keyval rejoin %s to join again as a new member; if no other member is left, save what is readable with keyval log backup", err, shellword.Quote(c.Dir))
}

// hasRemedy reports whether the text of an error that proves damage already says what to do.
func hasRemedy(err error) bool {
	var advised interface{ Remedy() string }
	return errors.As(err, &advised) || errors.Is(err, node.ErrDamaged) || errors.Is(err, datadir.ErrDamagedMarker)
}

// provesDamage reports whether err means that the contents of the node's files are wrong. A failing disk,
// a missing permission and a newer format prove nothing about them.
func provesDamage(err error) bool {
	is := func(target error) bool { return errors.Is(err, target) }
	damage := []error{guard.ErrDamaged, node.ErrDamaged, fsm.ErrSnapshot, datadir.ErrDamagedMarker, bolterrors.ErrInvalid, bolterrors.ErrChecksum}
	return slices.ContainsFunc(damage, is) && !is(fsm.ErrSnapshotVersion) && !isStall(err) && !hasIOError(err)
}

// hasIOError reports whether any cause of err is an error of the operating system, except a missing file.
func hasIOError(err error) bool {
	switch e := err.(type) { //nolint:errorlint // errors.As would stop at the first one
	case syscall.Errno:
		return !errors.Is(e, fs.ErrNotExist)
	case interface{ Unwrap() error }:
		return hasIOError(e.Unwrap())
	case interface{ Unwrap() []error }:
		return slices.ContainsFunc(e.Unwrap(), hasIOError)
	}
	return false
}

// autoRejoin does what keyval rejoin does, for a node that has stopped because of damage. It returns why it
// must not, wherever the command would ask.
func autoRejoin(ctx context.Context, c Config, p backend.Table, log *slog.Logger, damage error) (err error) {
	dir, err := datadir.OpenDamaged(c.Dir, false)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dir.Discard()) }()
	if earlier := dir.SetAsideFolders(); len(earlier) > 0 { // this ends a crash loop on a failing disk
		return fmt.Errorf("files were set aside before, in %s: check the disk, and run keyval rejoin %s", earlier[0], shellword.Quote(c.Dir))
	}
	if err := checkRoomForCopy(dir); err != nil {
		return err
	}
	r := rejoin.Request{Dir: dir, Record: rejoin.ReadRecord(c.Dir).With(c.joinAddrs()), Plugs: p, Token: c.JoinToken, IfMember: true}
	r.Record.Link = c.link()
	found, err := rejoin.Find(ctx, r)
	switch {
	case err != nil:
		return err
	case r.ClusterID() == "":
		return errors.New("the cluster that this node's data is from is unknown")
	case found.Leader.ClusterID != r.ClusterID():
		return fmt.Errorf("the leader %s belongs to another cluster, %s", found.Leader.Node.ID, found.Leader.ClusterID)
	case found.NeedsToken():
		return errors.New("this node has neither the CA key nor a join token")
	}
	if risk := found.Risk(0, 0); risk != "" {
		return errors.New("this node may hold writes that the cluster lacks, because " + risk)
	}
	folder, err := found.Apply(false)
	if err == nil {
		log.Warn("this node's files are damaged: it has set them aside, and joins its cluster as a new member", "dir", folder, "damage", damage)
	}
	return err
}

// checkRoomForCopy fails unless each of the node's disks can hold its data once more.
func checkRoomForCopy(dir *datadir.Dir) error {
	snapshots := sizeOf(dir.SnapshotsDir())
	needed := sizeOf(dir.LogDir()) + snapshots + datadir.SpaceNeeded(snapshots)
	for _, on := range []string{dir.Path(), dir.LogDir(), dir.SnapshotsDir()} {
		if free := datadir.Free(on); free != nil && *free < needed {
			return fmt.Errorf("the disk of %s has %s left, but a second copy of the data needs %s", on, sizeText(*free), sizeText(needed))
		}
	}
	return nil
}

// rejoinFormer prepares a stopped node to join f, and returns the configuration to start with. It changes
// nothing until f has a leader.
func rejoinFormer(ctx context.Context, c Config, p backend.Table, log *slog.Logger, f *identity.FormerCluster) (_ Config, err error) {
	if c.InMemory() {
		f.Join(&c.Seeds, c.PeerPort && !c.isSecured())
		return c, nil
	}
	dir, err := datadir.OpenDamaged(c.Dir, false)
	if err != nil {
		return c, err
	}
	defer func() { err = errors.Join(err, dir.Discard()) }()
	log.Warn("this node has founded a cluster by mistake, and no client has written to it: it rejoins its former cluster once that has a leader; if that cluster has lost its quorum for good, run keyval recover on a member that has its data; to keep the new cluster, stop the node and delete the file",
		"cluster", f.ID, "file", filepath.Join(dir.Path(), identity.ContestedName))
	c.Systemd.notify("STATUS=waiting for a leader of cluster " + f.ID)
	record := rejoin.Record{HTTPAddrs: f.HTTPAddrs, RaftAddrs: f.RaftAddrs, Link: c.link()}
	for {
		found, err := rejoin.Find(ctx, rejoin.Request{Dir: dir, Record: record, Plugs: p, Token: c.JoinToken})
		switch {
		case rejoin.ClusterLost(err) && tick.Wait(ctx, time.Second):
			continue
		case err != nil:
			return c, err
		case found.Leader.ClusterID != f.ID:
			return c, fmt.Errorf("the leader %s belongs to another cluster, %s", found.Leader.Node.ID, found.Leader.ClusterID)
		case found.NeedsToken():
			return c, errors.New("this node has neither the CA key nor a join token")
		}
		_, err = found.Apply(false)
		return c, err
	}
}
