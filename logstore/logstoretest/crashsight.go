package logstoretest

import (
	"slices"
	"strings"
	"syscall"

	"github.com/forkbikash/keyval/logstore/logstoretest/internal/crashfs"
)

// outOfSight returns why the simulated disk cannot show what the store would lose, or "".
//
// It copies the store's directory, writes more, and ends the process. If the copy opens with
// the earlier state, the directory holds everything. If not, the store either keeps data
// elsewhere, and then a new process finds the later state in the original directory, or it
// loses data, which the parts report.
func (k *crashKit) outOfSight() (why string) {
	early := append(openingPlan(), appending(3, 100), crashStep{Kind: stepOpen})
	job := k.plannedJob(early, crashPlan{{Kind: stepTerm}, {Kind: stepVote}, appending(3, 100)})
	job.Exit = true
	var complete, elsewhere bool
	_ = k.session(func(s *crashSession) error { // the parts report what fails here
		disk, acked := job.disk(), 0
		var copied *crashfs.Image
		_, _ = s.order(disk, job.crashOrder, func(n crashReport) bool {
			if n.Event == crashAcks {
				if acked++; acked == len(early) {
					copied = disk.Image()
				}
			}
			return false
		})
		if acked < job.Ops {
			return nil
		}
		has := func(disk *crashfs.Disk, ops int) bool {
			want, _, _ := crashStates(job.at(ops, ops))
			report, err := s.order(disk, crashOrder{Want: want.String()}, func(crashReport) bool { return false })
			return err == nil && report.Err == ""
		}
		elsewhere = has(disk, job.Ops)
		complete = has(copied.Disk(crashfs.Everything), len(early))
		return nil
	})
	switch {
	case complete:
		return ""
	case elsewhere:
		return "the store depends on data outside the directory that Open gets, as on a server, which a simulated power cut does not reach"
	case k.refused != "":
		return lacking + k.refused
	}
	return ""
}

const lacking = "the simulated disk does not support "

// withoutUnsupported turns the failures that are the simulated disk's fault into a reason
// why the part was not checked. A store that does without a refused feature is checked as usual.
func (k *crashKit) withoutUnsupported(p CrashPart) CrashPart {
	p.Failures = slices.DeleteFunc(p.Failures, func(err error) bool {
		text := err.Error()
		unsupported := strings.Contains(text, syscall.ENOTSUP.Error()) || strings.Contains(text, syscall.ENOSYS.Error())
		switch {
		case k.refused != "" && (unsupported || strings.Contains(text, onHealthyDisk)):
			p.NotChecked = lacking + k.refused
		case unsupported:
			p.NotChecked = lacking + "an operation: " + bestFailure([]error{err})
		default:
			return false
		}
		return true
	})
	return p
}
