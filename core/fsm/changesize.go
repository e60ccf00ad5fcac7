package fsm

// A ChangeSize measures a change of keys, so that a client can tell in advance how long it could be reverted.
type ChangeSize struct {
	Keys          uint64
	Before, After uint64 // the bytes of the old and the new versions
	Note          int    // the bytes of its author and its message
	IsRange       bool   // it deletes a range
}

// DeletionOf returns the size of the deletion of a range.
func DeletionOf(u Usage) ChangeSize {
	return ChangeSize{Keys: uint64(u.Keys), Before: uint64(u.Bytes - u.Keys*keyBytes), IsRange: true}
}

// HistoryBytes returns what the change counts toward the setting history_bytes.
func (c ChangeSize) HistoryBytes() uint64 { return c.Keys*changeBytes + c.Before }

// FitsJournal reports whether a journal with this budget keeps the change, whatever else it has: each class
// is sure of a sixteenth.
func (c ChangeSize) FitsJournal(budget uint64) bool {
	return (!c.IsRange || c.Keys <= maxJournaledDeletes) && c.Keys*(editBytes+uint64(c.Note))+c.Before+c.After <= budget/16
}
