// Package dashboards generates mosix.json with Grafana's foundation SDK. Its one invariant: the file
// is the output of JSON, and no program of mosix links this package. "make dashboard" writes the file.
package dashboards

import (
	"bytes"
	"encoding/json"
	"strings"

	"github.com/grafana/grafana-foundation-sdk/go/cog"
	"github.com/grafana/grafana-foundation-sdk/go/cog/variants"
	"github.com/grafana/grafana-foundation-sdk/go/common"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
	"github.com/grafana/grafana-foundation-sdk/go/heatmap"
	"github.com/grafana/grafana-foundation-sdk/go/prometheus"
	"github.com/grafana/grafana-foundation-sdk/go/stat"
	"github.com/grafana/grafana-foundation-sdk/go/timeseries"
)

// row is a titled group of panels. Each of its lines is divided equally among the line's panels.
type row struct {
	title string
	lines [][]panel
}

// panel describes one panel. All its queries have the same unit.
type panel struct {
	draw        func(panel, place) cog.Builder[dashboard.Panel]
	title, unit string
	help        string
	limits      []dashboard.Threshold // nil if no value is good or bad
	queries     []query
}

// query is a PromQL expression, with the abbreviations of expand.
type query struct{ legend, expr string }

// place is a panel's id, and its width in columns.
type place struct{ id, width uint32 }

const columns = 24 // of Grafana's grid

var (
	source = common.DataSourceRef{Type: new("prometheus"), Uid: new("${datasource}")}
	expand = strings.NewReplacer("NODES", `instance=~"$instance"`, "STEP", "$__rate_interval")
)

// JSON returns the content of mosix.json.
func JSON() ([]byte, error) {
	all := dashboard.StringOrArrayOfString{ArrayOfString: []string{"$__all"}}
	// Grafana selects the data source with this name, or else the first of its type.
	provisioned := dashboard.StringOrArrayOfString{String: new("mosix")}
	//lint:ignore SA1019 Its successor builds schema v2, which Grafana before 12 cannot import.
	b := dashboard.NewDashboardBuilder("mosix").Uid("mosix").Tags([]string{"mosix"}).Version(1).Editable().
		Description("A cluster of mosix nodes: health, gains, load, moves, links and copies. The label instance names the node.").
		Refresh("10s").Time("now-30m", "now").Timezone("browser").Tooltip(dashboard.DashboardCursorSyncCrosshair).
		WithVariable(dashboard.NewDatasourceVariableBuilder("datasource").Label("Data source").Type("prometheus").
			Current(dashboard.VariableOption{Text: provisioned, Value: provisioned})).
		WithVariable(dashboard.NewQueryVariableBuilder("instance").Label("Node").Datasource(source).
			Query(dashboard.StringOrMap{String: new("label_values(mosix_load, instance)")}).
			Multi(true).IncludeAll(true).AllValue(".*").
			Current(dashboard.VariableOption{Text: dashboard.StringOrArrayOfString{ArrayOfString: []string{"All"}}, Value: all}).
			Refresh(dashboard.VariableRefreshOnTimeRangeChanged).Sort(dashboard.VariableSortAlphabeticalAsc))
	var id uint32
	for _, r := range rows {
		id++
		b.WithRow(dashboard.NewRowBuilder(r.title).Id(id))
		for _, line := range r.lines {
			for _, p := range line {
				id++
				b.WithPanel(p.draw(p, place{id, columns / uint32(len(line))}))
			}
		}
	}
	d, err := b.Build()
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	e := json.NewEncoder(&out)
	e.SetIndent("", "  ")
	err = e.Encode(d)
	return out.Bytes(), err
}

// targets returns the panel's queries, which finish completes.
func (p panel) targets(finish func(*prometheus.DataqueryBuilder) *prometheus.DataqueryBuilder) (out []cog.Builder[variants.Dataquery]) {
	for i, q := range p.queries {
		out = append(out, finish(prometheus.NewDataqueryBuilder().Datasource(source).RefId(string(rune('A'+i))).Expr(expand.Replace(q.expr)).LegendFormat(q.legend)))
	}
	return out
}

// above returns limits: values have the colour base, and colour from the value from on.
func above(base string, from float64, colour string) []dashboard.Threshold {
	return []dashboard.Threshold{{Color: base}, {Value: &from, Color: colour}}
}

// thresholds returns the panel's limits. Without any, Grafana would colour values from 80 on red.
func (p panel) thresholds() *dashboard.ThresholdsConfigBuilder {
	steps := p.limits
	if steps == nil {
		steps = []dashboard.Threshold{{Color: "text"}}
	}
	return dashboard.NewThresholdsConfigBuilder().Mode(dashboard.ThresholdsModeAbsolute).Steps(steps)
}

// number draws the present value of each query, in the colour of its limits.
func number(p panel, at place) cog.Builder[dashboard.Panel] {
	return stat.NewPanelBuilder().Id(at.id).Span(at.width).Height(4).Title(p.title).Description(p.help).Unit(p.unit).
		Datasource(source).Targets(p.targets((*prometheus.DataqueryBuilder).Instant)).
		Thresholds(p.thresholds()).ColorScheme(dashboard.NewFieldColorBuilder().Mode(dashboard.FieldColorModeIdThresholds)).
		GraphMode(common.BigValueGraphModeNone).Orientation(common.VizOrientationAuto).
		ReduceOptions(common.NewReduceDataOptionsBuilder().Calcs([]string{"lastNotNull"}))
}

// curves draws the queries over time, and the limits as dashed lines.
func curves(p panel, at place) cog.Builder[dashboard.Panel] {
	b := timeseries.NewPanelBuilder().Id(at.id).Span(at.width).Height(8).Title(p.title).Description(p.help).Unit(p.unit).
		Datasource(source).Targets(p.targets((*prometheus.DataqueryBuilder).Range)).AxisSoftMin(0).FillOpacity(10).
		Legend(common.NewVizLegendOptionsBuilder().ShowLegend(true).DisplayMode(common.LegendDisplayModeList).Placement(common.LegendPlacementBottom).Calcs([]string{})).
		Tooltip(common.NewVizTooltipOptionsBuilder().Mode(common.TooltipDisplayModeMulti).Sort(common.SortOrderDescending))
	if p.limits != nil {
		b.Thresholds(p.thresholds()).ThresholdsStyle(common.NewGraphThresholdsStyleConfigBuilder().Mode(common.GraphThresholdsStyleModeDashed))
	}
	return b
}

// buckets draws a histogram over time. The unit is that of the buckets' bounds.
func buckets(p panel, at place) cog.Builder[dashboard.Panel] {
	return heatmap.NewPanelBuilder().Id(at.id).Span(at.width).Height(8).Title(p.title).Description(p.help).
		Datasource(source).YAxis(heatmap.NewYAxisConfigBuilder().Unit(p.unit)).
		Tooltip(heatmap.NewHeatmapTooltipBuilder().Mode(common.TooltipDisplayModeSingle)).
		Targets(p.targets(func(q *prometheus.DataqueryBuilder) *prometheus.DataqueryBuilder {
			return q.Range().Format(prometheus.PromQueryFormatHeatmap)
		}))
}
