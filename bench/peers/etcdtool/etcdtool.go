// Package etcdtool runs etcd's benchmark tool and reads its summary.
package etcdtool

import (
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/lab/load"
)

// Run runs program and returns the last summary that it printed. It returns an error if
// any request failed, since the tool exits successfully even then.
func Run(ctx context.Context, program string, args ...string) (load.Latency, error) {
	out, err := exec.CommandContext(ctx, program, append([]string{"--precise"}, args...)...).Output()
	if err != nil {
		return load.Latency{}, fmt.Errorf("%s %s: %w", program, strings.Join(args, " "), err)
	}
	return parse(string(out))
}

var summaryLine = regexp.MustCompile(`(Requests/sec|\d+%) *(?:in|:)\s*([0-9.]+(?:e[-+]\d+)?)`)

func parse(out string) (l load.Latency, err error) {
	if _, failures, failed := strings.Cut(out, "Error distribution:"); failed {
		return l, fmt.Errorf("requests of the benchmark failed: %.300q", strings.TrimSpace(failures))
	}
	found := map[string]float64{}
	for _, line := range summaryLine.FindAllStringSubmatch(out, -1) {
		found[line[1]], err = strconv.ParseFloat(line[2], 64)
		if err != nil {
			return l, err
		}
	}
	if len(found) < 4 {
		return l, fmt.Errorf("the benchmark printed no figures: %.300q", out)
	}
	of := func(percent string) time.Duration { return time.Duration(found[percent] * float64(time.Second)) }
	return load.Latency{Count: 1, PerSecond: found["Requests/sec"], P50: of("50%"), P90: of("90%"), P99: of("99%")}, nil
}
