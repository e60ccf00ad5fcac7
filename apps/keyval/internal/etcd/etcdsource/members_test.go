package etcdsource

import (
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// changesOf numbers changes from 1 on.
func changesOf(changes ...change) []change {
	for i := range changes {
		changes[i].index = uint64(i + 1)
	}
	return changes
}

func at(kind, member uint64, host string) change {
	return change{kind: kind, member: member, attributes: fmt.Appendf(nil, `{"peerURLs":[%q]}`, host)}
}

func named(member uint64, name string) change {
	return change{kind: changeName, member: member, attributes: fmt.Appendf(nil, `{"name":%q}`, name)}
}

func TestRosterAppliesWhatEtcdAccepts(t *testing.T) {
	members, err := newRoster(0).after(changesOf(
		at(changeAdd, 1, "a"), named(1, "first"),
		at(changeAdd, 2, "a"), // the URL is taken
		at(changeAddLearner, 3, "c"),
		at(changeAddLearner, 4, "d"), // too many learners
		change{kind: changeAdd, member: 3, attributes: []byte(`{"isPromote":true}`)},
		at(changeAddLearner, 5, "d"),
		at(changeAdd, 6, "e"), change{kind: changeRemove, member: 6},
		at(changeAdd, 6, "e"), // the id was removed
		at(changeUpdate, 1, "b"),
		at(changeUpdate, 3, "b"), // the URL is taken
	), 1)
	if got, want := fmt.Sprint(members, err), "map[1:{1 first [b] false} 3:{3  [c] false} 5:{5  [d] true}] <nil>"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestRosterWithUnknownLimitOfLearners(t *testing.T) {
	for want, changes := range map[string][]change{
		"{2  [b] true}] <nil>": {at(changeAddLearner, 2, "b"), at(changeAddLearner, 3, "c")}, // the conversion leaves both out
		"only etcd knows":      {at(changeAddLearner, 2, "b"), at(changeAddLearner, 3, "c"), at(changeAdd, 4, "c")},
	} {
		if got := fmt.Sprint(newRoster(0).afterAnyLimit(changesOf(changes...))); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestSnappedRoster(t *testing.T) {
	dir := t.TempDir()
	write := func(index int, damage uint32) {
		snapshot := encode(fmt.Appendf(nil, `{"Root":{"Children":{"0":{"Children":{
			"members":{"Children":{"a":{"Children":{"attributes":{"Value":"{\"name\":\"m%d\"}"},"raftAttributes":{"Value":"{\"peerURLs\":[\"u\"]}"}}}}},
			"removed_members":{"Children":{"b":{}}}}}}}}`, index))
		file := encode(int(crc32.Checksum(snapshot, crc32.MakeTable(crc32.Castagnoli))^damage), snapshot)
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprintf("%016x-%016x.snap", 2, index)), file, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(10, 0)
	write(20, 1)
	write(30, 0) // not committed
	for first, want := range map[uint64]string{11: "&{10 map[10:{10 m10 [u] false}] map[11:true]} <nil>", 12: "no readable .snap file"} {
		w := &wal{first: first, commit: 25, snapshots: []position{{2, 10}, {2, 20}, {2, 30}}}
		if got := fmt.Sprint(snappedRoster(w, []string{t.TempDir(), dir})); !strings.Contains(got, want) {
			t.Errorf("with a log from entry %d: got %s, want %s", first, got, want)
		}
	}
}
