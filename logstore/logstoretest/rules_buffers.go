package logstoretest

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
)

func bufferRules() []Rule {
	return []Rule{
		{Name: "entry-not-changed", Description: "storing an entry does not modify it, because Raft passes it on to the state machine", Reason: "Followers get the same entry too.", Source: "raft.go:dispatchLogs", check: entryNotChanged},
		{Name: "entry-not-kept", Description: "the store does not retain the buffers of a stored entry", Source: "logstore/logstore.go:Store", check: entryNotKept},
		{Name: "entries-distinct", Description: "entries read into different variables share no buffers", Source: "replication.go:setNewLogs", check: entriesDistinct},
		{Name: "entry-not-reused", Description: "GetLog does not overwrite the buffers of the variable that it reads into", Source: promised, check: entryNotReused},
		{Name: "entry-not-lent", Description: "the caller may modify the buffers that GetLog returns", Reason: "Callers keep the results, and may modify them.", Source: "logstore/logstore.go:Store", check: entryNotLent},
		{Name: "value-not-kept", Description: "the store does not retain the buffers passed to Set", Source: "logstore/logstore.go:Store", check: valueNotKept},
		{Name: "value-not-lent", Description: "the caller may modify the buffer that Get returns", Source: "logstore/logstore.go:Store", check: valueNotLent},
	}
}

func scribble(buffers ...[]byte) {
	for _, b := range buffers {
		for i := range b {
			b[i] = '!'
		}
	}
}

func entryNotChanged(l *lab) error {
	return l.with(logstore.Options{}, func(s logstore.Store) error {
		single, batch := entry(1, 1), entry(2, 1)
		if err := errors.Join(s.StoreLog(single), s.StoreLogs([]*raft.Log{batch})); err != nil {
			return err
		}
		for _, c := range []struct{ got, want *raft.Log }{{single, entry(1, 1)}, {batch, entry(2, 1)}} {
			if err := sameEntry(c.got, c.want); err != nil {
				return fmt.Errorf("after storing it: %w", err)
			}
		}
		return nil
	})
}

func entryNotKept(l *lab) error {
	return l.lasting(
		func(s logstore.Store) error {
			for i, store := range []func(*raft.Log) error{
				s.StoreLog,
				func(e *raft.Log) error { return s.StoreLogs([]*raft.Log{e}) },
			} {
				e := entry(uint64(i)+1, 1)
				if err := store(e); err != nil {
					return err
				}
				scribble(e.Data, e.Extensions)
				e.Term = 99
			}
			return nil
		},
		having(entries(1, 2, 1)...))
}

func entriesDistinct(l *lab) error {
	return l.lasting(storing(entries(1, 2, 1)...), func(s logstore.Store) error {
		var first, second raft.Log
		return errors.Join(s.GetLog(1, &first), s.GetLog(2, &second), sameEntry(&first, entry(1, 1)), sameEntry(&second, entry(2, 1)))
	})
}

func entryNotReused(l *lab) error {
	return l.with(logstore.Options{}, func(s logstore.Store) error {
		if err := s.StoreLogs(entries(1, 3, 1)); err != nil {
			return err
		}
		var same, other, got raft.Log
		if err := errors.Join(s.GetLog(1, &got), s.GetLog(2, &other)); err != nil {
			return err
		}
		same = got
		if err := s.GetLog(3, &got); err != nil {
			return err
		}
		return errors.Join(sameEntry(&same, entry(1, 1)), sameEntry(&other, entry(2, 1)), sameEntry(&got, entry(3, 1)))
	})
}

func entryNotLent(l *lab) error {
	return l.lasting(
		func(s logstore.Store) error {
			if err := s.StoreLogs(entries(1, 2, 1)); err != nil {
				return err
			}
			for range 2 {
				var got raft.Log
				if err := s.GetLog(1, &got); err != nil {
					return err
				}
				scribble(got.Data, got.Extensions)
			}
			return nil
		},
		having(entries(1, 2, 1)...))
}

func valueNotKept(l *lab) error {
	return l.lasting(
		func(s logstore.Store) error {
			key, value := []byte("key"), []byte("value")
			err := s.Set(key, value)
			scribble(key, value)
			return err
		},
		func(s logstore.Store) error { return wantValue(s, "key", "value") })
}

func valueNotLent(l *lab) error {
	return l.lasting(
		func(s logstore.Store) error {
			if err := vote(s, 3, "node1"); err != nil {
				return err
			}
			for range 2 {
				got, err := s.Get([]byte(voteCand))
				if err != nil {
					return err
				}
				scribble(got)
			}
			return nil
		},
		func(s logstore.Store) error { return wantVote(s, 3, "node1") })
}
