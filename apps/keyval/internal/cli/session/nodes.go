package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/address"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/lazyregexp"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

// SortedMembers returns the members in the order of the web page.
func SortedMembers(all []api.Member) []api.Member {
	return slices.SortedFunc(slices.Values(all), func(a, b api.Member) int { return CompareIDs(a.ID, b.ID) })
}

var idPart = lazyregexp.New(`\d+|.`)

// CompareIDs orders node IDs as the web page does: punctuation before numbers before letters, numbers
// by value, and by case only if nothing else differs.
func CompareIDs(a, b string) int {
	rank := func(part string) string {
		if i := strings.Index("_-:.", part); i >= 0 {
			return fmt.Sprint("0", i)
		}
		if part[0] >= '0' && part[0] <= '9' {
			part = strings.TrimLeft(part, "0")
			return fmt.Sprintf("1%03d%s", len(part), part)
		}
		return "2" + strings.ToLower(part)
	}
	order := slices.CompareFunc(idPart().FindAllString(a, -1), idPart().FindAllString(b, -1), func(a, b string) int { return cmp.Compare(rank(a), rank(b)) })
	return cmp.Or(order, cmp.Compare(b, a)) // lower case first
}

// AnyStatus returns the status of the first node that reports it within a second, or the zero value.
func (s *Session) AnyStatus(ctx context.Context) api.Status {
	for _, endpoint := range s.Endpoints {
		soon, cancel := context.WithTimeout(ctx, time.Second)
		status, err := s.Status(soon, endpoint)
		cancel()
		if err == nil {
			return status
		}
	}
	return api.Status{}
}

// StatusTimeout is short because a working node answers at once. A frozen or powered-off machine
// must not delay the status of the others.
const StatusTimeout = 2 * time.Second

// Ask fetches the status of all the given nodes concurrently.
func (s *Session) Ask(ctx context.Context, asked []string) ([]api.Status, []error) {
	return AskAll(ctx, s.Client, asked)
}

// AskAll returns the status or the error of each endpoint.
func AskAll(ctx context.Context, c *client.Client, asked []string) ([]api.Status, []error) {
	ctx, cancel := context.WithTimeout(ctx, StatusTimeout)
	defer cancel()
	answers, errs := make([]api.Status, len(asked)), make([]error, len(asked))
	var asking sync.WaitGroup
	for i, e := range asked {
		if e == "" {
			errs[i] = errNoAddress
			continue
		}
		asking.Go(func() { answers[i], errs[i] = c.Status(ctx, e) })
	}
	asking.Wait()
	return answers, errs
}

// MemberURL returns the URL of a member, or "" if its HTTP address is not known yet.
func MemberURL(c api.Cluster, m api.Member) string {
	switch {
	case m.HTTPAddr == "":
		return ""
	case c.HTTPS:
		return "https://" + m.HTTPAddr
	}
	return "http://" + m.HTTPAddr
}

// errNoAddress is the error for a member whose HTTP address is not known yet.
var errNoAddress = errors.New("its HTTP address is not known")

// Silence explains why a node did not answer.
func Silence(err error) string {
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Sprintf("timed out after %v", StatusTimeout)
	}
	return fmt.Sprint(Cause(address.PlainError(err)), otherPort(err))
}
