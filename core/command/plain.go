package command

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// plain holds a command that puts or deletes one key, as most do, in a single allocation. Such
// commands are encoded by hand, to the same bytes as protobuf: that takes a fifth of the time, and
// a [Decoder] allocates nothing for them. It also decodes the transactions of bulk loads and of
// Kubernetes, which put, delete and scan, and may compare one key's revision.
type plain struct {
	command   pb.Command
	op        pb.Command_Write
	write     pb.Write
	mutations [1]*pb.Mutation
	mutation  plainMutation
	txnOp     pb.Command_Txn
	txn       pb.Txn
	compare   plainCompare
}

// plainCompare holds the comparison of a compare-and-swap.
type plainCompare struct {
	pb.Compare
	target pb.Compare_ModRevision
}

// plainMutation holds a put or a deletion of one key.
type plainMutation struct {
	pb.Mutation
	put      pb.Mutation_Put
	delete   pb.Mutation_Delete
	deletion pb.Delete
}

// plainStep holds an operation of a transaction.
type plainStep struct {
	operation    pb.Operation
	mutationStep pb.Operation_Mutation
	mutation     plainMutation
	scanStep     pb.Operation_Scan
	scan         pb.Scan
}

// pool hands out values whose memory is reused after a reset of used.
type pool[T any] struct {
	all  []*T
	used int
}

func (p *pool[T]) next() *T {
	if p.used == len(p.all) {
		p.all = append(p.all, new(T))
	}
	p.used++
	return p.all[p.used-1]
}

// read decodes b into p, which then shares memory with b. It returns false unless b is a plain
// command with its fields in the usual order.
func (p *plain) read(b []byte, steps *pool[plainStep]) bool {
	c := fields{rest: b}
	p.command.SessionId = c.number(1)
	p.command.RequestId = c.number(2)
	p.command.Acknowledged = c.number(3)
	p.command.IdempotencyKey = c.bytes(4)
	p.command.Fingerprint = c.fixed(5)
	p.command.EarliestAnswer = c.number(6)
	p.command.User = c.number(7)
	p.command.Token = c.number(9)
	p.command.CredentialDigest = c.fixed(10)
	p.command.TagOrigin = c.fixed(11)
	p.command.TagNumber = c.number(12)
	p.command.TagTerm = c.number(13)
	if c.next(22, protowire.BytesType) {
		return p.readTxn(c.bytes(22), steps) && c.done()
	}
	p.command.Op, p.op.Write = &p.op, &p.write
	p.mutations[0], p.write.Mutations = &p.mutation.Mutation, p.mutations[:]
	write := fields{rest: c.bytes(17)}
	return p.mutation.read(write.bytes(1)) && c.done() && write.done()
}

func (p *plain) readTxn(b []byte, steps *pool[plainStep]) bool {
	p.command.Op, p.txnOp.Txn = &p.txnOp, &p.txn
	p.txn.Compare = p.txn.Compare[:0]
	txn := fields{rest: b}
	if txn.next(1, protowire.BytesType) {
		if !p.compare.read(txn.bytes(1)) {
			return false
		}
		p.txn.Compare = append(p.txn.Compare, &p.compare.Compare)
	}
	if !readBranch(&p.txn.Success, &txn, 2, steps) || !readBranch(&p.txn.Failure, &txn, 3, steps) {
		return false
	}
	p.txn.LargeAnswer = txn.number(4) != 0
	return txn.done()
}

func (c *plainCompare) read(b []byte) bool {
	f := fields{rest: b}
	c.Key = f.bytes(1)
	if f.number(2) != uint64(Equal) || !f.next(6, protowire.VarintType) {
		return false
	}
	c.Relation, c.Target, c.target.ModRevision = Equal, &c.target, f.number(6)
	return f.done()
}

// readBranch replaces branch with the operations in field n of txn.
func readBranch(branch *[]*pb.Operation, txn *fields, n protowire.Number, steps *pool[plainStep]) bool {
	*branch = (*branch)[:0]
	for txn.next(n, protowire.BytesType) {
		s := steps.next()
		if !s.read(txn.bytes(n)) {
			return false
		}
		*branch = append(*branch, &s.operation)
	}
	return true
}

func (s *plainStep) read(b []byte) bool {
	f := fields{rest: b}
	if f.next(3, protowire.BytesType) {
		s.operation.Step, s.scanStep.Scan = &s.scanStep, &s.scan
		scan := fields{rest: f.bytes(3)}
		s.scan.From, s.scan.To, s.scan.Limit = scan.bytes(1), scan.bytes(2), scan.number(3)
		return scan.done() && f.done()
	}
	s.operation.Step, s.mutationStep.Mutation = &s.mutationStep, &s.mutation.Mutation
	return s.mutation.read(f.bytes(1)) && f.done()
}

func (m *plainMutation) read(b []byte) bool {
	f := fields{rest: b}
	m.Key = f.bytes(1)
	m.Lease = f.number(5) // protobuf writes a oneof last
	switch {
	case f.next(2, protowire.BytesType):
		m.Action, m.put.Put = &m.put, f.bytes(2)
	case f.next(3, protowire.BytesType) && len(f.bytes(3)) == 0:
		m.Action, m.delete.Delete = &m.delete, &m.deletion
	default:
		return false
	}
	return f.done()
}

// fields reads a message's fields in order. A field that is not next reads as 0 or nil.
type fields struct {
	rest []byte
	bad  bool
}

func (f *fields) done() bool { return !f.bad && len(f.rest) == 0 }

func (f *fields) next(n protowire.Number, t protowire.Type) bool {
	tag := protowire.EncodeTag(n, t)
	if tag < 0x80 {
		return len(f.rest) > 0 && f.rest[0] == byte(tag)
	}
	return len(f.rest) > 1 && f.rest[0] == byte(tag)|0x80 && f.rest[1] == byte(tag>>7)
}

// skip advances by length bytes. A negative length marks the input as malformed.
func (f *fields) skip(length int) {
	if length < 0 {
		f.bad, length = true, len(f.rest)
	}
	f.rest = f.rest[length:]
}

func (f *fields) number(n protowire.Number) uint64 {
	if !f.next(n, protowire.VarintType) {
		return 0
	}
	f.skip(protowire.SizeTag(n))
	v, length := protowire.ConsumeVarint(f.rest)
	f.skip(length)
	return v
}

func (f *fields) fixed(n protowire.Number) uint64 {
	if !f.next(n, protowire.Fixed64Type) {
		return 0
	}
	f.skip(protowire.SizeTag(n))
	v, length := protowire.ConsumeFixed64(f.rest)
	f.skip(length)
	return v
}

func (f *fields) bytes(n protowire.Number) []byte {
	if !f.next(n, protowire.BytesType) {
		return nil
	}
	f.skip(protowire.SizeTag(n))
	v, length := protowire.ConsumeBytes(f.rest)
	f.skip(length)
	return slices.Clip(v) // or an append would overwrite the entry
}

// sizes holds the sizes of the parts of a plain command, without their tag and length prefixes.
type sizes struct{ command, write, mutation int }

// plainSizes returns false for a command that is not plain.
func plainSizes(c *pb.Command) (s sizes, ok bool) {
	op, ok := c.GetOp().(*pb.Command_Write)
	if !ok || len(op.Write.GetMutations()) != 1 || c.Message != "" {
		return s, false
	}
	m := op.Write.Mutations[0]
	switch action := m.GetAction().(type) {
	case *pb.Mutation_Put:
		s.mutation = 1 + protowire.SizeBytes(len(action.Put))
	case *pb.Mutation_Delete:
		if hasUnknown(action.Delete) {
			return s, false
		}
		s.mutation = 1 + protowire.SizeBytes(0)
	default:
		return s, false
	}
	if needsPrevious(m) {
		return s, false
	}
	s.mutation += sizeBytes(m.Key) + sizeNumber(m.Lease)
	s.write = 1 + protowire.SizeBytes(s.mutation)
	s.command = sizeNumber(c.SessionId) + sizeNumber(c.RequestId) + sizeNumber(c.Acknowledged) +
		sizeBytes(c.IdempotencyKey) + sizeNumber(c.EarliestAnswer) + sizeNumber(c.User) + sizeNumber(c.Token) +
		sizeFixed(c.Fingerprint) + sizeFixed(c.CredentialDigest) + sizeFixed(c.TagOrigin) + sizeNumber(c.TagNumber) +
		sizeNumber(c.TagTerm) + 2 + protowire.SizeBytes(s.write)
	return s, !hasUnknown(c) && !hasUnknown(op.Write) && !hasUnknown(m)
}

// needsPrevious reports whether a mutation depends on the key's previous version.
func needsPrevious(m *pb.Mutation) bool {
	return m.GetKeepValue() || m.GetKeepLease() || m.GetPrevious()
}

func sizeNumber(v uint64) int {
	if v == 0 {
		return 0
	}
	return 1 + protowire.SizeVarint(v)
}

func sizeFixed(v uint64) int {
	if v == 0 {
		return 0
	}
	return 1 + protowire.SizeFixed64()
}

func sizeBytes(v []byte) int {
	if len(v) == 0 {
		return 0
	}
	return 1 + protowire.SizeBytes(len(v))
}

// plainVersion is the first version that has all the fields that appendPlain writes.
const plainVersion = 11

// appendPlain appends a command whose sizes are s.
func appendPlain(b []byte, c *pb.Command, s sizes) []byte {
	b = appendNumber(b, 1, c.SessionId)
	b = appendNumber(b, 2, c.RequestId)
	b = appendNumber(b, 3, c.Acknowledged)
	if len(c.IdempotencyKey) > 0 {
		b = appendBytes(b, 4, c.IdempotencyKey)
	}
	b = appendFixed(b, 5, c.Fingerprint)
	b = appendNumber(b, 6, c.EarliestAnswer)
	b = appendNumber(b, 7, c.User)
	b = appendNumber(b, 9, c.Token)
	b = appendFixed(b, 10, c.CredentialDigest)
	b = appendFixed(b, 11, c.TagOrigin)
	b = appendNumber(b, 12, c.TagNumber)
	b = appendNumber(b, 13, c.TagTerm)
	b = protowire.AppendVarint(protowire.AppendTag(b, 17, protowire.BytesType), uint64(s.write))
	b = protowire.AppendVarint(protowire.AppendTag(b, 1, protowire.BytesType), uint64(s.mutation))
	m := c.GetWrite().Mutations[0]
	if len(m.Key) > 0 {
		b = appendBytes(b, 1, m.Key)
	}
	b = appendNumber(b, 5, m.Lease)
	if put, ok := m.Action.(*pb.Mutation_Put); ok {
		return appendBytes(b, 2, put.Put)
	}
	return appendBytes(b, 3, nil)
}

func appendNumber(b []byte, n protowire.Number, v uint64) []byte {
	if v == 0 {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, n, protowire.VarintType), v)
}

func appendFixed(b []byte, n protowire.Number, v uint64) []byte {
	if v == 0 {
		return b
	}
	return protowire.AppendFixed64(protowire.AppendTag(b, n, protowire.Fixed64Type), v)
}

func appendBytes(b []byte, n protowire.Number, v []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, n, protowire.BytesType), v)
}
