// Threads prints the timer slack of each of its threads, before and after Relax, one line each.
package main

import (
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/server/timerslack"
)

func main() {
	signal.Notify(make(chan os.Signal, 1), os.Interrupt) // starts a thread that blocks most signals
	printSlacks()
	for range 16 { // threads that start while Relax runs
		go func() {
			runtime.LockOSThread()
			select {}
		}()
	}
	go func() {
		for { // ends only by preemption, which uses the same signal as Relax
		}
	}()
	timerslack.Relax()
	runtime.GC()
	printSlacks()
}

func printSlacks() {
	threads, err := os.ReadDir("/proc/self/task")
	if err != nil {
		panic(err)
	}
	for _, t := range threads {
		slack, err := os.ReadFile(filepath.Join("/proc", t.Name(), "timerslack_ns"))
		if err != nil {
			panic(err)
		}
		fmt.Print(strings.TrimSpace(string(slack)), " ")
	}
	fmt.Println()
}
