package main

import (
	"fmt"
	"strconv"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/plotutil"
	"gonum.org/v1/plot/vg"
)

// drawPeers draws the write throughput of each peer by the number of clients.
func drawPeers(f *results, to string) error {
	writes := selection{"Peers", "op=write nodes=3"}
	p := plot.New()
	p.Title.Text = fmt.Sprintf("Durable writes on three nodes (make bench-peers, %s CPUs)", f.headers[0]["cpus"])
	p.Title.Padding = vg.Points(8)
	p.X.Label.Text, p.Y.Label.Text = "concurrent clients", "writes per second"
	p.X.Scale, p.Y.Min = plot.LogScale{}, 0
	p.Legend.Top, p.Legend.Left = true, true
	p.Legend.Padding, p.Legend.XOffs, p.Legend.YOffs = vg.Points(4), vg.Points(12), -vg.Points(24)
	p.Add(plotter.NewGrid())
	var ticks plot.ConstantTicks
	for _, clients := range f.values(writes, "clients") {
		x, err := strconv.ParseFloat(clients, 64)
		if err != nil {
			return err
		}
		ticks = append(ticks, plot.Tick{Value: x, Label: clients})
	}
	for i, peer := range peers {
		var points plotter.XYs
		for _, tick := range ticks {
			s := f.sample(selection{writes.what, writes.parts + " clients=" + tick.Label + " " + peer.parts}, "writes/s")
			if len(s) == 0 {
				return fmt.Errorf("peers.txt has no writes of %q with %s clients", peer.head, tick.Label)
			}
			points = append(points, plotter.XY{X: tick.Value, Y: s.median()})
		}
		line, dots, err := plotter.NewLinePoints(points)
		if err != nil {
			return err
		}
		line.Color, dots.Color, dots.Shape = plotutil.Color(i), plotutil.Color(i), plotutil.Shape(i)
		line.Width = vg.Points(1.5)
		p.Add(line, dots)
		p.Legend.Add(peer.head, line, dots)
	}
	p.X.Tick.Marker = ticks
	p.X.Max *= 1.4 // room for the last label
	return p.Save(22*vg.Centimeter, 11*vg.Centimeter, to)
}
