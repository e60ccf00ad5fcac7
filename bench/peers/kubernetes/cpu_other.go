//go:build !linux

package main

import (
	"time"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
)

func cpuTime(p *fleet.Process) time.Duration { return p.CPU() }
