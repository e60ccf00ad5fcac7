package bootstrap

import (
	"strings"
	"testing"
	"time"
)

func withData(w *world, data ...Data) {
	all := []string{"a", "b", "c"}
	for i, name := range all {
		w.add(name, len(all), all...)
		w.at(name).data = data[i]
	}
}

func TestNewestVoterFounds(t *testing.T) {
	for seed := range uint64(stories) {
		play(t, seed, func(w *world) {
			withData(w, Data{Cluster: 1, Term: 2, Index: 90}, Data{Cluster: 1, Term: 3, Index: 81, Learner: true}, Data{Cluster: 1, Term: 3, Index: 80})
			if !w.trouble(func(*machine) bool { return false }) {
				return
			}
			w.startAll()
			w.awaitOne()
			for cluster := range w.clusters() {
				if founder(cluster) != "c" {
					t.Errorf("got cluster %s, want that of c", cluster)
				}
			}
		})
	}
}

func TestConflictingDataFormsNoCluster(t *testing.T) {
	restored := Data{Cluster: 1, Term: 1, Index: 3, Checksum: 7}
	for want, other := range map[string]Data{
		"has none":                {},
		"different etcd clusters": {Cluster: 2, Term: 1, Index: 3, Checksum: 7},
		"just restored":           {Cluster: 1, Term: 5, Index: 900},
		"different keys":          {Cluster: 1, Term: 1, Index: 3, Checksum: 8},
	} {
		play(t, 0, func(w *world) {
			w.calm = true
			withData(w, other, restored, restored)
			w.startAll()
			time.Sleep(time.Minute)
			if got := strings.Join(w.waiting(), "\n"); len(w.clusters()) > 0 || strings.Count(got, want) != 3 {
				t.Errorf("got %d clusters and the reasons %q, want none and %q", len(w.clusters()), got, want)
			}
		})
	}
}

// Only the newest node can notice these, but all report them, and Predict agrees.
func TestNewestNodeObjects(t *testing.T) {
	with := func(index uint64, change func(*Data)) Data {
		d := Data{Cluster: 1, Term: 2, Index: index, Voters: 3, Committed: Checkpoint{Index: 5, Checksum: 1}, AccessRevision: 4}
		change(&d)
		return d
	}
	same := func(*Data) {}
	for want, data := range map[string][]Data{
		"differ from those of a and b": {with(7, same), with(7, same), with(8, func(d *Data) { d.Committed.Checksum = 2 })},
		"different users or roles":     {with(7, same), with(6, same), with(8, func(d *Data) { d.AccessChecksum = 2 })},
		"missed that it was promoted":  {with(6, func(d *Data) { d.Learner = true }), with(7, same), with(8, same)},
	} {
		play(t, 0, func(w *world) {
			w.calm = true
			withData(w, data...)
			w.startAll()
			time.Sleep(time.Minute)
			if got := strings.Join(w.waiting(), "\n"); len(w.clusters()) > 0 || strings.Count(got, want) != 3 {
				t.Errorf("got %d clusters and the reasons %q, want none and %q", len(w.clusters()), got, want)
			}
		})
		var nodes []Config
		for i, d := range data {
			nodes = append(nodes, Config{ID: "abc"[i : i+1], Expect: 3, Data: d, Contradicts: func(c Checkpoint) bool { return c != d.Committed }})
		}
		if first, why := Predict(nodes); first != 2 || !strings.Contains(why, want) {
			t.Errorf("Predict = %d, %q, want 2, %q", first, why, want)
		}
	}
}

// A snapshot that was restored on one member must not be replaced by the others' data.
func TestDataJoinsNoOtherCluster(t *testing.T) {
	play(t, 0, func(w *world) {
		w.calm = true
		withData(w, Data{Cluster: 1, Term: 1, Index: 3}, Data{}, Data{})
		w.at("b").disk.member, w.at("c").disk.member = "b.1", "b.1"
		w.startAll()
		time.Sleep(time.Minute)
		if got := strings.Join(w.waiting(), "\n"); !strings.Contains(got, "not made from this node's data") {
			t.Errorf("got the reasons %q", got)
		}
	})
}

func TestConvertingNodeNamesEtcdsFlags(t *testing.T) {
	data := Data{Cluster: 1, Term: 2, Index: 3}
	for want, other := range map[string]Config{"its own --name": {ID: "a", Expect: 2}, missedChange: {ID: "b", Expect: 3}} {
		other.Data = data
		if _, why := Predict([]Config{{ID: "a", Expect: 2, Data: data}, other}); !strings.Contains(why, want) {
			t.Errorf("got %q, want %q in it", why, want)
		}
	}
}
