package fsm

import (
	"iter"
	"slices"
	"sort"

	"github.com/forkbikash/keyval/core/internal/invariants"
)

// pageLeases is how many leases a page holds at most.
const pageLeases = 128

// leaseTable holds leases in the order of their ids. It is a B+ tree of two levels, so a grant or a
// revocation moves only the leases of one page. Both invalidate pointers into the table.
type leaseTable struct {
	pages [][]lease // none is empty
	count int
}

// search returns where the lease with an id is, or would be inserted.
func (t *leaseTable) search(id uint64) (page, at int) {
	if t.count == 0 {
		return 0, 0
	}
	page = sort.Search(len(t.pages)-1, func(i int) bool { return t.pages[i+1][0].id > id })
	p := t.pages[page]
	return page, sort.Search(len(p), func(i int) bool { return p[i].id >= id })
}

// find returns a lease, or nil.
func (t *leaseTable) find(id uint64) *lease {
	page, at := t.search(id)
	if t.count == 0 || at == len(t.pages[page]) || t.pages[page][at].id != id {
		return nil
	}
	return &t.pages[page][at]
}

func (t *leaseTable) exists(id uint64) bool { return t.find(id) != nil }

// highestID returns 0 if the table is empty.
func (t *leaseTable) highestID() uint64 {
	if t.count == 0 {
		return 0
	}
	p := t.pages[len(t.pages)-1]
	return p[len(p)-1].id
}

// insert adds a lease whose id is not in the table.
func (t *leaseTable) insert(l lease) {
	page, at := t.search(l.id)
	if t.count == 0 || page == len(t.pages)-1 && at == pageLeases { // ascending ids leave full pages behind
		page, at = len(t.pages), 0
		t.pages = append(t.pages, newLeasePage(nil))
	} else if p := t.pages[page]; len(p) == pageLeases {
		t.pages = slices.Replace(t.pages, page, page+1, p[:pageLeases/2], newLeasePage(p[pageLeases/2:]))
		page, at = t.search(l.id)
	}
	t.pages[page] = slices.Insert(t.pages[page], at, l)
	t.count++
}

func newLeasePage(from []lease) []lease { return append(make([]lease, 0, pageLeases), from...) }

// remove removes a lease that is in the table.
func (t *leaseTable) remove(id uint64) {
	page, at := t.search(id)
	t.count--
	if t.pages[page] = slices.Delete(t.pages[page], at, at+1); len(t.pages[page]) == 0 {
		t.pages = slices.Delete(t.pages, page, page+1)
	}
	t.merge(page + 1)
	t.merge(page)
}

// merge moves a page into the previous one, if both exist and that leaves room to grow.
func (t *leaseTable) merge(page int) {
	if page > 0 && page < len(t.pages) && len(t.pages[page-1])+len(t.pages[page]) <= pageLeases*3/4 {
		t.pages[page-1] = append(t.pages[page-1], t.pages[page]...)
		t.pages = slices.Delete(t.pages, page, page+1)
	}
}

// from yields the leases from an id on.
func (t *leaseTable) from(id uint64) iter.Seq[*lease] {
	return func(yield func(*lease) bool) {
		for page, at := t.search(id); page < len(t.pages); page, at = page+1, 0 {
			for p := t.pages[page]; at < len(p); at++ {
				if invariants.Step(); !yield(&p[at]) {
					return
				}
			}
		}
	}
}

// list returns a copy of the leases.
func (t *leaseTable) list() []lease { return slices.Concat(t.pages...) }
