package logins

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/gofrs/flock"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/files"
	"github.com/forkbikash/keyval/client"
)

// Find returns the newest login that covers all the given endpoints, or nil.
func Find(all []client.Login, endpoints []string) *client.Login {
	for i, l := range all {
		isOther := func(e string) bool { return !slices.Contains(l.Endpoints, e) }
		if len(endpoints) > 0 && !slices.ContainsFunc(endpoints, isOther) {
			return &all[i]
		}
	}
	return nil
}

// Save saves l as the newest login in the file at path. It replaces earlier logins to the same
// cluster, and returns them.
func Save(path string, l client.Login) (replaced []client.Login, err error) {
	err = change(path, func(all []client.Login) []client.Login {
		kept := slices.DeleteFunc(slices.Clone(all), func(old client.Login) bool {
			if sameCluster(old, l) {
				replaced = append(replaced, old)
				return true
			}
			return false
		})
		return append([]client.Login{l}, kept...)
	})
	return replaced, err
}

// sameCluster compares addresses as well as IDs: a recreated cluster has a new ID, and logins to
// its predecessor are useless.
func sameCluster(a, b client.Login) bool {
	shared := slices.ContainsFunc(a.Endpoints, func(e string) bool { return slices.Contains(b.Endpoints, e) })
	return shared || a.ClusterID != "" && a.ClusterID == b.ClusterID
}

// Remove removes the login with l's token, if it is still saved. Removing the last login deletes
// the file.
func Remove(path string, l client.Login) error {
	return change(path, func(all []client.Login) []client.Login {
		return slices.DeleteFunc(slices.Clone(all), func(old client.Login) bool { return old.Token == l.Token })
	})
}

// Refresh saves the cluster id, endpoints and members of l in the login with the same token, if it is
// still saved. It leaves a file unchanged that is read-only or belongs to another user, as under sudo.
func Refresh(path string, l client.Login) error {
	path, err := client.LoginFile(path)
	if err != nil {
		return err
	}
	info, err := os.Stat(path)
	// On Windows both IDs are -1, and a replaced file gets the ACL of its directory.
	if err != nil || !info.Mode().IsRegular() || info.Mode().Perm()&0o200 == 0 || files.Owner(info) != os.Geteuid() {
		return err
	}
	return change(path, func(all []client.Login) []client.Login {
		for i := range all {
			if all[i].Token == l.Token && sameCluster(all[i], l) { // a restored copy has the same tokens
				all[i].ClusterID, all[i].Endpoints, all[i].Members = l.ClusterID, l.Endpoints, l.Members
			}
		}
		return all
	})
}

// makePrivate undoes what Kubernetes does to a private file when it applies a pod's fsGroup. The image
// has no chmod.
func makePrivate(path string) {
	if info, err := os.Stat(path); err == nil && info.Mode() == 0o660 && files.Owner(info) == os.Geteuid() {
		_ = os.Chmod(path, 0o600) // otherwise, reading the file reports its mode
	}
}

// change updates the file atomically, under a lock that serializes concurrent updates.
func change(path string, to func([]client.Login) []client.Login) (err error) {
	path, err = client.LoginFile(path)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = fmt.Errorf("cannot save the login: %w: choose another file with -login or %s", err, client.LoginVariable)
		}
	}()
	if real, err := filepath.EvalSymlinks(path); err == nil {
		path = real
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	lock := flock.New(path + ".lock")
	if err := lock.Lock(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	makePrivate(path)
	all, err := client.ReadLogins(path)
	if err != nil && !errors.Is(err, client.ErrNoLogin) {
		return err
	}
	all = to(all)
	if len(all) == 0 {
		if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	text, err := json.MarshalIndent(map[string][]client.Login{"logins": all}, "", "  ")
	if err != nil {
		return err
	}
	return files.WriteFile(path, append(text, '\n'))
}
