package identity

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestClaimWarning(t *testing.T) {
	for name, tt := range map[string]struct {
		revision       uint64
		joined         string
		age            time.Duration
		warns, rejoins bool
	}{
		"wiped":                 {revision: 3, warns: true, rejoins: true},
		"recovered":             {revision: 1.8e15, warns: true},
		"grown":                 {joined: "c", warns: true, rejoins: true},
		"the caller has joined": {joined: "b"},
		"the calls have ended":  {age: time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			w.m.self.ClusterID = "new"
			if tt.joined != "" {
				w.add(tt.joined)
			}
			w.m.Claimed("old", "b")
			time.Sleep(tt.age)
			got := fmt.Sprint(w.m.ClaimWarning(tt.revision))
			if strings.Contains(got, "cluster new, but node b of cluster old") != tt.warns || strings.Contains(got, "rejoin") != tt.rejoins ||
				strings.Contains(got, "keyval recover on b") != tt.rejoins {
				t.Errorf("%s: got %s, want a warning: %t, with recover and rejoin: %t", name, got, tt.warns, tt.rejoins)
			}
		})
	}
}
