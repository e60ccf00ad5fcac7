package httpapi

import (
	"cmp"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/jsoncheck"
)

func parseBulk(r *http.Request, _ string) (bool, error) {
	p := parseParameters(r.URL.RawQuery)
	bulk := p.flag("bulk")
	return bulk, p.err
}

// shortestWrite bounds the number of operations in a bulk transaction of some size.
const shortestWrite = `{"op":"delete","key":"k"}`

// postTxn applies one of a transaction's branches.
func (h *Handler) postTxn(w *response, r *http.Request, bulk bool, body []byte) (proposal, error) {
	txn, err := h.readTxn(w, r, bulk, body)
	if err != nil {
		return proposal{}, err
	}
	c := &commandpb.Command{Op: &commandpb.Command_Txn{Txn: txn}}
	reply := func(w *response, result fsm.Result) error {
		w.sendInPieces(func(spill spillFunc) []byte { return appendTxnResponse(nil, txn, result, spill) })
		return nil
	}
	return proposal{command: c, reply: reply}, nil
}

// readTxn decodes a transaction within the limits on its entries and on memory.
func (h *Handler) readTxn(w *response, r *http.Request, bulk bool, body []byte) (*commandpb.Txn, error) {
	l := h.node.Limits()
	if len(body) > largeBody {
		// A few large values are within both limits. Counting them first would take as long as decoding them.
		end := h.memory.beginDecoding(body)
		t, ok := api.ScanTxnRequest(body, min(l.TxnEntries(), len(body)/entryMemory))
		if end(); ok {
			return checkedTxn(&t, l, bulk)
		}
	}
	entries := jsoncheck.Measure(body).Elements
	most := l.TxnEntries()
	if bulk {
		most += len(body) / len(shortestWrite)
	}
	if entries > most {
		return nil, tooLarge(api.CodeTooManyOperations, "the transaction has %d comparisons and operations: compare, success and failure may have at most %d entries each (the setting max_operations, which PATCH /settings changes)", entries, l.Operations)
	}
	if err := h.memory.reserveEntries(w, r, body, entries); err != nil {
		return nil, err
	}
	defer h.memory.beginDecoding(body)()
	return decodeTxn(body, l, bulk)
}

const txnExample = `send a JSON object such as {"compare":[{"key":"a","target":"exists","op":"=","value":false}],"success":[{"op":"put","key":"a","value":"1"}]}`

// decodeTxn reads the body of POST /txn.
func decodeTxn(body []byte, l fsm.Limits, bulk bool) (*commandpb.Txn, error) {
	t, ok := api.ScanTxnRequest(body, len(body))
	if ok {
		return checkedTxn(&t, l, bulk)
	}
	t, err := decodeSteps(body)
	if err != nil {
		_, earlier := convertTxn("", &t, l) // report the first step that is invalid
		return nil, cmp.Or(earlier, err)
	}
	return checkedTxn(&t, l, bulk)
}

// checkedTxn converts and checks a top-level transaction.
func checkedTxn(t *api.TxnRequest, l fsm.Limits, bulk bool) (*commandpb.Txn, error) {
	txn, err := convertTxn("", t, l)
	if err != nil {
		return nil, err
	}
	txn.Bulk = bulk
	if len(t.Compare)+len(t.Success)+len(t.Failure) == 0 {
		return nil, badRequest(api.CodeEmptyObject, "the transaction is empty: %s", txnExample)
	}
	if !bulk {
		return txn, checkLength(txn, l)
	}
	if err := fsm.CheckBulk(txn); err != nil {
		return nil, badRequest(api.CodeUnsupportedParameter, "%v", err)
	}
	return txn, checkLength(&commandpb.Txn{Compare: txn.Compare}, l)
}

func checkLength(t *commandpb.Txn, l fsm.Limits) error {
	if longest := max(len(t.GetCompare()), len(t.GetSuccess()), len(t.GetFailure())); longest > l.Operations {
		return tooLarge(api.CodeTooManyOperations, "compare, success and failure may have at most %d entries each (the setting max_operations, which PATCH /settings changes), not %d", l.Operations, longest)
	}
	return nil
}

// decodeSteps decodes a transaction step by step, so that an error can name its step. With an error, it
// returns the steps before that one.
func decodeSteps(body []byte) (t api.TxnRequest, err error) {
	if err := checkSyntax(body); err != nil {
		return t, err
	}
	var lists struct{ Compare, Success, Failure []json.RawMessage }
	if err := api.UnmarshalRequest(body, &lists); err != nil {
		return t, stepFailure("the transaction", err)
	}
	if t.Compare, err = decodeList[api.Compare]("compare", lists.Compare); err != nil {
		return t, err
	}
	if t.Success, err = decodeList[api.Operation]("success", lists.Success); err != nil {
		return t, err
	}
	t.Failure, err = decodeList[api.Operation]("failure", lists.Failure)
	return t, err
}

func decodeList[S any](name string, list []json.RawMessage) ([]S, error) {
	steps := make([]S, len(list))
	for i, text := range list {
		if err := api.UnmarshalRequest(text, &steps[i]); err != nil {
			return steps[:i], stepFailure(stepName(name, i), err)
		}
	}
	return steps, nil
}

func stepName(list string, i int) string { return list + "[" + strconv.Itoa(i) + "]" }

// convertTxn converts a transaction. Errors name its steps after prefix.
func convertTxn(prefix string, t *api.TxnRequest, l fsm.Limits) (*commandpb.Txn, error) {
	txn := &commandpb.Txn{}
	for i, c := range t.Compare {
		compare, err := comparison(stepName(prefix+"compare", i), c, l)
		if err != nil {
			return nil, err
		}
		txn.Compare = append(txn.Compare, compare)
	}
	for _, branch := range []struct {
		name string
		from []api.Operation
		to   *[]*commandpb.Operation
	}{{prefix + "success", t.Success, &txn.Success}, {prefix + "failure", t.Failure, &txn.Failure}} {
		for i, o := range branch.from {
			decoded, err := operation(stepName(branch.name, i), o, l)
			if err != nil {
				return nil, err
			}
			*branch.to = append(*branch.to, decoded)
		}
	}
	return txn, nil
}

func comparison(name string, c api.Compare, l fsm.Limits) (*commandpb.Compare, error) {
	if !c.All && c.Prefix == "" {
		if err := checkStep(name, c.Key, c.Value, l); err != nil {
			return nil, err
		}
	}
	compare, err := comparisonOf(c)
	if err == nil && (c.All || c.Prefix != "") {
		r := rangeNamed(c.Key, c.To, c.Prefix)
		compare.Key = []byte(r.From)
		compare = command.ForAll(compare, []byte(r.To))
	}
	return compare, err
}

func comparisonOf(c api.Compare) (*commandpb.Compare, error) {
	key := []byte(c.Key)
	relation := map[string]commandpb.Compare_Relation{
		api.Equal: command.Equal, api.NotEqual: command.NotEqual, api.Less: command.Less, api.Greater: command.Greater,
	}[c.Op]
	switch c.Target {
	case api.TargetValue:
		return command.CompareValue(key, relation, c.Value), nil
	case api.TargetVersion:
		return command.CompareVersion(key, relation, c.Number), nil
	case api.TargetCreateRevision:
		return command.CompareCreateRevision(key, relation, c.Number), nil
	case api.TargetModRevision:
		return command.CompareModRevision(key, relation, c.Number), nil
	case api.TargetLease:
		lease, err := optionalLease(c.Lease)
		return command.CompareLease(key, relation, lease), err
	}
	return command.CompareExists(key, relation, c.Exists), nil
}

func optionalLease(id string) (uint64, error) {
	if id == "" {
		return 0, nil
	}
	return parseLease(id)
}

// rangeNamed returns the range of prefix if it is not empty, and otherwise [from, to).
func rangeNamed(from, to, prefix string) fsm.Range {
	if prefix != "" {
		return fsm.Prefix(prefix)
	}
	return fsm.Range{From: from, To: to}
}

func operation(name string, o api.Operation, l fsm.Limits) (*commandpb.Operation, error) {
	key, keys := []byte(o.Key), rangeNamed(o.Key, o.To, o.Prefix)
	var m *commandpb.Mutation
	switch o.Op {
	case api.OpGetRange:
		return command.Scan(&commandpb.Scan{
			From: []byte(keys.From), To: []byte(keys.To), Limit: o.Limit, KeysOnly: o.KeysOnly, CountOnly: o.CountOnly,
		}), nil
	case api.OpTxn:
		nested, err := convertTxn(name+".", o.Txn, l)
		if err != nil {
			return nil, err
		}
		return command.Nested(nested), checkLength(nested, l)
	case api.OpDeleteRange:
		m = command.DeleteRange([]byte(keys.From), []byte(keys.To))
		m.Previous = o.Previous
		return command.Do(m), nil
	}
	if err := checkStep(name, o.Key, o.Value, l); err != nil {
		return nil, err
	}
	switch o.Op {
	case api.OpPut:
		lease, err := optionalLease(o.Lease)
		if err != nil {
			return nil, err
		}
		m = command.PutLeased(key, o.Value, lease)
		m.KeepValue, m.KeepLease = o.KeepValue, o.KeepLease
	case api.OpDelete:
		m = command.Delete(key)
	default:
		return command.Get(key), nil
	}
	m.Previous = o.Previous
	return command.Do(m), nil
}

func checkStep(name, key string, value []byte, l fsm.Limits) error {
	err := checkKey([]byte(key), l)
	if err == nil {
		err = checkValue([]byte(key), value, l)
	}
	if f, ok := errors.AsType[*failure](err); ok {
		f.detail = name + ": " + f.detail
	}
	return err
}

// appendTxnResponse appends the JSON of an api.TxnResponse.
func appendTxnResponse(b []byte, txn *commandpb.Txn, result fsm.Result, spill spillFunc) []byte {
	b = append(b, `{"revision":`...)
	b = strconv.AppendUint(b, result.Revision, 10)
	b = append(b, ',')
	b = appendOutcome(b, txn, result.Succeeded, result.Steps, spill)
	return append(b, "}\n"...)
}

// appendOutcome appends the outcome of a top-level or nested transaction.
func appendOutcome(b []byte, txn *commandpb.Txn, succeeded bool, steps []fsm.StepResult, spill spillFunc) []byte {
	done := txn.GetSuccess()
	if !succeeded {
		done = txn.GetFailure()
	}
	b = append(b, `"succeeded":`...)
	b = strconv.AppendBool(b, succeeded)
	b = append(b, `,"results":[`...)
	for i := range steps {
		if i > 0 {
			b = append(b, ',')
		}
		b = spill(appendStep(b, done[i], &steps[i], spill))
	}
	return append(b, ']')
}

// appendStep appends the JSON of an api.OperationResult.
func appendStep(b []byte, done *commandpb.Operation, step *fsm.StepResult, spill spillFunc) []byte {
	op := opOf(done)
	b = append(b, `{"op":"`...)
	b = append(b, op...)
	b = append(b, '"')
	switch {
	case step.Found:
		b = append(b, `,"item":`...)
		b = appendKeyValue(b, step.KeyValue, true)
	case op == api.OpDelete || op == api.OpDeleteRange:
		b = append(b, `,"deleted":`...)
		b = strconv.AppendUint(b, step.Deleted, 10)
	case op == api.OpGetRange:
		b = append(b, `,"range":{"count":`...)
		b = strconv.AppendUint(b, step.Count, 10)
		b = append(b, `,"items":`...)
		b = append(appendItems(b, step.Items, !done.GetScan().GetKeysOnly(), spill), '}')
	case op == api.OpTxn:
		b = append(b, `,"txn":{`...)
		b = append(appendOutcome(b, done.GetTxn(), step.Succeeded, step.Steps, spill), '}')
	}
	return append(appendPrevious(b, step.Previous, spill), '}')
}

// appendPrevious appends the "previous" field, unless it would be empty.
func appendPrevious(b []byte, was []fsm.KeyValue, spill spillFunc) []byte {
	if len(was) == 0 {
		return b
	}
	return appendItems(append(b, `,"previous":`...), was, true, spill)
}

func appendItems(b []byte, items []fsm.KeyValue, withValues bool, spill spillFunc) []byte {
	b = append(b, '[')
	for i, kv := range items {
		if i > 0 {
			b = append(b, ',')
		}
		b = spill(appendKeyValue(b, kv, withValues))
	}
	return append(b, ']')
}

func opOf(o *commandpb.Operation) string {
	switch o.GetStep().(type) {
	case *commandpb.Operation_Scan:
		return api.OpGetRange
	case *commandpb.Operation_Txn:
		return api.OpTxn
	}
	switch o.GetMutation().GetAction().(type) {
	case *commandpb.Mutation_Put:
		return api.OpPut
	case *commandpb.Mutation_Delete:
		return api.OpDelete
	case *commandpb.Mutation_DeleteRange:
		return api.OpDeleteRange
	}
	return api.OpGet
}
