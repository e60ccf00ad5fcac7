package fake

import (
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/forkbikash/keyval/client/api"
)

// lease expires exactly when its TTL is up.
type lease struct {
	api.Lease
	end *time.Timer
}

func (s *Store) serveLease(method, path string, body []byte) (answer any, refusal api.Problem) {
	if path == "" && method == http.MethodGet {
		all := api.Leases{Leases: []api.Lease{}}
		for _, l := range s.leases {
			all.Leases = append(all.Leases, l.Lease)
		}
		return all, refusal
	}
	if path == "" {
		return s.grant(body), refusal
	}
	id, keep := strings.CutSuffix(strings.TrimPrefix(path, "/"), "/keepalive")
	l := s.leases[id]
	switch {
	case l == nil:
		return nil, noLease
	case keep:
		l.end.Reset(time.Duration(l.TTL) * time.Second)
	case method == http.MethodDelete:
		before := len(s.keys)
		s.revoke(id)
		deleted := uint64(before - len(s.keys))
		return api.WriteResponse{Revision: s.revision, Deleted: &deleted}, refusal
	}
	return l.Lease, refusal
}

func (s *Store) grant(body []byte) api.Lease {
	var asked api.LeaseRequest
	if err := json.Unmarshal(body, &asked); err != nil {
		panic(err)
	}
	s.granted++
	id := strconv.Itoa(s.granted)
	s.leases[id] = &lease{
		ID: id, TTL: asked.TTL,
		end: time.AfterFunc(time.Duration(asked.TTL)*time.Second, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.revoke(id)
		}),
	}
	return s.leases[id].Lease
}

// revoke ends a lease, if it is still there.
func (s *Store) revoke(id string) {
	l := s.leases[id]
	if l == nil {
		return
	}
	l.end.Stop()
	delete(s.leases, id)
	s.revision++
	for _, key := range slices.Sorted(maps.Keys(s.keys)) {
		if s.keys[key].Lease == id {
			s.do(api.Operation{Op: api.OpDelete, Key: key})
		}
	}
}
