package workload

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/robustness/check"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

const (
	bankPrefix = "bank/"
	accounts   = 4
	deposit    = 100 // initial balance of each account
)

func account(i int) string { return bankPrefix + strconv.Itoa(i) }

// transfer moves money between two accounts, or reads all accounts.
func (s *session) transfer(ctx context.Context) {
	if s.rand.IntN(4) == 0 {
		s.list(ctx, bankPrefix)
		return
	}
	from := s.rand.IntN(accounts)
	to := (from + 1 + s.rand.IntN(accounts-1)) % accounts
	balances := make([]int, 2)
	o := s.begin()
	txn := s.client.Txn()
	for i, key := range []string{account(from), account(to)} {
		v, err := s.client.Get(ctx, key)
		if err != nil {
			if outcomeOf(err) == check.Done {
				s.openAccounts(ctx)
			}
			return
		}
		text, _, _ := strings.Cut(string(v.Value), "#")
		balances[i], _ = strconv.Atoi(text) // we wrote it
		txn.If(client.Unchanged(key, v.ModRevision))
		o.Expect = append(o.Expect, check.Item{Key: key, Value: string(v.Value)})
	}
	amount := s.rand.IntN(balances[0] + 1)
	o.Call = s.w.now()
	o.Writes = []check.Item{s.balance(from, balances[0]-amount), s.balance(to, balances[1]+amount)}
	s.commit(ctx, txn, o)
}

func (s *session) balance(of, amount int) check.Item {
	return check.Item{Key: account(of), Value: fmt.Sprintf("%d#%s", amount, s.value())}
}

func (s *session) openAccounts(ctx context.Context) {
	o := s.begin()
	for i := range accounts {
		o.Writes = append(o.Writes, s.balance(i, deposit))
	}
	o.Expect = []check.Item{{Key: account(0), Deleted: true}}
	s.commit(ctx, s.client.Txn().If(client.Missing(account(0))), o)
}

// commit applies the writes of o if the conditions of txn hold.
func (s *session) commit(ctx context.Context, txn *client.Txn, o check.Op) {
	for _, w := range o.Writes {
		txn.Then(client.OpPut(w.Key, []byte(w.Value)))
	}
	done, err := txn.Commit(ctx)
	o.Revision, o.Failed = done.Revision, err == nil && !done.Succeeded
	s.end(o, err)
}

// list reads all keys with a prefix, at one revision.
func (s *session) list(ctx context.Context, prefix string) bool {
	o := s.begin()
	o.Prefix, o.Current = prefix, true
	for page, err := range s.client.List(ctx, client.Prefix(prefix), client.Linearizable()) {
		if err != nil {
			return false
		}
		o.Revision = page.Revision
		for _, kv := range page.Items {
			o.Reads = append(o.Reads, itemOf(kv))
		}
	}
	s.end(o, nil)
	return true
}

func itemOf(kv api.KeyValue) check.Item {
	return check.Item{Key: kv.Key, Value: string(kv.Value), Leased: kv.Lease != ""}
}
