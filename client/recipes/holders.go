package recipes

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

// Holder describes the holder of a lock or the leader of an election.
type Holder struct {
	// Name is the name of the lock or election.
	Name string
	// Leads is true for an election.
	Leads bool
	// Value is Options.Value, or the value that a leader last proclaimed.
	Value []byte
	// Token is the fencing token.
	Token uint64
}

// Holders lists the lock holders and leaders that would be displaced if keys were deleted.
func Holders(ctx context.Context, c *client.Client, keys client.Range) ([]Holder, error) {
	var all []Holder
	for _, prefix := range []string{locks, elections} {
		if !keys.Overlaps(client.Prefix(prefix)) {
			continue
		}
		first := map[string]api.KeyValue{} // by escaped name
		for page, err := range c.List(ctx, client.Prefix(prefix), client.Linearizable()) {
			if err != nil {
				return nil, err
			}
			for _, kv := range page.Items {
				name, _, _ := strings.Cut(kv.Key[len(prefix):], "/")
				if held, found := first[name]; !found || kv.CreateRevision < held.CreateRevision {
					first[name] = kv
				}
			}
		}
		for escaped, kv := range first {
			name, err := url.PathUnescape(escaped)
			if err == nil && kv.Lease != "" && keys.Overlaps(client.Key(kv.Key)) {
				all = append(all, Holder{Name: name, Leads: prefix == elections, Value: kv.Value, Token: kv.CreateRevision})
			}
		}
	}
	slices.SortFunc(all, func(a, b Holder) int { return cmp.Compare(a.Token, b.Token) })
	return all, nil
}
