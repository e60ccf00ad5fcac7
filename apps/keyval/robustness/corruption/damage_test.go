package corruption

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
)

// damage is a test case: the files that a node finds, and the data that it had.
type damage struct {
	what  string // the same for all cases of a row in the table
	where string
	files files
	want  []content
}

// The rows of the table.
const (
	flipped  = "a bit flipped"
	zeroed   = "a block of 512 bytes zeroed"
	cutShort = "a file cut short"
	missing  = "a file missing"
	swapped  = "two files swapped"
	older    = "an older copy of a file put back"
	tornSure = "the last batch torn, though it was acknowledged"
	tornOpen = "the last batch torn before it was acknowledged"
)

var rows = []string{flipped, zeroed, cutShort, missing, swapped, older, tornSure, tornOpen}

// with returns f with the contents of one file replaced.
func (f files) with(name string, content []byte) files {
	f = maps.Clone(f)
	f[name] = content
	return f
}

// cases calls try with about the given number of damages of each kind, spread over all locations.
func (i *images) cases(most int, r *rand.Rand, try func(damage)) {
	made := func(what, where string, f files) { try(damage{what, where, f, []content{i.hadAfter}}) }
	names := slices.Sorted(maps.Keys(i.after))
	for _, name := range names {
		content := i.after[name]
		for at := range some(len(content), most/len(names), r) {
			b := bytes.Clone(content)
			b[at] ^= 1 << r.IntN(8)
			made(flipped, fmt.Sprintf("%s, byte %d", name, at), i.after.with(name, b))
		}
		const block = 512
		for at := range some((len(content)+block-1)/block, most/len(names), r) {
			b := bytes.Clone(content)
			clear(b[at*block : min(len(b), (at+1)*block)])
			if !bytes.Equal(b, content) {
				made(zeroed, fmt.Sprintf("%s, byte %d", name, at*block), i.after.with(name, b))
			}
		}
		for at := range some(len(content), min(most/len(names), mostCuts), r) {
			made(cutShort, fmt.Sprintf("%s, at byte %d", name, at), i.after.with(name, content[:at]))
		}
		without := maps.Clone(i.after)
		delete(without, name)
		made(missing, name, without)
		for _, other := range names {
			if name < other && path.Dir(name) == path.Dir(other) && !bytes.Equal(content, i.after[other]) {
				made(swapped, name+" and "+other, i.after.with(name, i.after[other]).with(other, content))
			}
		}
		if old, ok := i.before[name]; ok && !bytes.Equal(old, content) {
			made(older, name, i.after.with(name, old))
		}
	}
	i.torn(most, r, try)
}

// some returns about most numbers below n, spread evenly.
func some(n, most int, r *rand.Rand) func(func(int) bool) {
	return func(yield func(int) bool) {
		step := max(1, n/max(most, 1))
		for at := 0; at < n; at += step {
			if !yield(min(n-1, at+r.IntN(step))) {
				return
			}
		}
	}
}

// mostCuts limits the number of lengths to which a file is truncated, because no store distinguishes
// adjacent lengths.
const mostCuts = 1000

// place is a byte that the last batch changed.
type place struct {
	file string
	at   int
}

// torn returns the log store's files with a prefix of the last batch, in the order in which it was
// written.
func (i *images) torn(most int, r *rand.Rand, try func(damage)) {
	var changed []place
	for _, name := range slices.Sorted(maps.Keys(i.after)) {
		if !strings.HasPrefix(name, "log/") || name == markFile {
			continue
		}
		old, content := i.before[name], i.after[name]
		var pages, meta []place
		for at := range content {
			if at < len(old) && old[at] == content[at] {
				continue
			}
			if i.store == "bolt" && at < boltMeta {
				meta = append(meta, place{name, at})
				continue
			}
			pages = append(pages, place{name, at})
		}
		changed = append(append(changed, pages...), meta...)
	}
	for written := range some(len(changed), most, r) {
		f := maps.Clone(i.before)
		own := make(map[string]bool)
		for _, p := range changed[:written] {
			if !own[p.file] {
				f[p.file], own[p.file] = bytes.Clone(f[p.file]), true
			}
			f[p.file] = append(f[p.file], make([]byte, max(0, p.at+1-len(f[p.file])))...)
			f[p.file][p.at] = i.after[p.file][p.at]
		}
		where := fmt.Sprintf("%d of %d bytes written", written, len(changed))
		try(damage{tornOpen, where, f, []content{i.hadAfter, i.hadBefore}})
		try(damage{tornSure, where, f.with(markFile, i.after[markFile]), []content{i.hadAfter}})
	}
}

const (
	markFile = "log/guard.mark"
	boltMeta = 2 * 4096 // bbolt's two meta pages, which it writes last
)
