package transfer

// This file prints the result of an import with a prefix.

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/linediff"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
	"github.com/forkbikash/keyval/client"
)

// report prints the result. Values may be secrets, so only the table of a dry run has any.
func (p *prefixImporter) report(undo string) error {
	p.warnOfLeases(p.writes)
	p.warnOfIndexedLists()
	added, changed, deleted := []string{}, []string{}, []string{}
	for _, w := range p.writes {
		switch {
		case w.Now == nil:
			added = append(added, w.Key)
		case w.Want == nil:
			deleted = append(deleted, w.Key)
		default:
			changed = append(changed, w.Key)
		}
	}
	stored := len(added) + len(changed)
	if p.Format == session.FormatJSON {
		return p.JSON(session.Fields{
			"stored": stored, "skipped": p.leased, "dry_run": p.dryRun,
			"added": len(added), "changed": len(changed), "deleted": len(deleted), "unchanged": len(p.unchanged),
			"added_keys": added, "changed_keys": changed, "deleted_keys": deleted, "not_in_file": append([]string{}, p.extra...),
			"revision": cmp.Or(p.written.last, p.revision), "transactions": len(p.batches), "undo": undo,
		})
	}
	if err := p.list(added, changed, deleted); err != nil {
		return err
	}
	text := changeCounts(len(added), len(changed), len(p.unchanged))
	if p.leased > 0 {
		text += fmt.Sprintf(", %d with a lease skipped", p.leased)
	}
	text = fmt.Sprintf("%s (%s)", session.KeyCount(uint64(stored)), text)
	if len(deleted) > 0 && p.dryRun {
		text += fmt.Sprint(" and delete ", len(deleted))
	} else if len(deleted) > 0 {
		text += fmt.Sprint(" and deleted ", len(deleted))
	}
	switch {
	case p.dryRun:
		return p.Line("would store", text)
	case p.written.count == 1:
		text += fmt.Sprintf(", revision %d", p.written.last)
	case p.written.count > 1:
		text += fmt.Sprintf(", revisions %d to %d", p.written.first, p.written.last)
	}
	if undo != "" {
		text += "; " + p.kept.Intro() + ":\n  " + undo
	}
	return p.Line("stored", text)
}

// warnOfIndexedLists notices a list that the file has as one value, and the prefix as a key for each element.
func (p *prefixImporter) warnOfIndexedLists() {
	for _, key := range p.extra {
		if list, _, indexed := strings.Cut(key+"/", "/0/"); indexed && p.file[list] != nil && !isIndexed(p.from.Format) {
			p.Note("warning: the list %q is already stored by index, as in %q: to keep that form, import with -format yaml:index or json:index instead", list, key)
			return
		}
	}
}

// list prints a row for each key that differs. A dry run adds the values, or a diff if a row has no room.
func (p *prefixImporter) list(added, changed, deleted []string) error {
	if !p.dryRun {
		return p.Table(slices.Concat(labeledRows("added", added, listedKeys), labeledRows("changed", changed, listedKeys),
			labeledRows("deleted", deleted, listedKeys), labeledRows("not in file", p.extra, listedKeys))...)
	}
	var rows [][]string
	var diffs strings.Builder
	for _, w := range p.writes {
		if w.Want == nil {
			continue
		}
		label, value := "changed", session.ValueCell(w.Want.Value)
		switch {
		case w.Now == nil:
			label = "added"
		case client.SameContents(w.Now, w.Want):
			value = "(loses its lease)"
		case max(len(w.Now.Value), len(w.Want.Value)) > cmdline.MaxShown:
			value = "(see below)"
			diffs.WriteString(linediff.UnifiedDiff(w.Key, linediff.Side{Kv: w.Now}, linediff.Side{Kv: w.Want, Source: p.label()}))
		default:
			value = session.ValueCell(w.Now.Value) + " -> " + value
		}
		rows = append(rows, []string{label, session.Cell(w.Key, len(w.Key)), value})
	}
	if err := p.Table(slices.Concat(rows, labeledRows("deleted", deleted, len(deleted)), labeledRows("not in file", p.extra, len(p.extra)))...); err != nil {
		return err
	}
	_, err := p.Stdout.WriteString(diffs.String())
	return err
}

// labeledRows returns a row for each key up to a limit, and one that counts the rest.
func labeledRows(label string, keys []string, limit int) (rows [][]string) {
	for _, key := range keys[:min(limit, len(keys))] {
		rows = append(rows, []string{label, session.Cell(key, len(key))})
	}
	if len(keys) > limit {
		rows = append(rows, []string{label, fmt.Sprintf("(and %d more)", len(keys)-limit)})
	}
	return rows
}

func changeCounts(added, changed, unchanged int) string {
	return fmt.Sprintf("%d added, %d changed, %d unchanged", added, changed, unchanged)
}
