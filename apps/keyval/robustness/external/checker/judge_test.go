//go:build linux && long

package checker

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
	"go.uber.org/zap"
)

// searchTimeout limits the search for a linearization.
const searchTimeout = 40 * time.Second

// errUndecided means that a history could be neither proved nor refuted.
var errUndecided = errors.New("undecided")

// judge returns the violation in a history, if there is one. Unique says that each write has its own
// revision.
func judge(reports []report.ClientReport, unique bool) error {
	log, applied, idle, err := persisted(reports)
	if err != nil {
		return fmt.Errorf("derive the log: %w", err)
	}
	if err := behindWatches(reports); err != nil {
		return err
	}
	// Each unanswered write can double the search, so those without an effect are left out first.
	effective := without(reports, idle)
	if ordered, ok := byRevision(effective, applied); ok && check(ordered, unique, log) == nil {
		return refusals(effective)
	}
	if err := check(effective, unique, log); err != nil && check(reports, unique, log) != nil {
		return err
	}
	return refusals(effective)
}

// check runs etcd's validation.
func check(reports []report.ClientReport, unique bool, log []model.EtcdRequest) error {
	r := validate.ValidateAndReturnVisualize(zap.NewNop(), validate.Config{ExpectRevisionUnique: unique}, reports, log, searchTimeout)
	switch {
	case r.Assumptions.Status == validate.Failure:
		return r.Error()
	case r.Linearization.Status == validate.Failure:
		return fmt.Errorf("%w; %s", r.Error(), stuckAt(r.Linearization, reports))
	case r.Watch.Status == validate.Failure || r.Serializable.Status == validate.Failure:
		return r.Error()
	case r.Linearization.Status != validate.Success || r.Watch.Status != validate.Success || r.Serializable.Status != validate.Success:
		return fmt.Errorf("%w: the checker did not finish: %v; %s", errUndecided, r.Error(), stuckAt(r.Linearization, reports))
	}
	return nil
}

// stuckAt describes the first answer that does not fit into the longest order that the search found.
func stuckAt(r validate.LinearizationResult, reports []report.ClientReport) string {
	var longest []porcupine.Operation
	for _, order := range slices.Concat(r.Info.PartialLinearizationsOperations()...) {
		if len(order) > len(longest) {
			longest = order
		}
	}
	left := slices.DeleteFunc(operations(without(reports, longest)), func(op porcupine.Operation) bool { _, r := parts(op); return r.Error != "" })
	if len(left) == 0 {
		return "all answers fit"
	}
	op := slices.MinFunc(left, func(a, b porcupine.Operation) int { return cmp.Compare(a.Return, b.Return) })
	return fmt.Sprintf("no place for the call at %v: %.200s", time.Duration(op.Call), r.Model.DescribeOperation(op.Input, op.Output))
}

// behindWatches checks that no call gets an older revision than a watch had reported before the call
// began. etcd's checker does not relate the times of watches and calls.
func behindWatches(reports []report.ClientReport) error {
	reported := map[int64]time.Duration{} // when a watch first reported each revision
	note := func(revision int64, at time.Duration) {
		if earlier, ok := reported[revision]; !ok || at < earlier {
			reported[revision] = at
		}
	}
	for _, r := range reports {
		for _, w := range r.Watch {
			for _, response := range w.Responses {
				if response.IsProgressNotify {
					note(response.Revision, response.Time)
				}
				for _, e := range response.Events {
					note(e.Revision, response.Time)
				}
			}
		}
	}
	for _, op := range operations(reports) {
		_, response := parts(op)
		for revision, at := range reported {
			if began := time.Duration(op.Call); at < began && 0 < response.Revision && response.Revision < revision {
				return fmt.Errorf("the call at %v got revision %d, but a watch had reported %d at %v", began, response.Revision, revision, at)
			}
		}
	}
	return nil
}

// refusals checks what etcd's checker leaves out: that history is missing only where a client
// asked for a compaction, that an acknowledged revision is never said to be in the future, and
// that a put refused for lack of a leader has no effect. The reports have no idle writes.
func refusals(reports []report.ClientReport) error {
	ops := operations(reports)
	compactions := slices.DeleteFunc(slices.Clone(ops), func(op porcupine.Operation) bool {
		request, response := parts(op)
		return request.Type != model.Compact || response.ClientError != ""
	})
	gone := func(revision, at int64) bool {
		return slices.ContainsFunc(compactions, func(op porcupine.Operation) bool {
			request, _ := parts(op)
			return op.Call < at && request.Compact.Revision > revision
		})
	}
	for _, op := range ops {
		request, response := parts(op)
		if request.Type == model.Txn && strings.HasSuffix(response.Error, "no leader") &&
			slices.ContainsFunc(request.Txn.OperationsOnSuccess, func(o model.EtcdOperation) bool { return o.Type == model.PutOperation }) {
			return fmt.Errorf("the write at %v was refused for lack of a leader, but took effect", time.Duration(op.Call))
		}
		if request.Type != model.Range {
			continue
		}
		revision := request.Range.Revision
		if strings.Contains(response.Error, "compacted") && revision > 0 && !gone(revision, op.Return) {
			return fmt.Errorf("a read at %v found revision %d compacted, which no client asked for", time.Duration(op.Call), revision)
		}
		if strings.Contains(response.Error, "future revision") && slices.ContainsFunc(ops, func(earlier porcupine.Operation) bool {
			_, r := parts(earlier)
			return earlier.Return < op.Call && r.Revision >= revision
		}) {
			return fmt.Errorf("a read at %v found the acknowledged revision %d in the future", time.Duration(op.Call), revision)
		}
	}
	for _, r := range reports {
		for _, w := range r.Watch {
			next := w.Request.Revision
			for _, response := range w.Responses {
				for _, e := range response.Events {
					if next = e.Revision; w.Request.WithPrevKV && !e.IsCreate && e.PrevValue == nil && !gone(e.Revision-1, int64(response.Time)) {
						return fmt.Errorf("client %d got the event of revision %d without its previous value", r.ClientID, e.Revision)
					}
				}
				if strings.Contains(response.Error, "compacted") && next > 0 && !gone(next, int64(response.Time)) {
					return fmt.Errorf("a watch of client %d found revision %d compacted, which no client asked for", r.ClientID, next)
				}
			}
		}
	}
	return nil
}

// summarize says how much a history contains.
func summarize(reports []report.ClientReport) string {
	var answered, unanswered, watches, events int
	for _, r := range reports {
		for _, op := range r.KeyValue {
			if _, response := parts(op); response.Error == "" {
				answered++
			} else {
				unanswered++
			}
		}
		watches, events = watches+len(r.Watch), events+r.WatchEventCount()
	}
	return fmt.Sprintf("%d calls answered and %d not, %d revisions, %d events in %d watches",
		answered, unanswered, report.OperationsMaxRevision(reports), events, watches)
}

// save writes a history to dir, in the format of etcd's tests.
func save(dir string, reports []report.ClientReport, unique bool) error {
	r, err := report.NewTestReport(zap.NewNop(), dir, nil, &report.TrafficDetail{ExpectUniqueRevision: unique})
	if err != nil {
		return err
	}
	r.SetClientReports(reports)
	return r.SaveEtcdData()
}
