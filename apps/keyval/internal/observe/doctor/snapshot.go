package doctor

// judgeSnapshots reports the members that cannot send their snapshot. If the leader is one of them, the
// members that wait for it are not at fault. It must follow the findings about those.
func (x *Examination) judgeSnapshots(r *Report) {
	for _, m := range x.Members {
		if m.Diagnostics == nil || m.Diagnostics.SnapshotError == "" {
			continue
		}
		r.add("snapshot-unreadable", m.ID, "%s", m.Diagnostics.SnapshotError)
		if m != x.leader() {
			continue
		}
		for i, f := range r.Findings {
			switch f.Code {
			case "behind", "joining", "not-ready":
				r.Findings[i].Remedy = "first repair the leader " + m.ID + ", which cannot send its snapshot"
			}
		}
	}
}
