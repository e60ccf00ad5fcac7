package logstoretest

import (
	"strings"
	"testing"

	"github.com/hashicorp/raft"
)

func crashLog(entries ...*raft.Log) *crashState {
	s := &crashState{logs: make(map[uint64]*raft.Log)}
	for _, l := range entries {
		s.add(l)
	}
	return s
}

func crashEntry(index uint64, data string) *raft.Log {
	return &raft.Log{Index: index, Term: 1, Data: []byte(data)}
}

// The legal states after an interrupted operation.
func TestCrashLegal(t *testing.T) {
	one, two, three := crashEntry(1, "a"), crashEntry(2, "b"), crashEntry(3, "c")
	voted := func(term uint64, cand string) *crashState {
		s := crashLog()
		s.voteTerm, s.voteCand = term, cand
		return s
	}
	for _, tc := range []struct {
		name               string
		before, after, got *crashState
		says               string // "" if the state is legal
	}{
		{"nothing happened", crashLog(one), crashLog(one, two, three), crashLog(one), ""},
		{"appended in part", crashLog(one), crashLog(one, two, three), crashLog(one, two), ""},
		{"appended", crashLog(one), crashLog(one, two), crashLog(one, two), ""},
		{"deleted in part", crashLog(one, two, three), crashLog(one), crashLog(one, two), ""},
		{"deleted too much", crashLog(one, two, three), crashLog(one, two), crashLog(one), "entry 2 (term 1) is lost"},
		{"lost", crashLog(one, two), crashLog(one, two), crashLog(one), "entry 2 (term 1) is lost"},
		{"deleted and back", crashLog(one), crashLog(one), crashLog(one, two), "entry 2 (term 1) is present"},
		{"other data", crashLog(one, two), crashLog(one, two, three), crashLog(one, crashEntry(2, "x")), "entry 2 differs"},
		{"other index", crashLog(one), crashLog(one), &crashState{first: 1, last: 1, logs: map[uint64]*raft.Log{1: two}}, "entry 1 differs"},
		{"new vote", voted(1, "a"), voted(2, "b"), voted(2, "b"), ""},
		{"new term and old candidate", voted(1, "a"), voted(2, "b"), voted(2, "a"), "vote: got term 2"},
		{"old term and new candidate", voted(1, "a"), voted(2, "b"), voted(1, "b"), "vote: got term 1"},
		{"vote forgotten", voted(1, "a"), voted(1, "a"), voted(0, ""), "vote: got term 0"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			err := tc.got.legal(tc.before, tc.after, true)
			if tc.says == "" && err != nil {
				t.Errorf("got %v, want nothing", err)
			}
			if tc.says != "" && (err == nil || !strings.Contains(err.Error(), tc.says)) {
				t.Errorf("got %v, want %q", err, tc.says)
			}
		})
	}
	if err := voted(2, "a").legal(voted(1, "a"), voted(2, "b"), false); err != nil {
		t.Errorf("a torn vote where it is allowed: got %v", err)
	}
}
