package doctor

import (
	"fmt"
	"strings"
)

// judgeFormat reports which members hold the cluster's format, and whose -max-format fails to.
func (x *Examination) judgeFormat(r *Report) {
	var format uint32 // a member that lags may not know it yet
	known := false
	for _, m := range x.Members {
		if s := m.Status; s != nil {
			format, known = max(format, s.MinVersion), known || s.CaughtUp
		}
	}
	var holding, willing, silent []string
	for _, m := range x.Members {
		switch s := m.Status; {
		case s == nil:
			silent = append(silent, m.ID)
		case s.MaxFormat != 0 && s.MaxFormat < format:
			r.add("format-not-held", m.ID, "has -max-format %d, but the cluster already uses format %d", s.MaxFormat, format)
			if format < s.CommandVersion { // without the flag, it would rise again
				r.last().Remedy = holdRemedy(m.ID, format)
			}
		case s.CommandVersion <= format:
		case s.MaxFormat == 0:
			willing = append(willing, m.ID)
		case !known:
			r.Unknown = append(r.Unknown, Unknown{m.ID, "whether -max-format holds the format", "no member has caught up"})
		case s.MaxFormat > format:
			r.add("format-not-held", m.ID, "has -max-format %d, which lets the cluster's format rise from %d", s.MaxFormat, format)
			r.last().Remedy = holdRemedy(m.ID, format)
		default:
			holding = append(holding, m.ID)
		}
	}
	switch {
	case len(holding) > 0:
		r.add("format-held", "", "the format is held at %d by -max-format on %s", format, strings.Join(holding, ", "))
		if len(willing) > 0 {
			r.last().Message += ", but not on " + strings.Join(willing, ", ")
		}
	case known && len(silent) > 0 && len(silent)+len(willing) == len(x.Members):
		r.add("format-held", "", "the format is held at %d only by -max-format or an older release on %s, whose removal would make the upgrade final",
			format, strings.Join(silent, " or "))
		r.last().Remedy = holdRemedy("the other members", format)
	}
}

func holdRemedy(who string, format uint32) string {
	return fmt.Sprintf("to keep a way back to a release with format %d, restart %s with KEYVAL_MAX_FORMAT=%[1]d", format, who)
}
