package fsm

import (
	"cmp"
	"slices"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm/snapshotpb"
)

const (
	// maxUnacknowledged is how many answers a session may leave unacknowledged.
	maxUnacknowledged = 10_000
	// answerBytes is the overhead counted for a remembered answer.
	answerBytes = 128
	// maxIdempotencyKey is in bytes.
	maxIdempotencyKey = 1024
)

// answer is a remembered result, which is replayed for a retry. It belongs either to a request in a
// session or to an idempotency key.
type answer struct {
	session, request uint64
	key              string
	fingerprint      uint64
	result           string // encoded by encodeResult
	user             uint64 // for a keyed answer, the only user who may replay it; 0 for any
}

func (a *answer) bytes() uint64 { return answerBytes + uint64(len(a.key)+len(a.result)) }

func (a *answer) hash() uint64 {
	b := appendFrame(make([]byte, 0, 128), 'a', a.session)
	b = appendFrame(b, 'r', a.request)
	b = appendFrame(b, 'f', a.fingerprint)
	b = appendString(b, a.key)
	return xxhash.Sum64(appendOwner(appendString(b, a.result), a.user))
}

// answers is a queue of answers. It reuses the space freed at its front, so a queue of steady size
// never reallocates.
type answers struct {
	places []answer
	empty  int // unused places at the front
}

func (as *answers) list() []answer { return as.places[as.empty:] }

func (as *answers) clone() answers { return answers{places: slices.Clone(as.list())} }

func (as *answers) insert(i int, a answer) { as.places = slices.Insert(as.places, as.empty+i, a) }

// drop removes the first one.
func (as *answers) drop() {
	as.places[as.empty] = answer{}
	if as.empty++; as.empty > len(as.places)/2 {
		as.places, as.empty = slices.Delete(as.places, 0, as.empty), 0
	}
}

// session is one client's requests. Answers ascend by request.
type session struct {
	id           uint64
	used         uint64 // index of the newest entry with one of its requests
	acknowledged uint64
	owner        uint64 // owning user; 0 for none
	answers      answers
	bytes        uint64 // of the answers
}

func (s *session) hash() uint64 {
	b := appendFrame(make([]byte, 0, 128), 's', s.id)
	b = appendFrame(b, 'u', s.used)
	return xxhash.Sum64(appendOwner(appendFrame(b, 'a', s.acknowledged), s.owner))
}

// dedupTable remembers answers, to deduplicate retried requests.
type dedupTable struct {
	sessions     []session // ascending by id
	sessionBytes uint64    // of their answers

	// The answers to requests with an idempotency key, oldest first. They are numbered
	// consecutively from firstKeyed.
	keyed      answers
	firstKeyed int
	keyedBytes uint64
	numbers    map[string]int
	answered   uint64 // total number of keyed answers; 0 before version 2
}

// countAnswers initializes answered. All answers already forgotten count as one.
func (t *dedupTable) countAnswers() {
	// The newest answer is always remembered, so an empty queue means there were none.
	if t.answered = uint64(len(t.keyed.list())); t.answered > 0 {
		t.answered++
	}
}

// mayHaveForgotten reports whether c, which has no remembered answer, may have been answered
// earlier.
func (t *dedupTable) mayHaveForgotten(c *pb.Command) bool {
	forgotten := t.answered - uint64(len(t.keyed.list()))
	return c.GetEarliestAnswer() != 0 && c.GetEarliestAnswer() <= forgotten
}

func (t *dedupTable) find(id uint64) (at int, found bool) {
	return slices.BinarySearchFunc(t.sessions, id, func(s session, id uint64) int { return cmp.Compare(s.id, id) })
}

// CheckForgotten reports whether c, a request with an idempotency key, would be rejected with
// [ErrForgotten] now, and if so returns that result.
func (s *State) CheckForgotten(c *pb.Command) (r Result, refused bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if _, known := s.dedup.numbers[string(c.GetIdempotencyKey())]; known || !s.since(version2) || !s.dedup.mayHaveForgotten(c) {
		return Result{}, false
	}
	return Result{Revision: s.revision, Answered: s.dedup.answered, Err: ErrForgotten}, true
}

// applyOnce applies a command that has an identity, unless it was applied before.
func (s *State) applyOnce(c *pb.Command, r *Result) error {
	if c.GetSessionId() != 0 {
		return s.applyInSession(c, r)
	}
	err := s.applyByKey(c, r)
	r.Answered = s.dedup.answered
	return err
}

func (s *State) applyByKey(c *pb.Command, r *Result) error {
	if len(c.GetIdempotencyKey()) > maxIdempotencyKey {
		return ErrTooLarge
	}
	if n, known := s.dedup.numbers[string(c.GetIdempotencyKey())]; known {
		return s.repeat(&s.dedup.keyed.list()[n-s.dedup.firstKeyed], c, r)
	}
	if s.since(version2) && s.dedup.mayHaveForgotten(c) {
		return ErrForgotten
	}
	if err := s.apply(c, r); err != nil {
		return err
	}
	r.Revision = s.revision
	s.rememberKeyed(answer{
		key: string(c.GetIdempotencyKey()), fingerprint: c.GetFingerprint(), result: s.encodeResult(r), user: c.GetUser(),
	})
	if s.since(version2) {
		s.dedup.answered++
	}
	keep := &s.cluster.limits
	for n := len(s.dedup.keyed.list()); n > 1 && (uint64(n) > keep.requests || s.dedup.keyedBytes > keep.requestBytes); n-- {
		s.forgetKeyed()
	}
	return nil
}

// repeat replays an answer, if the request is the same.
func (s *State) repeat(a *answer, c *pb.Command, r *Result) error {
	if a.fingerprint != c.GetFingerprint() || !sameOwner(a.user, c.GetUser()) {
		return ErrReused
	}
	again, err := s.decodeResult(a.result)
	if err == nil {
		*r = again
		r.Repeated = true
	}
	return err
}

func (s *State) rememberKeyed(a answer) {
	o := &s.dedup
	n := len(o.keyed.list())
	o.numbers[a.key] = o.firstKeyed + n
	o.keyed.insert(n, a)
	o.keyedBytes += a.bytes()
	s.otherSum += a.hash()
}

func (s *State) forgetKeyed() {
	o := &s.dedup
	a := &o.keyed.list()[0]
	delete(o.numbers, a.key)
	o.keyedBytes -= a.bytes()
	s.otherSum -= a.hash()
	o.keyed.drop()
	o.firstKeyed++
}

func (s *State) applyInSession(c *pb.Command, r *Result) error {
	at, found := s.dedup.find(c.GetSessionId())
	if !found {
		return ErrNoSession
	}
	s.touchSession(at, c.GetAcknowledged())
	own := &s.dedup.sessions[at]
	request := c.GetRequestId()
	remembered := own.answers.list()
	i, known := slices.BinarySearchFunc(remembered, request, func(a answer, id uint64) int { return cmp.Compare(a.request, id) })
	switch {
	case request <= own.acknowledged:
		return ErrAcknowledged
	case known:
		return s.repeat(&remembered[i], c, r)
	case len(remembered) == maxUnacknowledged:
		return ErrUnacknowledged
	}
	if err := s.apply(c, r); err != nil {
		return err
	}
	r.Revision = s.revision
	// The command may have opened or closed a session.
	if at, found = s.dedup.find(c.GetSessionId()); found {
		s.remember(at, i, answer{session: c.GetSessionId(), request: request, fingerprint: c.GetFingerprint(), result: s.encodeResult(r)})
		if s.dedup.sessionBytes > s.cluster.limits.requestBytes {
			s.closeLargest()
		}
	}
	return nil
}

// touchSession marks a session as used and drops its acknowledged answers.
func (s *State) touchSession(at int, acknowledged uint64) {
	own := &s.dedup.sessions[at]
	s.otherSum -= own.hash()
	own.used, own.acknowledged = s.index, max(own.acknowledged, acknowledged)
	s.otherSum += own.hash()
	for a := own.answers.list(); len(a) > 0 && a[0].request <= own.acknowledged; a = own.answers.list() {
		s.forgetAnswer(own, &a[0])
		own.answers.drop()
	}
}

// remember inserts an answer at position i of a session's answers.
func (s *State) remember(at, i int, a answer) {
	own := &s.dedup.sessions[at]
	own.answers.insert(i, a)
	s.noteAnswer(own, &a)
}

func (s *State) noteAnswer(own *session, a *answer) {
	own.bytes += a.bytes()
	s.dedup.sessionBytes += a.bytes()
	s.otherSum += a.hash()
}

func (s *State) forgetAnswer(own *session, a *answer) {
	own.bytes -= a.bytes()
	s.dedup.sessionBytes -= a.bytes()
	s.otherSum -= a.hash()
}

// openSession creates a session, evicting the least recently used one if necessary.
func (s *State) openSession(owner uint64) (id uint64) {
	for len(s.dedup.sessions) >= s.cluster.limits.sessions {
		s.closeIdlest()
	}
	s.lastID++
	s.addSession(session{id: s.lastID, used: s.index, owner: owner})
	return s.lastID
}

// addSession adds a session whose id is above all others.
func (s *State) addSession(own session) {
	s.dedup.sessions = append(s.dedup.sessions, own)
	s.otherSum += own.hash()
}

func (s *State) closeSession(id uint64) error {
	at, found := s.dedup.find(id)
	if !found {
		return ErrNoSession
	}
	s.removeSession(at)
	return nil
}

func (s *State) closeIdlest() {
	idlest := 0
	for i := range s.dedup.sessions {
		if s.dedup.sessions[i].used < s.dedup.sessions[idlest].used {
			idlest = i
		}
	}
	s.removeSession(idlest)
}

// closeLargest closes the session whose answers use the most memory, so that one client that never
// acknowledges does not evict other clients' sessions.
func (s *State) closeLargest() {
	largest := 0
	for i := range s.dedup.sessions {
		if s.dedup.sessions[i].bytes > s.dedup.sessions[largest].bytes {
			largest = i
		}
	}
	s.removeSession(largest)
}

func (s *State) removeSession(at int) {
	own := &s.dedup.sessions[at]
	for _, a := range own.answers.list() {
		s.forgetAnswer(own, &a)
	}
	s.otherSum -= own.hash()
	s.dedup.sessions = slices.Delete(s.dedup.sessions, at, at+1)
}

const (
	fieldRevision   = 1 // of snapshotpb.Result
	fieldDeleted    = 2
	fieldID         = 3
	fieldSucceeded  = 4
	fieldSteps      = 5
	fieldGone       = 6
	fieldWritten    = 7
	fieldSkipped    = 8
	fieldIncomplete = 9

	fieldStepDeleted   = 2 // of snapshotpb.Step, whose field 1 is the key
	fieldValueHash     = 3 // the same in snapshotpb.Item
	fieldStepPrevious  = 4
	fieldStepItems     = 5
	fieldStepCount     = 6
	fieldStepSucceeded = 7
	fieldStepSteps     = 8

	// maxRememberedValues is how many bytes of values a remembered answer may hold. Beyond that,
	// the values are looked up again on replay; otherwise a few large answers would evict all
	// others.
	maxRememberedValues = 128
	// maxRememberedSteps bounds the size of a remembered answer with many keys. For a longer one,
	// only the fact that it was given is remembered.
	maxRememberedSteps = 64 << 10
)

func (s *State) encodeResult(r *Result) string {
	return encodeResult(r, !s.since(version2) || valuesIn(r.Steps) <= maxRememberedValues)
}

// valuesIn returns the total size of the values in an answer.
func valuesIn(steps []StepResult) (size int) {
	for i := range steps {
		step := &steps[i]
		size += step.KeyValue.Value.Len() + valuesIn(step.Steps)
		for _, all := range [][]KeyValue{step.Previous, step.Items} {
			for _, kv := range all {
				size += kv.Value.Len()
			}
		}
	}
	return size
}

// encodeResult encodes the result of an applied command as a snapshotpb.Result. The checksum covers
// the encoding, so it is written by hand: generated code does not guarantee the order of fields.
func encodeResult(r *Result, withValues bool) string {
	b := appendNumber(nil, fieldRevision, r.Revision)
	b = appendNumber(b, fieldDeleted, r.Deleted)
	b = appendNumber(b, fieldID, r.ID)
	b = appendNumber(b, fieldSucceeded, number(r.Succeeded))
	before := len(b)
	b = appendSteps(b, fieldSteps, r.Steps, withValues)
	if len(b) > maxRememberedSteps && slices.ContainsFunc(r.Steps, hasMany) {
		b = appendNumber(b[:before], fieldGone, 1)
	}
	b = appendNumber(b, fieldWritten, r.Written)
	b = appendNumber(b, fieldSkipped, r.Skipped)
	if r.Incomplete {
		b = appendNumber(b, fieldIncomplete, 1)
	}
	return string(b)
}

// hasMany reports whether an operation can have read many keys.
func hasMany(s StepResult) bool { return len(s.Previous)+len(s.Items)+len(s.Steps) > 0 }

func appendSteps(b []byte, field protowire.Number, steps []StepResult, withValues bool) []byte {
	var step []byte
	for i := range steps {
		s := &steps[i]
		step = step[:0]
		hash := uint64(0)
		if s.Found {
			step, hash = appendRead(step, s.KeyValue, withValues)
		}
		step = appendNumber(step, fieldStepDeleted, s.Deleted)
		step = appendHash(step, hash)
		step = appendItems(step, fieldStepPrevious, s.Previous, withValues)
		step = appendItems(step, fieldStepItems, s.Items, withValues)
		step = appendNumber(step, fieldStepCount, s.Count)
		step = appendNumber(step, fieldStepSucceeded, number(s.Succeeded))
		step = appendSteps(step, fieldStepSteps, s.Steps, withValues)
		b = protowire.AppendBytes(protowire.AppendTag(b, field, protowire.BytesType), step)
	}
	return b
}

func appendItems(b []byte, field protowire.Number, items []KeyValue, withValues bool) []byte {
	var item []byte
	for _, kv := range items {
		var hash uint64
		item, hash = appendRead(item[:0], kv, withValues)
		b = protowire.AppendBytes(protowire.AppendTag(b, field, protowire.BytesType), appendHash(item, hash))
	}
	return b
}

// appendRead appends a key that was read. If it omits the value, it returns the value's hash.
func appendRead(b []byte, kv KeyValue, withValues bool) (_ []byte, hash uint64) {
	if !withValues && kv.Value.Len() > 0 {
		hash, kv.Value = kv.Value.hash(), Value{}
	}
	return appendKey(b, kv.record()), hash
}

func appendHash(b []byte, hash uint64) []byte {
	if hash == 0 {
		return b
	}
	return protowire.AppendFixed64(protowire.AppendTag(b, fieldValueHash, protowire.Fixed64Type), hash)
}

// decodeResult is the inverse of encodeResult. It returns [ErrAnswerGone] if the result cannot be
// rebuilt.
func (s *State) decodeResult(encoded string) (Result, error) {
	var m snapshotpb.Result
	if err := proto.Unmarshal([]byte(encoded), &m); err != nil {
		return Result{}, err
	}
	if m.GetGone() {
		return Result{}, ErrAnswerGone
	}
	steps, found := s.decodeSteps(m.GetSteps())
	if !found {
		return Result{}, ErrAnswerGone
	}
	return Result{
		Revision: m.GetRevision(), Deleted: m.GetDeleted(), Written: m.GetWritten(), Skipped: m.GetSkipped(),
		Incomplete: m.GetIncomplete(), ID: m.GetId(), Succeeded: m.GetSucceeded(), Steps: steps,
	}, nil
}

func (s *State) decodeSteps(all []*snapshotpb.Step) (steps []StepResult, found bool) {
	for _, did := range all {
		step := StepResult{Found: did.GetKey() != nil, Deleted: did.GetDeleted(), Count: did.GetCount(), Succeeded: did.GetSucceeded()}
		found := true
		if step.Found {
			step.KeyValue, found = s.decodeRead(did.GetKey(), did.GetValueHash())
		}
		if found {
			step.Previous, found = s.decodeItems(did.GetPrevious())
		}
		if found {
			step.Items, found = s.decodeItems(did.GetItems())
		}
		if found {
			step.Steps, found = s.decodeSteps(did.GetSteps())
		}
		if !found {
			return nil, false
		}
		steps = append(steps, step)
	}
	return steps, true
}

func (s *State) decodeItems(all []*snapshotpb.Item) (items []KeyValue, found bool) {
	for _, i := range all {
		kv, found := s.decodeRead(i.GetKey(), i.GetValueHash())
		if !found {
			return nil, false
		}
		items = append(items, kv)
	}
	return items, true
}

func (s *State) decodeRead(k *snapshotpb.Key, hash uint64) (kv KeyValue, found bool) {
	kv = keyValueOf(k)
	return kv, hash == 0 || s.lookUpValue(&kv, hash)
}

// lookUpValue looks up a value that was read before, if the state or its history still has
// it. A transaction may write a key several times at one revision, hence the hash.
func (s *State) lookUpValue(kv *KeyValue, hash uint64) bool {
	at, found := s.findAt(bytesOf(kv.Key), kv.ModRevision)
	if !found {
		return false
	}
	rec, live := s.versionAt(at, kv.ModRevision)
	if !live || rec.mod() != kv.ModRevision {
		return false
	}
	kv.Value = rec.keyValue().Value
	return kv.Value.hash() == hash
}
