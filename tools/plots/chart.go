package main

import (
	"bytes"
	"fmt"
	"image/color"
	"os"
	"strconv"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/plotutil"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
	"gonum.org/v1/plot/vg/vgsvg"
)

// savePanels writes rows of panels as one chart.
func savePanels(panels [][]*plot.Plot, height vg.Length, to string) error {
	image := vgsvg.New(22*vg.Centimeter, height)
	whole := draw.New(image)
	whole.SetColor(color.White)
	whole.Fill(whole.Rectangle.Path())
	const pad = 4 * vg.Millimeter
	tiles := draw.Tiles{Rows: len(panels), Cols: len(panels[0]), PadX: pad, PadY: pad, PadTop: pad, PadBottom: pad, PadLeft: pad, PadRight: pad}
	for i, row := range plot.Align(panels, tiles, whole) {
		for j, canvas := range row {
			panels[i][j].Draw(canvas)
		}
	}
	var svg bytes.Buffer
	if _, err := image.WriteTo(&svg); err != nil {
		return err
	}
	return os.WriteFile(to, svg.Bytes(), 0o644)
}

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
		if len(f.sample(selection{writes.what, peer.parts}, "writes/s")) == 0 {
			continue
		}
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
