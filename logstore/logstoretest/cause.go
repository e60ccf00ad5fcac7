package logstoretest

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/logstore/logstoretest/internal/crashfs"
)

// Cause is one reason for failures after crashes, which often explains hundreds of them.
type Cause struct {
	// Kind is a missing sync, if the failures disappear when the file system makes up for it:
	// "directory-sync-hidden-by-ext4", "directory-sync", "file-sync" or
	// "file-and-directory-sync". It is "sync-in-open" if the store breaks [SafeRestart].
	// Otherwise it is what the store did: "creation", "open", "append", "hang" or "other".
	Kind string `json:"kind"`

	// Files holds the first few of the files that were not synced.
	Files []string `json:"files,omitempty"`

	// Failures is the number of checks that failed for this reason.
	Failures int `json:"failures"`
}

// The values of Cause.Kind.
const (
	causeHiddenName  = "directory-sync-hidden-by-ext4"
	causeName        = "directory-sync"
	causeData        = "file-sync"
	causeNameAndData = "file-and-directory-sync"
	causeRestart     = "sync-in-open"
	causeCreation    = "creation"
	causeOpen        = "open"
	causeAppend      = "append"
	causeHang        = "hang"
	causeOther       = "other"
)

// String says what the store does and how to fix it, as a predicate: "does not sync ...".
func (c Cause) String() string {
	files := strings.Join(c.Files, ", ")
	if len(c.Files) == 0 {
		files = "a file"
	} else if len(c.Files) == maxFiles {
		files = c.Files[0] + " and other files"
	}
	switch c.Kind {
	case causeHiddenName:
		return fmt.Sprintf("misses a directory sync for %s, which ext4 hides (fix: fsync the directory after creating a file)", files)
	case causeName:
		return fmt.Sprintf("misses a directory sync for %s (fix: fsync the directory after creating, renaming or removing a file; if it does, empty a temporary file that a crash has left before reusing it)", files)
	case causeData:
		return fmt.Sprintf("can lose data, because it depends on unsynced writes to %s (fix: fsync a file before acknowledging or referring to its contents)", files)
	case causeNameAndData:
		return fmt.Sprintf("syncs neither %s nor the directory in time (fix: fsync a new file, then its directory)", files)
	case causeRestart:
		return "can lose what it finds when it opens, which SafeRestart forbids (fix: in Open, write the last, possibly unsynced data again, then fsync the file and its directory)"
	case causeCreation:
		return "fails to open after a crash during its creation, before it holds any data (fix: create files under a temporary name, then rename them)"
	case causeOpen:
		return "fails to open after some crashes"
	case causeAppend:
		return "refuses writes after some crashes"
	case causeHang:
		return "hangs during or after some disk faults"
	}
	return "loses data or fails in another way after some crashes"
}

// causedError is a failure and its cause.
type causedError struct {
	error
	cause Cause
}

func (e causedError) Unwrap() error { return e.error }

// diagnose finds the cause of err, with which the run r of the trial has just failed, and reports
// whether keyval's guard would have prevented it.
func (t trial) diagnose(sim *simulation, r *run, err error) (c Cause, guarded bool) {
	if errors.Is(err, errCrashHang) || sim.lastCut == nil || sim.damaged {
		return Cause{Kind: symptom(err)}, false
	}
	u, inFlight := sim.lastCut.Unsynced(), sim.doubted
	if r.restarted {
		sim.guarded = true
		_, again := t.run(sim)
		sim.guarded, guarded = false, again == nil
	}
	switch {
	case guarded || r.onlyFound && r.struck: // after a failed sync, the data must also be written again
		return Cause{Kind: causeRestart}, guarded
	case !r.wrote && symptom(err) == causeOpen:
		return Cause{Kind: causeCreation}, false
	}
	return t.missingSync(sim, u, inFlight, err), false
}

// missingSync repeats the trial on file systems that each make up for one kind of missing sync. The
// first on which the store passes shows what the store left out.
func (t trial) missingSync(sim *simulation, u crashfs.Unsynced, inFlight bool, err error) Cause {
	defer func() { sim.spare = crashfs.Keep{} }()
	left := symptom(err) // what is still wrong; a store may have a second bug behind the first
	for _, e := range []struct {
		cause   Cause
		applies bool
		spare   crashfs.Keep
	}{
		{Cause{Kind: causeHiddenName, Files: u.SyncedNames}, len(u.SyncedNames) > 0, crashfs.Keep{SyncedNames: true}},
		{Cause{Kind: causeName, Files: u.Names}, len(u.Names) > 0, crashfs.Keep{Names: true}},
		{Cause{Kind: causeData, Files: u.Data}, len(u.Data) > 0, crashfs.Keep{Data: true}},
		{Cause{Kind: causeNameAndData, Files: u.Data}, len(u.Names) > 0 && len(u.Data) > 0, crashfs.Keep{Names: true, Data: true}},
	} {
		// Keeping unsynced data may just complete the operation in flight. That the store
		// then opens or appends does not show a missing sync.
		if !e.applies || e.spare.Data && inFlight && left != causeOther {
			continue
		}
		sim.spare = e.spare
		_, again := t.run(sim)
		if again == nil {
			e.cause.Files = e.cause.Files[:min(len(e.cause.Files), maxFiles)]
			return e.cause
		}
		if left = symptom(again); left == causeHang {
			break
		}
	}
	return Cause{Kind: left}
}

// symptom returns the kind of a failure that no missing sync explains.
func symptom(err error) string {
	switch text := err.Error(); {
	case errors.Is(err, errCrashHang):
		return causeHang
	case strings.Contains(text, failedToOpen):
		return causeOpen
	case strings.Contains(text, failedToWrite):
		return causeAppend
	}
	return causeOther
}

// causesOf groups failures by their cause, the most frequent first.
func causesOf(failures []error) (all []Cause) {
	for _, err := range failures {
		var caused causedError
		if !errors.As(err, &caused) {
			caused.cause.Kind = symptom(err)
		}
		caused.cause.Failures = 1
		all = mergeCauses(all, caused.cause)
	}
	return all
}

// maxFiles bounds Cause.Files, because a store with segments has a new name in every run.
const maxFiles = 3

// mergeCauses adds more to all, which has one cause of each kind, the most frequent first.
func mergeCauses(all []Cause, more ...Cause) []Cause {
	for _, c := range more {
		i := slices.IndexFunc(all, func(known Cause) bool { return known.Kind == c.Kind })
		if i < 0 {
			i, all = len(all), append(all, Cause{Kind: c.Kind})
		}
		all[i].Failures += c.Failures
		for _, file := range c.Files {
			if len(all[i].Files) < maxFiles && !slices.Contains(all[i].Files, file) {
				all[i].Files = append(all[i].Files, file)
			}
		}
	}
	slices.SortStableFunc(all, func(a, b Cause) int { return cmp.Compare(b.Failures, a.Failures) })
	return all
}
