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
