package rule

// The rules of the history that can be switched off. The model test in package fsm checks them.
const (
	TimeSpan      = "time-span"      // a time resolves to all revisions that it may mean
	RestoreGap    = "restore-gap"    // the moments between a backup and its restore are unknown
	LeaseEnds     = "lease-ends"     // a key that may have had a lease is not absent
	FreshEvidence = "fresh-evidence" // a listing reads the changes that are made while it runs
	ClockBack     = "clock-back"     // the history follows a clock that goes back
	ExpectSkipped = "expect-skipped" // an expected revision also covers keys that had a lease
	PartialGaps   = "partial-gaps"   // a partial revert says that keys may be missing
	DryRunLimits  = "dry-run-limits" // a dry run checks the limits that the revert does
)
