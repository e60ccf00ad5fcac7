package etcdsource

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcddata"
)

// A roster is the membership that etcd had after an entry of its log.
type roster struct {
	index   uint64
	members map[uint64]etcddata.Member
	removed map[uint64]bool
}

func newRoster(index uint64) *roster {
	return &roster{index, map[uint64]etcddata.Member{}, map[uint64]bool{}}
}

// members returns the members as of the newest entry, by id. It starts from the state that etcd itself
// would start from, because the log also has the changes that etcd refused.
//
// Since 3.6, that state is the database. Earlier releases use their newest .snap file, and their
// database can list members of a cluster that it was restored from, and miss names and promotions.
func (f *file) members(w *wal, snapDirs []string) (map[uint64]etcddata.Member, error) {
	stored, err := f.roster(w.applied)
	if err != nil {
		return nil, err
	}
	var members map[uint64]etcddata.Member
	if f.get(bucketMeta, keyStorageVersion) != nil { // since 3.6
		members, err = stored.afterAnyLimit(w.changes)
	} else {
		var snapped *roster
		if snapped, err = snappedRoster(w, snapDirs); err == nil {
			members, err = snapped.after(w.changes, 1)
		}
	}
	if err != nil {
		return nil, err
	}
	for id, m := range members {
		if m.Name = cmp.Or(m.Name, stored.members[id].Name, foundersName(w.changes, id)); len(m.PeerURLs) == 0 {
			return nil, fmt.Errorf("member %x has no peer URL", id)
		}
		members[id] = m
	}
	return members, nil
}

// foundersName returns the name that a member was given when its cluster was created or restored, if
// the log still has that. Such a member has data before it has started.
func foundersName(changes []change, id uint64) string {
	for _, c := range changes {
		var m etcddata.Member
		if c.kind == changeAdd && c.member == id && json.Unmarshal(c.attributes, &m) == nil {
			return m.Name
		}
	}
	return ""
}

// roster returns the membership in the database, which includes the entries up to index.
func (f *file) roster(index uint64) (*roster, error) {
	r := newRoster(index)
	return r, errors.Join(
		f.each(bucketMembers, func(_, value []byte) error {
			var m etcddata.Member
			err := json.Unmarshal(value, &m)
			r.members[m.ID] = m
			return err
		}),
		f.each(bucketRemoved, func(key, _ []byte) error {
			id, err := strconv.ParseUint(string(key), 16, 64)
			r.removed[id] = true
			return err
		}))
}

// snappedRoster returns the membership in the newest .snap file from which the log continues. Like
// etcd, it skips a file that is missing or damaged.
func snappedRoster(w *wal, dirs []string) (*roster, error) {
	for _, s := range slices.Backward(w.snapshots) {
		if s.index > w.commit || s.index+1 < w.first {
			continue
		}
		for _, dir := range dirs {
			if r, err := readSnap(filepath.Join(dir, fmt.Sprintf("%016x-%016x.snap", s.term, s.index)), s.index); err == nil {
				return r, nil
			}
		}
	}
	if w.first > 1 {
		return nil, fmt.Errorf("the log begins at entry %d, and %s has no readable .snap file that it continues", w.first, dirs[0])
	}
	return newRoster(0), nil
}

// A v2Node is a key or a directory of etcd's v2 store.
type v2Node struct {
	Value    string
	Children map[string]v2Node
}

// readSnap reads the membership in a .snap file, which holds the v2 store as JSON.
func readSnap(name string, index uint64) (*roster, error) {
	raw, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	framed, err := parseMessage(raw)
	if err != nil {
		return nil, err
	}
	if uint64(crc32.Checksum(framed.bytes[2], crc32.MakeTable(crc32.Castagnoli))) != framed.number(1) {
		return nil, errChecksum
	}
	snapshot, err := parseMessage(framed.bytes[2])
	if err != nil {
		return nil, err
	}
	var store struct {
		Root struct {
			Children struct {
				Cluster v2Node `json:"0"` // the keys of clients are below 1
			}
		}
	}
	if err := json.Unmarshal(snapshot.bytes[1], &store); err != nil {
		return nil, err
	}
	r, cluster := newRoster(index), store.Root.Children.Cluster.Children
	for name, n := range cluster["members"].Children {
		var m etcddata.Member
		if m.ID, err = strconv.ParseUint(name, 16, 64); err != nil {
			return nil, err
		}
		for _, attributes := range n.Children {
			if err := json.Unmarshal([]byte(attributes.Value), &m); err != nil {
				return nil, err
			}
		}
		r.members[m.ID] = m
	}
	for name := range cluster["removed_members"].Children {
		id, err := strconv.ParseUint(name, 16, 64)
		if err != nil {
			return nil, err
		}
		r.removed[id] = true
	}
	return r, nil
}

// afterAnyLimit is like after, for an etcd whose --max-learners is unknown. It fails if the limit
// decides about a voter or a member that has started.
func (r *roster) afterAnyLimit(changes []change) (map[uint64]etcddata.Member, error) {
	learners, additions := countLearners(r.members), 0
	for _, c := range changes {
		if c.index > r.index && c.kind == changeAddLearner {
			additions++
		}
	}
	var members, certain map[uint64]etcddata.Member
	for limit := max(1, learners); limit <= max(1, learners+additions); limit++ {
		after, err := r.after(changes, limit)
		if err != nil {
			return nil, err
		}
		used := maps.Clone(after)
		maps.DeleteFunc(used, func(_ uint64, m etcddata.Member) bool { return m.Learner && m.Name == "" })
		if members == nil {
			members, certain = after, used
		} else if !reflect.DeepEqual(used, certain) {
			return nil, fmt.Errorf("the addition of a learner is not in the database yet, and %w", errUncertain)
		}
	}
	return members, nil
}

func countLearners(members map[uint64]etcddata.Member) (n int) {
	for _, m := range members {
		if m.Learner {
			n++
		}
	}
	return n
}

// after returns the members after those changes that r lacks.
func (r *roster) after(changes []change, maxLearners int) (map[uint64]etcddata.Member, error) {
	next := &roster{r.index, maps.Clone(r.members), maps.Clone(r.removed)}
	for _, c := range changes {
		if c.index <= r.index {
			continue
		}
		if err := next.apply(c, maxLearners); err != nil {
			return nil, fmt.Errorf("entry %d: %w", c.index, err)
		}
	}
	return next.members, nil
}

// apply applies a change, unless etcd refuses it. The rules are the same in all releases.
func (r *roster) apply(c change, maxLearners int) error {
	m, known := r.members[c.member]
	switch {
	case c.kind == changeNothing || r.removed[c.member]:
		return nil
	case c.kind == changeRemove:
		delete(r.members, c.member)
		r.removed[c.member] = known
		return nil
	}
	var given struct {
		etcddata.Member
		Promote bool `json:"isPromote"`
	}
	if err := json.Unmarshal(c.attributes, &given); err != nil {
		return err
	}
	adds := c.kind == changeAdd || c.kind == changeAddLearner
	switch {
	case known && c.kind == changeName:
		m.Name = given.Name
	case known && adds && given.Promote:
		m.Learner = false
	case r.usedByOther(c.member, given.PeerURLs):
		return nil
	case known && c.kind == changeUpdate:
		m.PeerURLs = given.PeerURLs
	case !known && adds && !given.Promote && (c.kind == changeAdd || countLearners(r.members) < maxLearners):
		m = etcddata.Member{ID: c.member, Name: given.Name, PeerURLs: given.PeerURLs, Learner: c.kind == changeAddLearner}
	default:
		return nil
	}
	r.members[c.member] = m
	return nil
}

// usedByOther reports whether a member other than id has one of the peer URLs.
func (r *roster) usedByOther(id uint64, urls []string) bool {
	for _, m := range r.members {
		if m.ID != id && slices.ContainsFunc(urls, func(url string) bool { return slices.Contains(m.PeerURLs, url) }) {
			return true
		}
	}
	return false
}

// A change is an entry of the log that concerns the cluster, and none of its keys.
type change struct {
	index      uint64
	kind       uint64
	member     uint64
	attributes []byte // JSON
}

// The kinds of change. The first four are those of etcd's Raft library.
const (
	changeAdd = iota
	changeRemove
	changeUpdate
	changeAddLearner
	changeName    // a member has started
	changeNothing // a leader was elected
)

// parseChange returns the change that an entry makes, if it is one. m is the entry's data. It keeps no
// reference to either.
func parseChange(kind uint64, e entry, m message) (c change, ok bool, err error) {
	const (
		v2Path, v2Value = 3, 4 // before 3.6, a member announces its name through the v2 API
		v3Attributes    = 1301
	)
	path, isMember := strings.CutPrefix(string(m.bytes[v2Path]), "/0/members/")
	id, isAttributes := strings.CutSuffix(path, "/attributes")
	switch {
	case kind == entryMembers:
		return change{e.index, m.number(2), m.number(3), bytes.Clone(m.bytes[4])}, true, nil
	case len(e.data) == 0:
		return change{index: e.index, kind: changeNothing}, true, nil
	case isMember && isAttributes:
		member, err := strconv.ParseUint(id, 16, 64)
		return change{e.index, changeName, member, bytes.Clone(m.bytes[v2Value])}, true, err
	case m.bytes[v3Attributes] != nil:
		request, err := parseMessage(m.bytes[v3Attributes])
		attributes, invalid := parseMessage(request.bytes[2])
		named, _ := json.Marshal(etcddata.Member{Name: string(attributes.bytes[1])}) // never fails
		return change{e.index, changeName, request.number(1), named}, true, cmp.Or(err, invalid)
	}
	return change{}, false, nil
}
