package identity

import (
	"errors"
	"io/fs"
	"testing"
	"testing/synctest"
	"time"
)

func TestVanishedDirectoryHaltsNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		asMember := w.m.Start(t.Context(), func(task func()) { go task() })
		time.Sleep(time.Minute)
		if err := asMember.Err(); err != nil || w.m.Vanished() {
			t.Fatalf("with its directory: got %v and %v, want neither", err, w.m.DirWarning())
		}
		w.locked(func() { w.lostFiles = fs.ErrNotExist })
		time.Sleep(2 * dirCheckInterval)
		synctest.Wait()
		if !errors.Is(w.Halted(), errVanished) || w.failure() != nil {
			t.Errorf("got the halt %v and the exit %v, want only a halt", w.Halted(), w.failure())
		}
		if asMember.Err() == nil || !w.storeClosed || w.m.DirWarning() == nil {
			t.Errorf("the tasks ended with %v, the store is closed: %t, the warning is %v; want all three", asMember.Err(), w.storeClosed, w.m.DirWarning())
		}
	})
}
