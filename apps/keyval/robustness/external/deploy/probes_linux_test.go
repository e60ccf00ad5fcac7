//go:build long

package deploy

import (
	"cmp"
	"context"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// watch runs the probes as a kubelet does.
func (p *pod) watch(ctx context.Context) {
	c := p.container()
	restart := func(why string, bad error) {
		why = fmt.Sprintf("%s: %v at %s", why, bad, time.Now().UTC().Format(time.TimeOnly))
		p.failed.CompareAndSwap(nil, &why)
	}
	p.probe(ctx, c.StartupProbe, func(bad error) (done bool) {
		if bad != nil {
			restart("it does not start in time", bad)
		}
		return true
	})
	p.probing.Go(func() {
		p.probe(ctx, c.LivenessProbe, func(bad error) (done bool) {
			if bad != nil {
				restart("it does not live", bad)
			}
			return bad != nil
		})
	})
	p.probe(ctx, c.ReadinessProbe, func(bad error) (done bool) {
		now := time.Now()
		if bad != nil {
			p.ready.Store(nil)
		} else {
			p.ready.CompareAndSwap(nil, &now)
		}
		return false
	})
}

// probe runs a probe until tell returns that it is done. It calls tell with the last result whenever
// enough consecutive probes have passed or failed. The command itself limits how long the node may
// take, because on a busy machine it may need more than timeoutSeconds just to start. After each probe
// it pauses for as long as that took, so that probes alone do not saturate such a machine.
func (p *pod) probe(ctx context.Context, what *corev1.Probe, tell func(bad error) (done bool)) {
	good, bad := int32(0), int32(0)
	for {
		begun := time.Now()
		within, cancel := context.WithTimeout(ctx, patience)
		_, err := p.exec(within, "", what.Exec.Command...)
		cancel()
		if ctx.Err() != nil || p.ended() {
			return
		}
		if err == nil {
			good, bad = good+1, 0
		} else {
			good, bad = 0, bad+1
		}
		if good >= max(1, what.SuccessThreshold) && tell(nil) || bad >= cmp.Or(what.FailureThreshold, 3) && tell(err) {
			return
		}
		pause := time.Duration(cmp.Or(what.PeriodSeconds, 10)) * time.Second / p.speed.probes
		select {
		case <-time.After(max(pause, time.Since(begun))):
		case <-ctx.Done():
			return
		}
	}
}
