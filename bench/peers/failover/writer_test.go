package main

import (
	"errors"
	"reflect"
	"testing"
	"time"
)

func TestEffectsOf(t *testing.T) {
	at := time.UnixMilli
	ok := func(ms int64) call { return call{began: at(ms - 1), ended: at(ms)} }
	got := effectsOf([]outage{{at(2000), at(2400), "a"}, {at(5000), at(5200), "b"}}, []call{
		ok(100), ok(1995), ok(2295), ok(2400), // the gaps outside the outages are longer
		ok(4990),
		{began: at(4999), ended: at(5001), err: errors.New("reset"), member: "b"},
		ok(5240),
		{began: at(2010), ended: at(7010), err: errors.New("timeout"), member: "b"},
	})
	want := []effect{
		{300 * time.Millisecond, map[string]int{"timeout": 1}, 1},
		{250 * time.Millisecond, map[string]int{"reset": 1}, 0},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
