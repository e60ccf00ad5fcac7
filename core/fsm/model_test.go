package fsm

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// model is a naive implementation of the state's documentation.
type model struct {
	index, term uint64
	revision    uint64
	keys        map[string]KeyValue
	clusterID   string
	minVersion  uint32
	members     map[string]*pb.Member
	removed     []uint64
	settings    *pb.Settings
	modelPast
	modelOthers
}

func newModel() *model {
	return &model{
		keys: map[string]KeyValue{}, minVersion: 1, members: map[string]*pb.Member{}, settings: initialSettings(newest),
		past:   map[uint64]map[string]KeyValue{0: {}},
		leases: map[uint64]Lease{}, sessions: map[uint64]modelSession{},
	}
}

func (m *model) clone() *model {
	n := *m
	n.keys, n.members, n.removed, n.settings = maps.Clone(m.keys), maps.Clone(m.members), slices.Clone(m.removed), proto.CloneOf(m.settings)
	n.past, n.changes = maps.Clone(m.past), slices.Clone(m.changes)
	n.leases, n.sessions, n.answers = maps.Clone(m.leases), maps.Clone(m.sessions), slices.Clone(m.answers)
	return &n
}

// errRefused stands for any error.
var errRefused = errors.New("refused")

// apply carries out a command, whatever its identity.
func (m *model) apply(c *pb.Command) (r Result) {
	switch op := c.GetOp().(type) {
	case *pb.Command_Write:
		r = m.write(op.Write.GetMutations())
	case *pb.Command_Txn:
		r = m.transact(op.Txn)
	case *pb.Command_Compact:
		r.Err = m.compactTo(op.Compact)
	case *pb.Command_HoldHistory:
		r.Err = m.changeHold(op.HoldHistory)
	case *pb.Command_GrantLease, *pb.Command_KeepLease, *pb.Command_RevokeLease, *pb.Command_OpenSession, *pb.Command_CloseSession:
		r = m.applyOther(c)
	default:
		r.Deleted, r.Err = m.applyCluster(c)
	}
	r.Revision = m.revision
	m.past[m.revision] = maps.Clone(m.keys)
	return r
}

func (m *model) applyCluster(c *pb.Command) (deleted uint64, err error) {
	switch op := c.GetOp().(type) {
	case *pb.Command_Noop:
	case *pb.Command_InitCluster:
		id := op.InitCluster.GetClusterId()
		if id == "" || m.clusterID != "" && m.clusterID != id {
			return 0, errRefused
		}
		m.clusterID = id
	case *pb.Command_SetMember:
		member := op.SetMember.GetMember()
		if member.GetId() == "" || m.isRemoved(member.GetIncarnation()) || max(1, member.GetCommandVersion()) < m.minVersion {
			return 0, errRefused
		}
		m.members[member.GetId()] = proto.CloneOf(member)
	case *pb.Command_RemoveMember:
		return m.removeMember(op.RemoveMember), nil
	case *pb.Command_Configure:
		if n := op.Configure.GetSettings().HistoryRevisions; n != nil && *n == 0 {
			return 0, errRefused
		}
		proto.Merge(m.settings, op.Configure.GetSettings())
		if changed := op.Configure.GetSettings(); m.version >= version5 {
			m.revisionsSet = m.revisionsSet || changed.HistoryRevisions != nil
			m.bytesSet = m.bytesSet || changed.HistoryBytes != nil
		}
	case *pb.Command_SetMinVersion:
		v := op.SetMinVersion.GetVersion()
		if v < m.minVersion || v > m.minVersion && len(m.members) == 0 {
			return 0, errRefused
		}
		for _, member := range m.members {
			if v > max(1, member.GetCommandVersion()) {
				return 0, errRefused
			}
		}
		m.minVersion = v
	default:
		return 0, errRefused
	}
	return 0, nil
}

func (m *model) removeMember(r *pb.RemoveMember) (deleted uint64) {
	incarnation := r.GetIncarnation()
	member, found := m.members[r.GetId()]
	if found && incarnation == 0 {
		incarnation = member.GetIncarnation()
	}
	if found && member.GetIncarnation() == incarnation {
		delete(m.members, r.GetId())
		deleted = 1
	}
	if r.GetTombstone() && incarnation != 0 && !m.isRemoved(incarnation) {
		m.removed = append(m.removed, incarnation)
	}
	return deleted
}

func (m *model) isRemoved(incarnation uint64) bool {
	return incarnation != 0 && slices.Contains(m.removed, incarnation)
}

// differs describes where a state differs from the model.
func (m *model) differs(s *State) error {
	got, _ := s.SummaryNow()
	if got.Index != m.index || got.Term != m.term || got.Revision != m.revision || got.Keys != uint64(len(m.keys)) {
		return fmt.Errorf("summary is %+v, want index %d, term %d, revision %d, keys %d",
			got, m.index, m.term, m.revision, len(m.keys))
	}
	for _, key := range alphabet {
		kv, revision, found := s.Get([]byte(key))
		want, exists := m.keys[key]
		if revision != m.revision || found != exists {
			return fmt.Errorf("Get(%q) found %v at revision %d, want %v at %d", key, found, revision, exists, m.revision)
		}
		if found && fmt.Sprint(kv) != fmt.Sprint(want) {
			return fmt.Errorf("Get(%q) is %+v, want %+v", key, kv, want)
		}
	}
	want := slices.SortedFunc(maps.Values(m.members), func(a, b *pb.Member) int { return cmp.Compare(a.GetId(), b.GetId()) })
	if members := s.Members(); !slices.EqualFunc(members, want, func(a, b *pb.Member) bool { return proto.Equal(a, b) }) {
		return fmt.Errorf("members are %v, want %v", members, want)
	}
	if oldest, lossless := s.Compacted(); oldest != m.oldest || lossless != m.lossless {
		return fmt.Errorf("it is compacted to %d and %d, want %d and %d", oldest, lossless, m.oldest, m.lossless)
	}
	if got, want := s.HistoryLimits(), m.historyLimits(); got != want {
		return fmt.Errorf("the history's limits are %+v, want %+v", got, want)
	}
	if s.ClusterID() != m.clusterID || s.MinVersion() != m.minVersion {
		return fmt.Errorf("cluster is %q at command version %d, want %q at %d", s.ClusterID(), s.MinVersion(), m.clusterID, m.minVersion)
	}
	if got := s.Settings(); !proto.Equal(got, m.settings) {
		return fmt.Errorf("settings are %v, want %v", got, m.settings)
	}
	for incarnation := range uint64(maxIncarnation + 1) {
		if got, want := s.Removed(incarnation), m.isRemoved(incarnation); got != want {
			return fmt.Errorf("Removed(%d) is %v, want %v", incarnation, got, want)
		}
	}
	return m.othersDiffer(s)
}

func (m *model) write(mutations []*pb.Mutation) Result {
	var steps []*pb.Operation
	for _, mu := range mutations {
		steps = append(steps, command.Do(mu))
	}
	r := m.transact(&pb.Txn{Success: steps})
	return Result{Deleted: r.Deleted, Err: r.Err}
}

func (m *model) transact(txn *pb.Txn) Result {
	if malformed(txn) {
		return Result{Err: errRefused}
	}
	foreseen := m.clone()
	trial := modelRun{model: foreseen, before: m.keys}
	trial.run(txn)
	if trial.err == nil {
		trial.err = m.admits(trial.mutations)
	}
	if trial.err != nil {
		return Result{Err: trial.err}
	}
	before := len(m.changes)
	r := modelRun{model: m, before: maps.Clone(m.keys)}
	succeeded, steps := r.run(txn)
	if len(m.changes) > before {
		m.revision++
	}
	return Result{Succeeded: succeeded, Steps: steps, Deleted: r.deleted}
}

func malformed(txn *pb.Txn) bool {
	for _, c := range txn.GetCompare() {
		if c.GetTarget() == nil || len(c.GetKey()) == 0 && c.GetAll() == nil {
			return true
		}
	}
	return slices.ContainsFunc(slices.Concat(txn.GetSuccess(), txn.GetFailure()), func(o *pb.Operation) bool {
		mu := o.GetMutation()
		switch {
		case o.GetScan() != nil:
			return false
		case o.GetTxn() != nil:
			return malformed(o.GetTxn())
		case mu == nil:
			return len(o.GetGet()) == 0
		}
		return mu.GetAction() == nil || len(mu.GetKey()) == 0 && mu.GetDeleteRange() == nil || keeps(mu) && !isPut(mu)
	})
}

// modelRun runs a transaction, including nested ones.
type modelRun struct {
	*model
	before    map[string]KeyValue
	mutations []*pb.Operation // as they were in the end
	deleted   uint64
	err       error
}

func (r *modelRun) run(txn *pb.Txn) (succeeded bool, steps []StepResult) {
	succeeded = !slices.ContainsFunc(txn.GetCompare(), func(c *pb.Compare) bool { return !holdsIn(r.before, c) })
	branch := txn.GetSuccess()
	if !succeeded {
		branch = txn.GetFailure()
	}
	steps = make([]StepResult, len(branch))
	for i, o := range branch {
		step := &steps[i]
		switch {
		case o.GetMutation() != nil:
			r.mutate(o.GetMutation(), step)
		case o.GetScan() != nil:
			r.scan(o.GetScan(), step)
		case o.GetTxn() != nil:
			step.Succeeded, step.Steps = r.run(o.GetTxn())
		default:
			step.KeyValue, step.Found = r.keys[string(o.GetGet())]
		}
		if r.err != nil {
			break
		}
	}
	return succeeded, steps
}

func (r *modelRun) mutate(mu *pb.Mutation, step *StepResult) {
	was, exists := r.keys[string(mu.GetKey())]
	if keeps(mu) {
		if !exists {
			r.err = ErrNoKey
			return
		}
		kept := command.PutLeased(mu.GetKey(), mu.GetPut(), mu.GetLease())
		kept.Previous = mu.GetPrevious()
		if mu.GetKeepValue() {
			kept.Action = &pb.Mutation_Put{Put: was.Value.Bytes()}
		}
		if mu.GetKeepLease() {
			kept.Lease = was.Lease
		}
		mu = kept
	}
	if mu.GetPrevious() && mu.GetDeleteRange() != nil {
		for _, key := range keysIn(r.keys, Range{string(mu.GetKey()), string(mu.GetDeleteRange().GetTo())}) {
			step.Previous = append(step.Previous, r.keys[key])
		}
	} else if mu.GetPrevious() && exists {
		step.Previous = []KeyValue{was}
	}
	r.mutations = append(r.mutations, command.Do(mu))
	step.Deleted = r.model.mutate(mu, r.revision+1)
	r.deleted += step.Deleted
}

func (r *modelRun) scan(q *pb.Scan, step *StepResult) {
	keys := r.keys
	if q.GetRevision() != 0 {
		if keys, _, r.err = r.at(q.GetRevision()); r.err != nil {
			return
		}
	}
	in := keysIn(keys, Range{string(q.GetFrom()), string(q.GetTo())})
	step.Count = uint64(len(in))
	if n := int(q.GetLimit()); n != 0 {
		in = in[:min(n, len(in))]
	}
	if q.GetCountOnly() {
		in = nil
	}
	for _, key := range in {
		kv := keys[key]
		if q.GetKeysOnly() {
			kv.Value = Value{}
		}
		step.Items = append(step.Items, kv)
	}
}

func isPut(mu *pb.Mutation) bool {
	_, put := mu.GetAction().(*pb.Mutation_Put)
	return put
}

// admits checks the leases, and that any growth of the state fits into its quota.
func (m *model) admits(branch []*pb.Operation) error {
	size, growth := m.size(), 0
	after := map[string]int{}
	for key, kv := range m.keys {
		after[key] = keyBytes + len(key) + kv.Value.Len()
	}
	for _, o := range branch {
		mu := o.GetMutation()
		if mu == nil || mu.GetDeleteRange() != nil {
			continue
		}
		if _, granted := m.leases[mu.GetLease()]; mu.GetLease() != 0 && !granted {
			return ErrNoLease
		}
		key, is := string(mu.GetKey()), 0
		if isPut(mu) {
			is = keyBytes + len(key) + len(mu.GetPut())
		}
		growth += is - after[key]
		after[key] = is
	}
	if quota := m.settings.GetQuotaBytes(); quota != 0 && growth > 0 && uint64(size+growth) > quota {
		return ErrFull
	}
	return nil
}

func (m *model) size() int {
	size := leaseBytes * len(m.leases)
	for _, kv := range m.keys {
		size += keyBytes + recordSize(kv)
	}
	return size
}

func recordSize(kv KeyValue) int {
	return kv.record().size()
}

func (m *model) mutate(mu *pb.Mutation, revision uint64) (deleted uint64) {
	key := string(mu.GetKey())
	old, existed := m.keys[key]
	switch {
	case isPut(mu):
		if !existed {
			old.CreateRevision = revision
		}
		m.keys[key] = KeyValue{
			Key: key, Value: ValueOf(mu.GetPut()), CreateRevision: old.CreateRevision, ModRevision: revision,
			Version: old.Version + 1, Lease: mu.GetLease(),
		}
		m.changed(key, old, existed, revision)
	case mu.GetDeleteRange() != nil:
		for _, k := range keysIn(m.keys, Range{key, string(mu.GetDeleteRange().GetTo())}) {
			m.delete(k, revision)
			deleted++
		}
	case existed:
		m.delete(key, revision)
		deleted = 1
	}
	return deleted
}

func (m *model) delete(key string, revision uint64) {
	old := m.keys[key]
	delete(m.keys, key)
	m.changed(key, old, true, revision)
}

// keysIn lists the keys of a range in order.
func keysIn(keys map[string]KeyValue, r Range) []string {
	var in []string
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		if key >= r.From && (key < r.To || r.To == "") {
			in = append(in, key)
		}
	}
	return in
}

func holdsIn(keys map[string]KeyValue, c *pb.Compare) bool {
	if c.GetAll() == nil {
		kv, exists := keys[string(c.GetKey())]
		return holdsOf(kv, exists, c)
	}
	in := keysIn(keys, Range{string(c.GetKey()), string(c.GetAll().GetTo())})
	if len(in) == 0 {
		return holdsOf(KeyValue{}, false, c)
	}
	return !slices.ContainsFunc(in, func(key string) bool { return !holdsOf(keys[key], true, c) })
}

func holdsOf(kv KeyValue, exists bool, c *pb.Compare) bool {
	order := 0
	switch t := c.GetTarget().(type) {
	case *pb.Compare_Value:
		if !exists {
			return false
		}
		order = bytes.Compare(kv.Value.Bytes(), t.Value)
	case *pb.Compare_Version:
		order = cmp.Compare(kv.Version, t.Version)
	case *pb.Compare_CreateRevision:
		order = cmp.Compare(kv.CreateRevision, t.CreateRevision)
	case *pb.Compare_ModRevision:
		order = cmp.Compare(kv.ModRevision, t.ModRevision)
	case *pb.Compare_Lease:
		order = cmp.Compare(kv.Lease, t.Lease)
	case *pb.Compare_Exists:
		order = map[bool]int{true: 1}[exists] - map[bool]int{true: 1}[t.Exists]
	}
	return map[pb.Compare_Relation]bool{
		command.Equal: order == 0, command.NotEqual: order != 0, command.Less: order < 0, command.Greater: order > 0,
	}[c.GetRelation()]
}

// modelOthers holds the leases and the remembered answers.
type modelOthers struct {
	lastID   uint64
	ended    uint64 // the highest generation of a lease that has ended
	leases   map[uint64]Lease
	sessions map[uint64]modelSession
	answers  []modelAnswer // in the order that they were given
	version  uint32
	answered uint64 // by key
}

type modelSession struct{ used, acknowledged uint64 }

type modelAnswer struct {
	command *pb.Command
	result  Result
}

func (m *model) applyOther(c *pb.Command) (r Result) {
	switch op := c.GetOp().(type) {
	case *pb.Command_GrantLease:
		ttl := op.GrantLease.GetTtlMs()
		if quota := m.settings.GetQuotaBytes(); ttl == 0 || ttl > maxTTL {
			return Result{Err: ErrTTL}
		} else if op.GrantLease.GetId() != 0 && m.version < version4 {
			return Result{Err: ErrMinVersion}
		} else if quota != 0 && uint64(m.size()+leaseBytes) > quota {
			return Result{Err: ErrFull}
		}
		id := op.GrantLease.GetId()
		if _, exists := m.leases[id]; exists {
			return Result{Err: ErrLeaseExists}
		}
		for taken := id == 0; taken; _, taken = m.leases[id] {
			m.lastID++
			id = m.lastID
		}
		m.leases[id] = Lease{ID: id, TTL: time.Duration(ttl) * time.Millisecond, Generation: m.ended + 1}
		return Result{ID: id}
	case *pb.Command_KeepLease:
		l, granted := m.leases[op.KeepLease.GetId()]
		if !granted {
			return Result{Err: ErrNoLease}
		}
		l.Generation++
		m.leases[l.ID] = l
	case *pb.Command_RevokeLease:
		l, granted := m.leases[op.RevokeLease.GetId()]
		if !granted {
			return Result{Err: ErrNoLease}
		}
		if g := op.RevokeLease.GetGeneration(); g != 0 && g != l.Generation {
			return Result{Err: ErrRenewed}
		}
		for _, key := range m.leased(l.ID) {
			m.delete(key, m.revision+1)
			r.Deleted++
		}
		if r.Deleted > 0 {
			m.revision++
		}
		delete(m.leases, l.ID)
		if m.version >= version11 {
			m.ended = max(m.ended, l.Generation)
		}
	case *pb.Command_OpenSession:
		for uint64(len(m.sessions)) >= m.settings.GetMaxSessions() {
			m.closeSession(m.idlest())
		}
		m.lastID++
		m.sessions[m.lastID] = modelSession{used: m.index}
		return Result{ID: m.lastID}
	case *pb.Command_CloseSession:
		if _, open := m.sessions[op.CloseSession.GetId()]; !open {
			return Result{Err: ErrNoSession}
		}
		m.closeSession(op.CloseSession.GetId())
	}
	return r
}

func (m *model) leased(id uint64) []string {
	return slices.DeleteFunc(keysIn(m.keys, Range{}), func(key string) bool { return m.keys[key].Lease != id })
}

func (m *model) closeSession(id uint64) {
	delete(m.sessions, id)
	m.answers = slices.DeleteFunc(slices.Clone(m.answers), func(a modelAnswer) bool { return a.command.GetSessionId() == id })
}

// idlest returns the least recently used session, or the oldest of several.
func (m *model) idlest() uint64 {
	return slices.MinFunc(slices.Sorted(maps.Keys(m.sessions)), func(a, b uint64) int { return cmp.Compare(m.sessions[a].used, m.sessions[b].used) })
}

// upgrade begins a version.
func (m *model) upgrade(version uint32) {
	if m.version < version2 && version >= version2 && m.keyed() > 0 {
		m.answered = m.keyed() + 1
	}
	m.version = max(m.version, version)
}

// keyed is how many answers by key are remembered.
func (m *model) keyed() (n uint64) {
	for _, a := range m.answers {
		if a.command.GetSessionId() == 0 {
			n++
		}
	}
	return n
}

// applyOnce applies a command unless it was answered before.
func (m *model) applyOnce(c *pb.Command) Result {
	if c.GetSessionId() != 0 {
		return m.applyIdentified(c)
	}
	before := m.keyed()
	known := slices.ContainsFunc(m.answers, func(a modelAnswer) bool {
		return a.command.GetSessionId() == 0 && string(a.command.GetIdempotencyKey()) == string(c.GetIdempotencyKey())
	})
	if from := c.GetEarliestAnswer(); !known && m.version >= version2 && from != 0 && from+before <= m.answered {
		return Result{Revision: m.revision, Err: ErrForgotten, Answered: m.answered}
	}
	r := m.applyIdentified(c)
	if !known && r.Err == nil && m.version >= version2 {
		m.answered++
	}
	r.Answered = m.answered
	return r
}

func (m *model) applyIdentified(c *pb.Command) Result {
	id := c.GetSessionId()
	if id != 0 {
		own, open := m.sessions[id]
		if !open {
			return Result{Revision: m.revision, Err: ErrNoSession}
		}
		own = modelSession{m.index, max(own.acknowledged, c.GetAcknowledged())}
		m.sessions[id] = own
		m.answers = slices.DeleteFunc(slices.Clone(m.answers), func(a modelAnswer) bool {
			return a.command.GetSessionId() == id && a.command.GetRequestId() <= own.acknowledged
		})
		if c.GetRequestId() <= own.acknowledged {
			return Result{Revision: m.revision, Err: ErrAcknowledged}
		}
	}
	for _, a := range m.answers {
		if a.command.GetSessionId() != id || id != 0 && a.command.GetRequestId() != c.GetRequestId() ||
			id == 0 && string(a.command.GetIdempotencyKey()) != string(c.GetIdempotencyKey()) {
			continue
		}
		if a.command.GetFingerprint() != c.GetFingerprint() {
			return Result{Revision: m.revision, Err: ErrReused}
		}
		a.result.Repeated = true
		return a.result
	}
	r := m.apply(c)
	if _, open := m.sessions[id]; r.Err == nil && (id == 0 || open) {
		m.answers = append(slices.Clone(m.answers), modelAnswer{c, r})
		m.forget(id)
	}
	return r
}

// forget keeps the session answers or the keyed answers within their bounds.
func (m *model) forget(session uint64) {
	held, total, oldest, n := map[uint64]int{}, 0, -1, uint64(0)
	for i, a := range m.answers {
		id := a.command.GetSessionId()
		if (id == 0) != (session == 0) {
			continue
		}
		size := answerBytes + len(encodeResult(&a.result, true))
		if id == 0 {
			size += len(a.command.GetIdempotencyKey())
		}
		held[id] += size
		total += size
		if n++; n == 1 {
			oldest = i
		}
	}
	full := uint64(total) > m.settings.GetIdempotencyBytes()
	if session != 0 && full {
		m.closeSession(slices.MinFunc(slices.Sorted(maps.Keys(m.sessions)), func(a, b uint64) int { return cmp.Compare(held[b], held[a]) }))
	} else if session == 0 && n > 1 && (full || n > m.settings.GetIdempotencyRequests()) {
		m.answers = slices.Delete(slices.Clone(m.answers), oldest, oldest+1)
		m.forget(0)
	}
}

func (m *model) othersDiffer(s *State) error {
	var want []Lease
	for _, id := range slices.Sorted(maps.Keys(m.leases)) {
		l, keys := m.leases[id], m.leased(id)
		l.Keys = len(keys)
		want = append(want, l)
		if got, gotKeys, err := s.Lease(id); got != l || !slices.Equal(gotKeys, keys) || err != nil {
			return fmt.Errorf("lease %d is %+v with %q, %v, want %+v with %q", id, got, gotKeys, err, l, keys)
		}
	}
	if got := s.Leases(); !slices.Equal(got, want) {
		return fmt.Errorf("leases are %+v, want %+v", got, want)
	}
	never := m.lastID + 1
	for _, chosen := m.leases[never]; chosen; _, chosen = m.leases[never] {
		never++
	}
	if _, _, err := s.Lease(never); err != ErrNoLease { //nolint:errorlint // it must be the sentinel
		return fmt.Errorf("a lease that was never granted gives %v", err)
	}
	if got := s.Size(); got != uint64(m.size()) {
		return fmt.Errorf("the size is %d, want %d", got, m.size())
	}
	return nil
}

// modelPast holds the keys at each revision, and the changes between revisions.
type modelPast struct {
	oldest   uint64
	lossless uint32 // the newest compaction while there was nothing to forget
	past     map[uint64]map[string]KeyValue
	changes  []modelChange

	hold                   hold
	revisionsSet, bytesSet bool
}

type modelChange struct {
	Event
	held uint64
}

// compact forgets the oldest revisions, at the end of each entry.
func (m *model) compact() {
	l := m.historyLimits()
	for l.Revisions > 0 && m.revision > m.oldest+l.Revisions || m.revision > m.oldest+1 && m.held() > l.Bytes {
		m.oldest++
	}
}

func (m *model) historyLimits() HistoryLimits {
	l := HistoryLimits{
		Revisions: m.settings.GetHistoryRevisions(), Bytes: m.settings.GetHistoryBytes(),
		Held: m.hold.active, Renewed: m.hold.renewed, Cap: m.hold.maxBytes,
	}
	if l.Held && !m.revisionsSet && l.Revisions == 100_000 {
		l.Revisions = 0
	}
	if l.Held && !m.bytesSet && l.Bytes == 64<<20 {
		l.Budget = 1 << 30
		if quota := int64(m.settings.GetQuotaBytes()); quota > 0 {
			l.Budget = uint64(max(0, min(quota/4, quota-int64(m.size()))))
		}
		l.Bytes = max(l.Bytes, min(l.Budget, cmp.Or(l.Cap, l.Budget)))
	}
	return l
}

func (m *model) changeHold(c *pb.HoldHistory) error {
	if m.version < version7 {
		return ErrMinVersion
	}
	switch c.GetChange().(type) {
	case *pb.HoldHistory_Renew:
		m.hold.active, m.hold.renewed = true, m.revision
	case *pb.HoldHistory_Release:
		if c.GetRelease() == m.hold.renewed {
			m.hold.active = false
		}
	default:
		m.hold.maxBytes = c.GetMaxBytes()
	}
	return nil
}

func (m *model) compactTo(c *pb.Compact) error {
	if m.version >= version7 && c.GetRevision() <= m.revision {
		m.hold.active, m.hold.renewed = true, m.revision
	}
	switch revision := c.GetRevision(); {
	case revision > m.revision:
		return ErrFutureRevision
	case revision == 0 && m.oldest == 0 && c.GetLossless() > m.lossless:
		m.lossless = c.GetLossless()
		return nil
	case revision <= m.oldest:
		return &CompactedError{m.oldest}
	}
	m.oldest = c.GetRevision()
	return nil
}

func (m *model) held() (held uint64) {
	for _, c := range m.changes {
		if c.ModRevision > m.oldest {
			held += c.held
		}
	}
	return held
}

// changed records a change for watchers.
func (m *model) changed(key string, old KeyValue, existed bool, revision uint64) {
	kv, exists := m.keys[key]
	if !exists {
		kv = KeyValue{Key: key, ModRevision: revision}
	}
	c := modelChange{Event{KeyValue: kv, Deleted: !exists, Position: Position{revision, 1}}, changeBytes}
	if existed {
		c.old = old.record()
		c.held += uint64(recordSize(old))
	}
	if n := len(m.changes); n > 0 && m.changes[n-1].ModRevision == revision {
		c.Position.N = m.changes[n-1].Position.N + 1
	}
	m.changes = append(m.changes, c)
}

// at returns the keys at a revision, and that revision.
func (m *model) at(revision uint64) (map[string]KeyValue, uint64, error) {
	switch {
	case revision == 0:
		revision = m.revision
	case revision > m.revision:
		return nil, 0, ErrFutureRevision
	case revision < m.oldest:
		return nil, 0, &CompactedError{m.oldest}
	}
	return m.past[revision], revision, nil
}

func (m *model) events(r Range, after Position) ([]Event, error) {
	if after.Revision > m.revision {
		return nil, ErrFutureRevision
	}
	if after.Revision < m.oldest || after.Revision == m.oldest && after.N > 0 {
		// A key that was written before is still as it was then.
		kv, lives := m.keys[r.From]
		if r != Single(r.From) || !lives || kv.ModRevision > after.Revision || kv.ModRevision == after.Revision && after.N > 0 {
			return nil, &CompactedError{m.oldest}
		}
		after = Position{Revision: m.oldest}
	}
	var events []Event
	for _, c := range m.changes {
		at := c.Position
		later := at.Revision > after.Revision || at.Revision == after.Revision && after.N > 0 && at.N > after.N
		if !later || len(keysIn(map[string]KeyValue{c.Key: {}}, r)) == 0 {
			continue
		}
		if n := len(events); n > 0 && events[n-1].Position.Revision != at.Revision {
			events[n-1].Position.N = 0
		}
		events = append(events, c.Event)
	}
	if n := len(events); n > 0 {
		events[n-1].Position.N = 0
	}
	return events, nil
}
