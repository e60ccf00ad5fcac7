package fsm

import (
	"bytes"
	"errors"
	"io"
	"testing"

	"pgregory.net/rapid"
)

func opener(snapshot []byte) func() (io.Reader, error) {
	return func() (io.Reader, error) { return bytes.NewReader(snapshot), nil }
}

// checkDigests compares the digests of a snapshot with the state that it restores.
func checkDigests(t rapid.TB, snapshot []byte, s *State) {
	t.Helper()
	keys := uint64(0)
	size, err := DigestKeys(opener(snapshot), func(k KeyDigest) error {
		keys++
		if kv, _, found := s.Get([]byte(k.Key)); !found || !k.HasValue(kv.Value.Bytes()) || k.HasValue(append([]byte("x"), kv.Value.Bytes()...)) {
			t.Fatalf("the digest of %q does not match %+v", k.Key, kv)
		}
		return nil
	})
	if err != nil || keys != s.Keys() || size != s.Size() {
		t.Fatalf("got digests of %d keys and %d bytes (%v), want %d and %d", keys, size, err, s.Keys(), s.Size())
	}
}

func TestDigestKeysErrors(t *testing.T) {
	s, stop := follow(t, New(), put("a", "1"), put("b", "1"), put("c", "1")), errors.New("stop")
	shortHistory(t, s)
	good := snapshotOf(t, s)
	visit := func(KeyDigest) error { return stop }
	if _, err := DigestKeys(opener(good), visit); !errors.Is(err, stop) || errors.Is(err, ErrSnapshot) {
		t.Errorf("got %v, want only the visitor's error", err)
	}
	if _, err := DigestKeys(opener(good[:len(good)-1]), visit); !errors.Is(err, ErrSnapshot) {
		t.Errorf("truncated: got %v, want %v", err, ErrSnapshot)
	}
}
