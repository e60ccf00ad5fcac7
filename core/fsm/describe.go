package fsm

import (
	"bytes"
	"fmt"
	"io"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/access"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm/snapshotpb"
)

// Description holds a snapshot's metadata.
type Description struct {
	Version   uint32
	ClusterID string
	Index     uint64 // of the newest log entry in it
	Revision  uint64
	Keys      uint64
	Members   []string // ids
	Users     int
	Leases    int
	Bytes     int64
	// ExpandedBytes estimates the memory that the state takes once it is restored, with its history.
	ExpandedBytes uint64
	// HistoryHeld reports whether the history was held for a compacting client.
	HistoryHeld bool
	Time        time.Time // of the newest log entry in it; zero before version 8
	// Settings are those that a restore applies. A setting that is absent keeps the cluster's value.
	Settings *pb.Settings
	Quotas   []Quota // of prefixes

	Access    *access.Records // the users, roles and tokens
	Authority string          // the fingerprint of the cluster's own CA, if it had one

	// Archives are the names of the archives that the cluster had. They may have later writes.
	Archives []string

	explicit uint64 // see settingBit
}

// SetsQuota reports whether the backup has a quota that an operator chose. Current is the quota of the
// cluster that restores it.
func (d Description) SetsQuota(current uint64) bool {
	switch quota := d.Settings.GetQuotaBytes(); {
	case d.Settings == nil || d.Settings.QuotaBytes == nil:
		return false
	case quotaChosen(quota, d.explicit):
		return true
	case len(d.Members) == 0: // an import, which repeats the cluster's quota unless its source has one
		return quota != current
	default:
		return d.Version < version5 && quota != defaultQuota
	}
}

// QuotaAfter returns the quota that a cluster should have once it has restored the backup, whose keys and
// leases take size bytes. A default quota was meant for other machines, so the cluster keeps its current
// one. If the data needs it, that grows until a quarter is free, but not beyond the replicated default.
func (d Description) QuotaAfter(current, size uint64) uint64 {
	const mebibyte = 1 << 20
	switch needed := size + size/3; {
	case d.SetsQuota(current):
		return d.Settings.GetQuotaBytes()
	case current == 0 || needed <= current:
		return current
	default:
		return max(current, min(defaultQuota, (needed+mebibyte-1)/mebibyte*mebibyte))
	}
}

// Describe is [Describe] for the upload, without its users. The error wraps [ErrBackup], and comes with the
// expanded size up to the damage.
func (u Upload) Describe() (d Description, err error) {
	if err := d.read(u.staged.reader(), nil); err != nil {
		return d, fmt.Errorf("%w: %w", ErrBackup, err)
	}
	return d, nil
}

// Verify reads a whole snapshot and checks each block, without building the state in memory. Its
// errors are those of [Restore], which also checks that the blocks form a valid state.
func Verify(r io.Reader) error {
	_, err := Describe(r)
	return err
}

// Describe is like Verify, but also returns the snapshot's metadata.
func Describe(r io.Reader) (Description, error) {
	d := Description{Access: new(access.Records)}
	if err := d.read(r, nil); err != nil {
		return Description{}, err
	}
	return d, nil
}

// DescribeStart reads only the first block, which has the cluster, the index and the revision. If r ends
// before that, the error is [io.ErrUnexpectedEOF].
func DescribeStart(r io.Reader) (d Description, err error) {
	if err := d.read(r, func(byte, []byte) error { return io.EOF }); err != io.EOF { //nolint:errorlint // it is ours
		return Description{}, err
	}
	return d, nil
}

// BeginsSnapshot reports whether a file that begins with these bytes is a snapshot, which may be damaged.
func BeginsSnapshot(start []byte) bool { return bytes.HasPrefix(start, []byte(snapshotMagic)) }

// read describes a snapshot, and passes each block to visit, which may be nil.
func (d *Description) read(r io.Reader, visit func(kind byte, raw []byte) error) (err error) {
	b := &blockReader{r: r}
	defer b.close()
	if d.Version, err = b.magic(); err != nil {
		return err
	}
	for {
		kind, raw, err := b.block()
		if err == nil {
			err = d.take(b, kind, raw)
		}
		if err == nil && visit != nil {
			err = visit(kind, raw)
		}
		if err != nil {
			return err
		}
		d.ExpandedBytes += expandedSize(kind, raw)
		if kind == blockTrailer {
			d.Bytes = b.next
			return b.end()
		}
	}
}

// leaseMemory is what a lease takes with the set of its keys, and with the leader's timer. The quota
// counts only leaseBytes of that.
const leaseMemory = 320

// Footprint estimates the memory that the state takes with its history, but without its [Upload].
func (s *State) Footprint() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	leases := uint64(s.leases.count) * (leaseMemory - leaseBytes)
	return s.size + leases + s.history.bytes() + s.journal.bytes + s.dedup.keyedBytes + s.dedup.sessionBytes
}

// expandedSize estimates the memory for the contents of a block. It counts the overhead of each item
// as the state's limits do.
func expandedSize(kind byte, raw []byte) (size uint64) {
	const (
		journalChanges = 3 // the field of snapshotpb.Journal
		othersLeases   = 1 // the field of snapshotpb.Others

		// Go allocates larger objects in whole pages.
		largeObject, page = 32 << 10, 8 << 10
	)
	size = uint64(len(raw))
	_ = eachField(raw, func(field protowire.Number, _ uint64, item []byte) error { // Restore reports an invalid block
		if n := uint64(len(item)); n > largeObject {
			size += page - n%page
		}
		switch {
		case kind == blockKeys:
			size += keyBytes
		case kind == blockChangeLog: // any change may create a key
			size += changeBytes + keyBytes
		case kind == blockJournal && field == journalChanges:
			size += editBytes
		case kind == blockOthers && field == othersLeases:
			size += leaseMemory
		case kind == blockOthers: // an answer is the largest of the rest
			size += answerBytes
		}
		return nil
	})
	return size
}

// take adds a block's metadata to d. It decodes only the small kinds of block.
func (d *Description) take(b *blockReader, kind byte, raw []byte) error {
	var h snapshotpb.Header
	var o snapshotpb.Others
	var t snapshotpb.Trailer
	m, known := map[byte]proto.Message{blockSnapshotHeader: &h, blockOthers: &o, blockTrailer: &t}[kind]
	if !known {
		return nil
	}
	if err := unmarshalKnown(raw, m); err != nil {
		return b.damaged("%w", err)
	}
	if a := d.Access; a != nil { // nil while an upload is measured, which may not fit in memory
		a.Enforced, a.Changes = a.Enforced || h.GetEnforced(), max(a.Changes, h.GetAccessChanges())
		a.Roles, a.Users, a.Tokens = append(a.Roles, o.GetRoles()...), append(a.Users, o.GetUsers()...), append(a.Tokens, o.GetTokens()...)
	}
	switch kind {
	case blockSnapshotHeader:
		d.ClusterID, d.Index, d.Revision = h.GetClusterId(), h.GetIndex(), h.GetRevision()
		d.Time, d.Authority, d.HistoryHeld = timeOf(h.GetTimeMs()), h.GetEncryptionAuthority(), h.GetHistoryHeld()
		d.Settings, d.explicit = proto.CloneOf(newCluster().settings), h.GetExplicitSettings()
		proto.Merge(d.Settings, h.GetSettings())
		quotas, err := loadQuotas(h.GetQuotas(), h.GetBaselines())
		if err != nil {
			return b.damaged("%w", err)
		}
		d.Quotas = quotas.allLimits()
		for _, m := range h.GetMembers() {
			d.Members = append(d.Members, m.GetId())
		}
		for _, a := range h.GetArchives() {
			d.Archives = append(d.Archives, a.GetName())
		}
	case blockOthers:
		d.Users += len(o.GetUsers())
		d.Leases += len(o.GetLeases())
	case blockTrailer:
		d.Keys = t.GetKeys()
	}
	return nil
}
