package logstoretest

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/logstore/internal/kit"
	"github.com/forkbikash/keyval/logstore/logstoretest/internal/crashfs"
)

// A scorecard checks every CrashPromise, each as a part of its own, so that a store that
// does not keep one still passes the other parts.

// promiseLegend explains those parts.
func promiseLegend() []Finding {
	return []Finding{
		{restartPart, "what Open finds is durable; " + withGuard(restartPart)},
		{failStopPart, "no write is accepted after one has failed; " + withGuard(failStopPart)},
		{votePart, "a crash never leaves half a vote; " + withGuard(votePart)},
	}
}

// withGuard says what keyval's guard does for a store that fails a part, or returns "".
func withGuard(part string) string {
	switch part {
	case restartPart:
		return "keyval's guard makes up for this after a kill, but not after a failed sync"
	case failStopPart, votePart:
		return "keyval's guard makes up for this"
	}
	return ""
}

// surveyWithRestarts is survey, with one more result for SafeRestart.
func (k *crashKit) surveyWithRestarts(parts []crashPart) []CrashPart {
	k.promises, k.restarts = SafeRestart, &CrashPart{Name: restartPart}
	found := k.survey(parts)
	k.restarts.NotChecked = found[0].NotChecked
	return append(found, k.withoutUnsupported(*k.restarts))
}

func (k *crashKit) promiseParts() []crashPart {
	return []crashPart{{failStopPart, k.failStop}, {votePart, k.atomicVotes}}
}

// promising replaces the kit's promises until restore is called.
func (k *crashKit) promising(p CrashPromise) (restore func()) {
	was := k.promises
	k.promises = p
	return func() { k.promises = was }
}

// failStop returns the disk errors after which the store accepted a write.
func (k *crashKit) failStop() (failures []error) {
	defer k.promising(FailStop)()
	run := k.randomRun(2_000)
	count, err := k.count(run)
	if err != nil {
		return nil // the part "disk errors" reports it, as it does all other failures here
	}
	_ = k.session(func(s *crashSession) error {
		for _, f := range slices.Concat(count.faults(crashfs.OpWrite, 8), count.faults(crashfs.OpSync, 8)) {
			_, err := k.withFault(s, run, f)
			if errors.Is(err, errAccepted) {
				failures = append(failures, fmt.Errorf("%s: %w", f.label, err))
			} else if err != nil {
				return err
			}
			k.made++
		}
		return nil
	})
	return failures
}

// atomicVotes returns the power cuts that left half a vote.
func (k *crashKit) atomicVotes() (failures []error) {
	defer k.promising(AtomicVote)()
	r, err := k.follow(k.plannedJob(openingPlan(), withCuts(crashStep{Kind: stepVote}, crashStep{Kind: stepVote})), nil)
	if err != nil {
		return nil // the part "cuts" reports it, as it does all other failures here
	}
	first, others := r.trials(false)
	for _, err := range k.try(append(first, others...)) {
		if strings.Contains(err.Error(), wrongVote) {
			failures = append(failures, errors.New(kit.FirstLine(err.Error()))) // without a cause: no sync would help
		}
	}
	return failures
}
