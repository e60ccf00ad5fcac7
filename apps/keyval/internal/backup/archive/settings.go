package archive

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"
)

const (
	day             = 24 * time.Hour
	defaultKeep     = 7 * day
	defaultInterval = 10 * time.Second
)

// settings are the options that protect an archive, and that a start must not lose by omission.
type settings struct {
	keep, interval             time.Duration
	encrypted, serverEncrypted bool
}

func (s settings) note() note {
	number := map[bool]int64{true: 1}
	return note{noteSettings, [4]int64{s.keep.Milliseconds(), s.interval.Milliseconds(), number[s.encrypted], number[s.serverEncrypted]}}
}

func (n note) settings() settings {
	v := n.values
	return settings{time.Duration(v[0]) * time.Millisecond, time.Duration(v[1]) * time.Millisecond, v[2] != 0, v[3] != 0}
}

// newestFolders returns a cluster's folders, newest first, and then those of the clusters that it has replaced.
func (a *Archive) newestFolders(cluster string) (all []*folder) {
	seen := map[*timeline]bool{}
	for _, s := range slices.Backward(slices.Concat(a.spans, a.spansOf(cluster))) {
		if t := s.timeline; !seen[t] {
			all, seen[t] = append(all, t.folders...), true
		}
	}
	return all
}

// showsEncryption reports whether the names in a folder tell if it is encrypted.
func (f *folder) showsEncryption() bool { return f.notesOf(noteSettings) != nil || f.bases() != nil }

// showsServerEncryption is the same for server-side encryption, which earlier releases never asked for.
func (f *folder) showsServerEncryption() bool {
	return f.notesOf(noteSettings) != nil || f.isWholeRun()
}

// settingsOf returns the settings with which a cluster was last archived, or the defaults.
func (a *Archive) settingsOf(cluster string) (s settings) {
	folders := a.newestFolders(cluster)
	noted := slices.IndexFunc(folders, func(f *folder) bool { return f.notesOf(noteSettings) != nil })
	if noted >= 0 {
		s = folders[noted].notesOf(noteSettings)[0].settings()
	}
	if i := slices.IndexFunc(folders, (*folder).showsEncryption); i != noted {
		s.encrypted = folders[i].bases()[0].hash != 0
	}
	// Of two archivers that ran at once, the one that started last may have stopped first.
	if own := filter(folders, func(f *folder) bool { return f.cluster == cluster && f.notesOf(noteSettings) != nil }); own != nil {
		last := slices.MaxFunc(own, func(a, b *folder) int { return cmp.Compare(a.id, b.id) })
		for _, f := range own { // several may have started in that second
			if f.started() == last.started() && f.started() >= folders[0].started() {
				n := f.notesOf(noteSettings)[0].settings()
				s.keep, s.encrypted, s.serverEncrypted = max(s.keep, n.keep), s.encrypted || n.encrypted, s.serverEncrypted || n.serverEncrypted
			}
		}
	}
	// The last archiver may have left no note, or the note may be lost.
	r := a.reported[cluster]
	s.keep = cmp.Or(max(s.keep, time.Duration(r.KeepSeconds)*time.Second), a.apparentKeep(cluster))
	if reported := time.Duration(r.IntervalSeconds) * time.Second; reported > 0 {
		s.interval = min(cmp.Or(s.interval, reported), reported)
	}
	s.interval = cmp.Or(s.interval, defaultInterval)
	return s
}

// apparentKeep returns the default retention, or all the days in an archive that it would have pruned.
func (a *Archive) apparentKeep(cluster string) time.Duration {
	var bases []int64
	for _, f := range a.foldersOf(cluster) {
		for _, base := range f.bases() {
			bases = append(bases, base.until)
		}
	}
	if slices.Sort(bases); len(bases) < 2 {
		return defaultKeep
	}
	end := min(time.Now().UnixMilli(), timesOf(a.spansOf(cluster)).end())
	if end-bases[1] <= (defaultKeep + 2*surveyEvery).Milliseconds() {
		return defaultKeep
	}
	return (time.Duration(end-bases[0]) * time.Millisecond).Truncate(day) + day
}

// settingsFor returns the options, and the archive's own settings for those that are omitted.
func (a *Archive) settingsFor(cluster string, o Options) settings {
	before := a.settingsOf(cluster)
	return settings{cmp.Or(o.Keep, before.keep), cmp.Or(o.Interval, before.interval), len(o.Recipients) > 0, o.ServerEncryption != nil && *o.ServerEncryption}
}

// hasPlaintext reports whether the names in a folder show that it has objects that are not encrypted.
func (f *folder) hasPlaintext() bool {
	if notes := f.notesOf(noteSettings); notes != nil {
		return len(f.objects) > 0 && !notes[0].settings().encrypted
	}
	return slices.ContainsFunc(f.bases(), func(base *object) bool { return base.hash == 0 })
}

// checkEncryption refuses options that would end an encryption by omission, or begin one beside plain text. Keys
// are never taken from the store, because all who can write to it could then read the data.
func (a *Archive) checkEncryption(cluster string, o Options) error {
	before, omitted := a.settingsOf(cluster), len(o.Recipients) == 0 && !o.Plaintext
	r, folders := a.reported[cluster], a.newestFolders(cluster)
	existed := !r.From.IsZero() || r.KeepSeconds > 0 && len(folders) == 0 // a rebuilt cluster knows no times
	emptied := existed && !slices.ContainsFunc(folders, (*folder).showsEncryption)
	begins := len(o.Recipients) > 0 && !before.encrypted
	switch {
	case begins && slices.ContainsFunc(slices.Collect(maps.Values(a.folders)), (*folder).hasPlaintext):
		return errors.New("the archive holds plain text, which would stay readable without the key: use -recipient with a new URL outside this one; once you no longer need to restore the times that only this archive has, delete it, and run keyval archive forget with its URL")
	case omitted && before.encrypted:
		return errors.New("the archive is encrypted: pass its public keys with -recipient, or -recipient none to store all data in plain text from now on")
	case omitted && emptied:
		return errors.New("the archive's contents are gone, and may have been encrypted: check its URL and its mount; to begin again, pass -recipient with its public keys, or -recipient none")
	case o.ServerEncryption == nil && before.serverEncrypted:
		return errors.New("the archive uses server-side encryption: add its sse parameter to the URL, or sse=none to use the bucket's default from now on")
	case o.ServerEncryption == nil && existed && !slices.ContainsFunc(folders, (*folder).showsServerEncryption):
		return errors.New("the archive's settings are gone, and it may have used server-side encryption: add its sse parameter to the URL, or sse=none to use the bucket's default")
	}
	return nil
}
