package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
)

// ourTable is a table of this library alone. It has a line for each row of a kind.
type ourTable struct {
	title   string
	kind    kind
	columns []column
}

// column is a figure over the samples of all rounds.
type column struct {
	head   string
	metric metric
	figure func(values []float64) float64 // of at least one value
	digits int                            // after the decimal point
}

var rateAndLatency = []column{{"commands per second", rate, medianOf, 0}, {"median latency, µs", p50, medianOf, 0}}

var ourTables = []ourTable{
	{"This library: by the number of members", clusterSize, rateAndLatency},
	{"This library: by the round trip between three members", roundTrip, rateAndLatency},
	{"This library: a rolling update", rolling, []column{
		{"median, ms", longestGap, medianOf, 1},
		{"largest, ms", longestGap, slices.Max[[]float64], 1},
		{"stops", longestGap, countOf, 0},
	}},
	{"This library: repeated failover", failover, []column{
		{"median, ms", wrote, medianOf, 1},
		{"99th percentile, ms", wrote, func(values []float64) float64 { return percentile(values, 99) }, 1},
		{"kills", wrote, countOf, 0},
	}},
	witnessCosts,
}

func medianOf(values []float64) float64 {
	v, _ := median(values)
	return v
}

func countOf(values []float64) float64 { return float64(len(values)) }

// write writes the rows that have all figures, or nothing if there are none.
func (t ourTable) write(w io.Writer, rs results) {
	head := []string{""}
	for _, c := range t.columns {
		head = append(head, c.head)
	}
	var body strings.Builder
	for _, r := range rows {
		if r.Kind != t.kind {
			continue
		}
		cells := []string{r.label()}
		for _, c := range t.columns {
			if values := rs.values(r.name(), ours, c.metric); len(values) > 0 {
				cells = append(cells, grouped(c.figure(values), c.digits))
			}
		}
		if len(cells) == len(head) {
			fmt.Fprintf(&body, "| %s |\n", strings.Join(cells, " | "))
		}
	}
	if body.Len() > 0 {
		writeHead(w, t.title, head)
		fmt.Fprint(w, body.String())
	}
}
