package main

import (
	"cmp"
	"image/color"
	"slices"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"
)

// draw saves a chart with a bar for each job and setup. The best job is at the top.
func draw(path string, rows []row) error {
	rows = slices.SortedFunc(slices.Values(rows), func(a, b row) int {
		return cmp.Compare(a.cells[0].median(pair.speedup), b.cells[0].median(pair.speedup))
	})
	p, setups := plot.New(), rows[0].cells
	width := 14 / vg.Length(len(setups))
	colors := []color.RGBA{{0x00, 0x72, 0xb2, 0xff}, {0xe6, 0x9f, 0x00, 0xff}, {0x00, 0x9e, 0x73, 0xff}}
	grid := plotter.NewGrid()
	grid.Horizontal.Color = nil
	p.Add(grid)
	names := make([]string, len(rows))
	for column, first := range setups {
		values := make(plotter.Values, len(rows))
		for i, r := range rows {
			names[i], values[i] = r.job, r.cells[column].median(pair.speedup)
		}
		bars, err := plotter.NewBarChart(values, width)
		if err != nil {
			return err
		}
		bars.Horizontal, bars.Color, bars.LineStyle.Width = true, colors[column%len(colors)], 0
		bars.Offset = width * vg.Length(len(setups)-1-2*column) / 2
		p.Add(bars)
		p.Legend.Add(first.setup, bars)
	}
	p.NominalY(names...)
	p.X.Label.Text, p.X.Max = "times as fast as on one node", max(p.X.Max, float64(layoutOf(setups[0].setup).nodes))
	return p.Save(480, vg.Length(50+18*len(rows)), path)
}
