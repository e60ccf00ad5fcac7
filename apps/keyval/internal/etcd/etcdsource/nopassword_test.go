package etcdsource

import (
	"crypto/sha256"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"
	"google.golang.org/protobuf/proto"
)

// etcd 3.4 stores the password that is set for a user who was added without one, and never accepts it.
func TestUserWithoutPasswordGetsNone(t *testing.T) {
	name, saved := filepath.Join(t.TempDir(), "db"), snapshot(t)
	if err := os.WriteFile(name, saved[:len(saved)-sha256.Size], 0o600); err != nil {
		t.Fatal(err)
	}
	db, err := bbolt.Open(name, 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	user, err := proto.Marshal(&authpb.User{Name: []byte("carl"), Password: []byte("hash"), Options: &authpb.UserAddOptions{NoPassword: true}})
	err = errors.Join(err, db.Update(func(tx *bbolt.Tx) error { return tx.Bucket(bucketUsers).Put([]byte("carl"), user) }), db.Close())
	changed, readErr := os.ReadFile(name)
	if err := errors.Join(err, readErr); err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256(changed)
	s, err := open(t, append(changed, sum[:]...))
	if err != nil {
		t.Fatal(err)
	}
	a, err := s.Access(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	rules, _, err := a.Rules(0)
	if err != nil {
		t.Fatal(err)
	}
	for _, u := range rules.Records().Users {
		if without := u.GetName() == "carl"; u.GetNoPassword() != without || (u.GetPassword() == "") != without {
			t.Errorf("got the user %v, want only carl without a password", u)
		}
	}
}

func TestPermissionsThatGrantNothing(t *testing.T) {
	var a Access
	a.add("odd", []*authpb.Permission{
		{PermType: authpb.Permission_READWRITE, RangeEnd: []byte{0}},
		{PermType: authpb.Permission_READ, RangeEnd: []byte("m")},
		{PermType: 3, Key: []byte("secret")},
	})
	if got := a.Roles[0].Permissions; len(got) != 0 {
		t.Errorf("got %v, want none", got)
	}
}
