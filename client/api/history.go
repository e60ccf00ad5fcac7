package api

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// HistoryVersion is the MinVersion of a [Status] from which changes have times, authors and messages.
const HistoryVersion = 8

// RevertChangeVersion is the MinVersion of a [Status] from which a [RevertRequest] can have Change.
const RevertChangeVersion = 12

// HeaderMessage gives a write a message, which its history shows. The value is percent-encoded
// UTF-8 of at most 512 bytes; text without a percent sign can be sent unencoded.
const HeaderMessage = "Keyval-Message"

// MaxMessage is the maximum length of a message, in bytes.
const MaxMessage = 512

// CheckMessage returns an error unless a message is one line of text of at most [MaxMessage] bytes.
func CheckMessage(message string) error {
	switch {
	case len(message) > MaxMessage:
		return fmt.Errorf("the message has %d bytes: the limit is %d", len(message), MaxMessage)
	case !utf8.ValidString(message):
		return errors.New("the message is not valid UTF-8")
	case strings.ContainsFunc(message, unicode.IsControl):
		return errors.New("the message has a control character: write one line of text")
	}
	return nil
}

// ParseMessage decodes and checks the value of [HeaderMessage].
func ParseMessage(value string) (string, error) {
	message, err := url.PathUnescape(value)
	if err != nil {
		return "", errors.New("the message is not percent-encoded: write a percent sign as %25")
	}
	if !utf8.ValidString(message) { // JavaScript and Python send headers in Latin-1
		return message, errors.New("the message is not valid UTF-8: percent-encode it, as encodeURIComponent does")
	}
	return message, CheckMessage(message)
}

// Moment is a revision and the time at which it was made. The time is absent if it is not known.
type Moment struct {
	Revision uint64    `json:"revision"`
	Time     time.Time `json:"time,omitzero"`
}

// Change is a change of one key. Its JSON has "encoding" for the key, as described at [Base64].
type Change struct {
	Key      string `json:"key"`
	Revision uint64 `json:"revision"`
	// Time is when the leader proposed the change. It is absent for a change that precedes the
	// history.
	Time time.Time `json:"time,omitzero"`
	// Author is the name of the user who made the change, if there was one.
	Author  string `json:"author,omitempty"`
	Message string `json:"message,omitempty"`
	// Approximate means that only the version that the change wrote is still kept. Before is then
	// unknown, the author and the message may be, and Time may be up to a minute late.
	Approximate bool `json:"approximate,omitempty"`
	// Before is absent for a creation, and After for a deletion.
	Before *KeyValue `json:"before,omitempty"`
	After  *KeyValue `json:"after,omitempty"`
}

// Restore is the restore of a backup. The history before it is that of the backup, and lacks the
// moments between the two. A recovery is recorded as a restore of the surviving node's state.
type Restore struct {
	Moment
	Author string `json:"author,omitempty"`
	Backup Moment `json:"backup"`
	// Foreign means that the backup was another cluster's, and that its history has replaced this
	// cluster's own. The changes before the restore are that cluster's.
	Foreign bool `json:"foreign,omitempty"`
}

// History is the response to GET /history: a page of changes, newest first.
type History struct {
	// Revision is the cluster's newest.
	Revision uint64   `json:"revision"`
	Changes  []Change `json:"changes"`
	// Restores are those among the revisions of this page, newest first. They concern all keys.
	Restores []Restore `json:"restores,omitempty"`
	// Cursor requests the next page. It is absent on the last page.
	Cursor string `json:"cursor,omitempty"`
	// Begin is where the history begins. After Complete it has every change; before, only those that
	// the journal has kept.
	Begin    Moment `json:"begin"`
	Complete Moment `json:"complete"`
}

// Difference is a key at an earlier revision and now. Its JSON has "encoding" for the key, as
// described at [Base64].
type Difference struct {
	Key string `json:"key"`
	// Before and After are absent if the key did not exist.
	Before *KeyValue `json:"before,omitempty"`
	After  *KeyValue `json:"after,omitempty"`
	// Unknown means that the history no longer tells what the key was.
	Unknown bool `json:"unknown,omitempty"`
}

// Diff is the response to GET /diff: a page of the keys whose values differ, in bytewise order.
type Diff struct {
	// From is the earlier revision, and Revision the later. They are the same for all pages.
	From     uint64       `json:"from"`
	Revision uint64       `json:"revision"`
	Items    []Difference `json:"items"`
	// Cursor requests the next page. It is absent on the last page.
	Cursor string `json:"cursor,omitempty"`
	// Incomplete means that keys that were deleted since From may be missing.
	Incomplete bool `json:"incomplete,omitempty"`
}

// RevertRequest is the body of POST /revert. It has one of To, ToRevision and Change.
type RevertRequest struct {
	To time.Time `json:"to,omitzero"`
	// ToRevision 0 is the state before the first write.
	ToRevision *uint64 `json:"to_revision,omitempty"`
	// Change undoes only that revision, and can be combined only with DryRun.
	Change uint64 `json:"change,omitempty"`
	// ExpectedRevision rejects the revert if one of its keys has changed after that revision. 0 is
	// no condition.
	ExpectedRevision uint64 `json:"expected_revision,omitempty"`
	// Partial leaves out the keys with an incomplete history, instead of rejecting the revert.
	Partial bool `json:"partial,omitempty"`
	// DryRun only reports what the revert would do.
	DryRun bool `json:"dry_run,omitempty"`
}

// Reverted is the response to POST /revert.
type Reverted struct {
	// Revision is the revision after the revert or, for a dry run, the one that was examined.
	Revision uint64 `json:"revision"`
	// To is the revision that the keys were reverted to. If a time may mean several, they are those
	// from To to ToLast, and the keys that changed between them count as unknown.
	To     uint64 `json:"to"`
	ToLast uint64 `json:"to_last,omitempty"`
	// Written and Deleted count the changed keys. Skipped counts the keys that differ but were left
	// out: those with a lease and, in a partial revert, those with an incomplete history.
	Written uint64 `json:"written"`
	Deleted uint64 `json:"deleted"`
	Skipped uint64 `json:"skipped"`
	// Incomplete means that a partial revert may have missed keys that were deleted since To.
	Incomplete bool `json:"incomplete,omitempty"`
	DryRun     bool `json:"dry_run,omitempty"`
}

// Purged is the response to DELETE /history.
type Purged struct {
	Revision uint64 `json:"revision"`
	// Versions counts the earlier versions that were removed.
	Versions uint64 `json:"versions"`
}

// SetKeys sets Keys and Encoding.
func (p *Problem) SetKeys(keys []string) {
	if p.Keys, p.Encoding = nil, ""; len(keys) > 0 {
		p.Keys = new(slices.Clone(keys))
		p.Encoding = encode(pointers(*p.Keys)...)
	}
}

// KeyNames returns the decoded Keys, or nil if they are absent or malformed.
func (p *Problem) KeyNames() []string {
	if p.Keys == nil {
		return nil
	}
	keys := slices.Clone(*p.Keys)
	if decode(p.Encoding, pointers(keys)...) != nil {
		return nil
	}
	return keys
}

func pointers(texts []string) (all []*string) {
	for i := range texts {
		all = append(all, &texts[i])
	}
	return all
}

type (
	plainChange     Change
	plainDifference Difference

	jsonChange struct {
		plainChange
		Before   *jsonKeyValue `json:"before,omitempty"`
		After    *jsonKeyValue `json:"after,omitempty"`
		Encoding string        `json:"encoding,omitempty"`
	}
	jsonDifference struct {
		plainDifference
		Encoding string `json:"encoding,omitempty"`
	}
)

// MarshalJSON implements [json.Marshaler].
func (c Change) MarshalJSON() ([]byte, error) {
	j := jsonChange{plainChange: plainChange(c)}
	if c.Before != nil { // encoding/json would scan the result of its MarshalJSON again
		j.Before = new(c.Before.wire())
	}
	if c.After != nil {
		j.After = new(c.After.wire())
	}
	j.Encoding = encode(&j.Key)
	return marshal(j)
}

// UnmarshalJSON implements [json.Unmarshaler].
func (c *Change) UnmarshalJSON(b []byte) error {
	var j struct {
		plainChange
		Encoding string `json:"encoding"`
	}
	if err := unmarshal(b, &j); err != nil {
		return err
	}
	*c = Change(j.plainChange)
	return decode(j.Encoding, &c.Key)
}

// MarshalJSON implements [json.Marshaler].
func (d Difference) MarshalJSON() ([]byte, error) {
	j := jsonDifference{plainDifference: plainDifference(d)}
	j.Encoding = encode(&j.Key)
	return marshal(j)
}

// UnmarshalJSON implements [json.Unmarshaler].
func (d *Difference) UnmarshalJSON(b []byte) error {
	var j jsonDifference
	if err := unmarshal(b, &j); err != nil {
		return err
	}
	*d = Difference(j.plainDifference)
	return decode(j.Encoding, &d.Key)
}
