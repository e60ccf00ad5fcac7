package fake

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/forkbikash/keyval/client/api"
)

// Store is the node.
type Store struct {
	mu       sync.Mutex
	revision uint64
	keys     map[string]api.KeyValue
	events   []api.Event
	news     chan struct{} // closed when there are more events
	leases   map[string]*lease
	granted  int
	hook     func(*http.Request) error
	replaced chan struct{} // closed by Replace
}

// New returns an empty store.
func New() *Store {
	s := &Store{}
	s.clear()
	return s
}

func (s *Store) clear() {
	s.revision, s.keys, s.events, s.news = 0, map[string]api.KeyValue{}, nil, make(chan struct{})
	s.leases, s.replaced = map[string]*lease{}, make(chan struct{})
}

// Replace empties the store, as if the cluster were restored to its state before the first
// write.
func (s *Store) Replace() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.leases {
		l.end.Stop()
	}
	close(s.replaced)
	s.clear()
}

// ServeHTTP implements [http.Handler].
func (s *Store) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set(api.HeaderNode, "node0")
	switch r.URL.Path {
	case "/watch":
		s.watch(w, r)
		return
	case "/stream":
		http.NotFound(w, r)
		return
	}
	body, _ := io.ReadAll(r.Body)
	s.mu.Lock()
	defer s.mu.Unlock()
	answer, refusal := s.serve(w.Header(), r, body)
	w.Header().Set(api.HeaderRevision, strconv.FormatUint(s.revision, 10))
	switch value, bare := answer.([]byte); {
	case refusal.Code != "":
		refusal.Detail = refusal.Code
		w.WriteHeader(refusal.Status)
		_ = json.NewEncoder(w).Encode(refusal)
	case bare:
		_, _ = w.Write(value)
	default:
		_ = json.NewEncoder(w).Encode(answer)
	}
}

var (
	noKey    = api.Problem{Status: http.StatusNotFound, Code: api.CodeKeyNotFound}
	noLease  = api.Problem{Status: http.StatusNotFound, Code: api.CodeLeaseNotFound}
	conflict = api.Problem{Status: http.StatusPreconditionFailed, Code: api.CodePreconditionFailed}

	compacted  = api.Problem{Status: http.StatusGone, Code: api.CodeCompacted}
	notReached = api.Problem{Status: http.StatusServiceUnavailable, Code: api.CodeRevisionNotReached}
)

func (s *Store) serve(header http.Header, r *http.Request, body []byte) (answer any, refusal api.Problem) {
	switch path := r.URL.Path; {
	case path == "/status":
		return api.Status{Node: api.Node{ID: "node0", State: "leader"}}, refusal
	case path == "/keys":
		return s.list(r.URL.Query())
	case path == "/txn":
		return s.txn(body)
	case strings.HasPrefix(path, "/leases"):
		return s.serveLease(r.Method, strings.TrimPrefix(path, "/leases"), body)
	}
	key, _ := strings.CutPrefix(r.URL.Path, "/key/")
	old, found := s.keys[key]
	tag := strconv.Quote(strconv.FormatUint(old.ModRevision, 10))
	switch {
	case r.Method == http.MethodGet && !found:
		return nil, noKey
	case r.Method == http.MethodGet:
		header.Set("ETag", tag)
		return old.Value, refusal
	case r.Header.Get("If-None-Match") == "*" && found || cmp.Or(r.Header.Get("If-Match"), tag) != tag:
		return nil, conflict
	}
	o := api.Operation{Op: strings.ToLower(r.Method), Key: key, Value: body, Lease: r.URL.Query().Get("lease")}
	if o.Lease != "" && s.leases[o.Lease] == nil {
		return nil, noLease
	}
	s.revision++
	s.do(o)
	return api.WriteResponse{Revision: s.revision}, refusal
}

func (s *Store) list(q url.Values) (answer api.Keys, refusal api.Problem) {
	if least, _ := strconv.ParseUint(q.Get("min_revision"), 10, 64); least > s.revision {
		return answer, notReached
	}
	answer = api.Keys{Revision: s.revision, Items: []api.KeyValue{}}
	for _, key := range slices.Sorted(maps.Keys(s.keys)) {
		if within(q, key) {
			answer.Items = append(answer.Items, s.keys[key])
		}
	}
	if q.Has("newest_before") {
		answer.Items = newest(answer.Items, q)
	}
	if count := uint64(len(answer.Items)); q.Has("count_only") {
		answer.Items, answer.Count = nil, &count
	}
	return answer, refusal
}

// newest picks what a query with "newest_before" asks for.
func newest(keys []api.KeyValue, q url.Values) []api.KeyValue {
	before, _ := strconv.ParseUint(q.Get("newest_before"), 10, 64)
	limit, _ := strconv.Atoi(q.Get("limit"))
	keys = slices.DeleteFunc(keys, func(kv api.KeyValue) bool { return kv.CreateRevision >= before })
	slices.SortFunc(keys, func(a, b api.KeyValue) int { return cmp.Compare(b.CreateRevision, a.CreateRevision) })
	return keys[:min(len(keys), max(limit, 1))]
}

// within reports whether the query selects the key.
func within(q url.Values, key string) bool {
	to := q.Get("to")
	return strings.HasPrefix(key, q.Get("prefix")) && key >= q.Get("from") && (to == "" || key < to)
}

func (s *Store) txn(body []byte) (answer api.TxnResponse, refusal api.Problem) {
	var t api.TxnRequest
	if err := json.Unmarshal(body, &t); err != nil {
		panic(err)
	}
	steps := t.Success
	answer.Succeeded = !slices.ContainsFunc(t.Compare, func(c api.Compare) bool { return !s.holds(c) })
	if !answer.Succeeded {
		steps = t.Failure
	}
	for _, o := range steps {
		if o.Lease != "" && s.leases[o.Lease] == nil {
			return answer, noLease
		}
	}
	if len(steps) > 0 {
		s.revision++
	}
	for _, o := range steps {
		answer.Results = append(answer.Results, s.do(o))
	}
	answer.Revision = s.revision
	return answer, refusal
}

// Restore replaces a key's value but not its revisions, as another cluster's backup can.
func (s *Store) Restore(key, value string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	kv := s.keys[key]
	kv.Value = []byte(value)
	s.keys[key] = kv
}

// holds evaluates a comparison. It supports only "=".
func (s *Store) holds(c api.Compare) bool {
	kv, found := s.keys[c.Key]
	switch c.Target {
	case api.TargetExists:
		return found == c.Exists
	case api.TargetValue:
		return found && string(kv.Value) == string(c.Value)
	case api.TargetCreateRevision:
		return kv.CreateRevision == c.Number
	}
	return kv.ModRevision == c.Number
}

func (s *Store) do(o api.Operation) api.OperationResult {
	kv, found := s.keys[o.Key]
	result := api.OperationResult{Op: o.Op}
	event := api.Event{Type: o.Op, ID: strconv.FormatUint(s.revision, 10)}
	switch o.Op {
	case api.OpGet:
		if found {
			result.Item = &kv
		}
		return result
	case api.OpPut:
		kv = api.KeyValue{
			Key: o.Key, Value: o.Value, Lease: o.Lease, Version: kv.Version + 1,
			CreateRevision: cmp.Or(kv.CreateRevision, s.revision), ModRevision: s.revision,
		}
		s.keys[o.Key] = kv
		event.KeyValue = kv
	case api.OpDelete:
		if !found {
			return result
		}
		delete(s.keys, o.Key)
		event.KeyValue = api.KeyValue{Key: o.Key, ModRevision: s.revision}
	}
	s.events = append(s.events, event)
	close(s.news)
	s.news = make(chan struct{})
	return result
}

func (s *Store) watch(w http.ResponseWriter, r *http.Request) {
	since, _ := strconv.ParseUint(r.URL.Query().Get("since"), 10, 64)
	s.mu.Lock()
	replaced, known := s.replaced, since <= s.revision
	s.mu.Unlock()
	if !known {
		w.WriteHeader(compacted.Status)
		_ = json.NewEncoder(w).Encode(compacted)
		return
	}
	for sent := 0; ; {
		s.mu.Lock()
		if s.replaced != replaced {
			s.mu.Unlock()
			return
		}
		events, news := s.events[sent:], s.news
		s.mu.Unlock()
		wanted := slices.DeleteFunc(slices.Clone(events), func(e api.Event) bool {
			return e.ModRevision <= since || !within(r.URL.Query(), e.Key)
		})
		for i, e := range wanted {
			if i+1 < len(wanted) && wanted[i+1].ModRevision == e.ModRevision {
				e.ID += "." + strconv.Itoa(i+1) // the store cannot resume there
			}
			_, _ = io.WriteString(w, EventText(e))
		}
		sent += len(events)
		_ = http.NewResponseController(w).Flush()
		select {
		case <-news:
		case <-replaced:
		case <-r.Context().Done():
			return
		}
	}
}

// EventText returns e as a Server-Sent Event.
func EventText(e api.Event) string {
	data, err := json.Marshal(e)
	if err != nil {
		panic(err)
	}
	return fmt.Sprintf("id: %s\nevent: %s\ndata: %s\n\n", e.ID, e.Type, data)
}
