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
	sim, g := &simulation{k: k}, newGenerator(k.seed, nil)
	defer sim.kill()
	write := []step{g.draw(stepVote), {kind: stepAppend, count: 3, size: 100}}
	r := sim.begin(progress{model: newModel()}, crashfs.NewDisk())
	var complete, elsewhere bool
	if r.do(append(write, step{kind: stepClose}, step{kind: stepOpen})...) == nil { // the parts report what fails here
		copied := checkpoint{r.progress.clone(), sim.disk.Image()}
		elsewhere = r.do(append(write, step{kind: stepKill}, step{kind: stepOpen})...) == nil
		sim.kill()
		_, err := trial{from: copied, steps: []step{{kind: stepCut, loss: loseNothing}, {kind: stepOpen}}}.run(sim)
		complete = err == nil
	}
	refused := k.mount.Refused()
	switch {
	case complete:
		return ""
	case elsewhere:
		return "the store depends on data outside the directory that Open gets, as on a server, which a simulated power cut does not reach"
	case refused != "":
		return lacking + refused
	}
	return ""
}

const lacking = "the simulated disk does not support "

// withoutUnsupported turns the failures that are the simulated disk's fault into a reason
// why the part was not checked. A store that does without a refused feature is checked as usual.
func (k *crashKit) withoutUnsupported(p CrashPart) CrashPart {
	refused := k.mount.Refused()
	p.Failures = slices.DeleteFunc(slices.Clone(p.Failures), func(err error) bool {
		text := err.Error()
		unsupported := strings.Contains(text, syscall.ENOTSUP.Error()) || strings.Contains(text, syscall.ENOSYS.Error())
		switch {
		case refused != "" && (unsupported || !strings.Contains(text, "a power cut")):
			p.NotChecked = lacking + refused
		case unsupported:
			p.NotChecked = lacking + "an operation: " + bestFailure([]error{err})
		default:
			return false
		}
		return true
	})
	return p
}
