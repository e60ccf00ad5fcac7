package fsm

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// keyspaceModel mirrors a keyspace in a sorted list.
type keyspaceModel struct {
	*keyspace
	keys []string
}

func (k *keyspaceModel) add(key string) {
	if at, found := slices.BinarySearch(k.keys, key); !found {
		k.keys = slices.Insert(k.keys, at, key)
		k.live[0].insert(k.insert(k.table.hash([]byte(key)), newRecord([]byte(key), fields{create: 1, mod: 1, version: 1})))
	}
}

func (k *keyspaceModel) drop(t *testing.T, key string) {
	t.Helper()
	s, found := k.table.find(k.table.hash([]byte(key)), []byte(key))
	at, want := slices.BinarySearch(k.keys, key)
	if found != want {
		t.Fatalf("find(%q) is %v, want %v", key, found, want)
	}
	if found {
		k.keys = slices.Delete(k.keys, at, at+1)
		k.live[0].remove(s)
		k.dead.insert(s)
		k.remove(s)
	}
}

func (k *keyspaceModel) check(t *testing.T, from string) {
	t.Helper()
	at, _ := slices.BinarySearch(k.keys, from)
	if below := k.live[0].below(from); below != at {
		t.Fatalf("%d keys are counted below %q, but there are %d", below, from, at)
	}
	k.live[0].ascend(from, func(s slot) bool {
		if key := k.entries.key(s); at == len(k.keys) || key != k.keys[at] {
			t.Fatalf("from %q, %q is listed as key %d of %d", from, key, at, len(k.keys))
		}
		at++
		return true
	})
	if at != len(k.keys) {
		t.Fatalf("from %q, the list ends after %d of %d keys", from, at, len(k.keys))
	}
	for _, key := range k.keys {
		if s, ok := k.table.find(k.table.hash([]byte(key)), []byte(key)); !ok || k.entries.key(s) != key {
			t.Fatalf("%q is not found", key)
		}
	}
}

// A small fan-out makes a tree of several levels, which split and merge.
func TestKeyspaceGrowsAndShrinks(t *testing.T) {
	const n = 12_000
	random := rand.New(rand.NewPCG(3, 4))
	for _, order := range []struct {
		name string
		key  func(i int) string
	}{
		{"ascending", func(i int) string { return fmt.Sprintf("key%06d", i) }},
		{"descending", func(i int) string { return fmt.Sprintf("key%06d", n-i) }},
		{"random", func(int) string { return fmt.Sprintf("key%06d", random.IntN(n)) }},
	} {
		t.Run(order.name, func(t *testing.T) {
			k := &keyspaceModel{keyspace: newKeyspace()}
			k.live[0].fanout = 4
			for round := range 2 {
				for i := range n {
					k.add(order.key(i))
				}
				k.check(t, "")
				k.check(t, order.key(n/2))
				k.check(t, order.key(n/3)+"x")
				keep := round * 100
				for len(k.keys) > keep {
					k.drop(t, k.keys[random.IntN(len(k.keys))])
					k.drop(t, "not there")
					if len(k.keys)%3000 == 0 {
						k.check(t, "")
					}
				}
				k.check(t, "")
			}
			if got := int(k.entries.used); got > n {
				t.Errorf("%d slots were handed out for %d keys at a time", got, n)
			}
		})
	}
}

// Keys that were deleted must not leave sparse leaves behind.
func TestTreeFreesLeaves(t *testing.T) {
	k := &keyspaceModel{keyspace: newKeyspace()}
	for i := range 20_000 {
		k.add(fmt.Sprintf("key%06d", i))
	}
	if got, atMost := k.live[0].root.countLeaves(), 20_000/leafSlots+2; got > atMost {
		t.Errorf("keys in order take %d leaves, want at most %d", got, atMost)
	}
	for i := range 20_000 {
		if i%100 != 0 {
			k.drop(t, fmt.Sprintf("key%06d", i))
		}
	}
	k.check(t, "")
	if got := k.live[0].root.countLeaves(); got > 3*200/leafSlots+3 {
		t.Errorf("200 keys take %d leaves", got)
	}
}

func (b *branch) countLeaves() int {
	n := len(b.leaves)
	for _, below := range b.branches {
		n += below.countLeaves()
	}
	return n
}

func TestBetween(t *testing.T) {
	for _, test := range []struct{ left, right, want string }{
		{"a", "b", "b"},
		{"a", "aa", "aa"},
		{"user/1999", "user/2000", "user/2"},
		{"a", "a\x00\x00", "a\x00"},
		{"\xfe\xff", "\xff", "\xff"},
	} {
		if got := between(test.left, test.right); got != test.want || got <= test.left || got > test.right {
			t.Errorf("between(%q, %q) is %q, want %q", test.left, test.right, got, test.want)
		}
	}
}
