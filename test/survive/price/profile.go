package main

import (
	"fmt"
	"strconv"
	"strings"

	"mosix/test/cluster"
	"mosix/test/survive"
)

// profileOf says what the copies of a run have cost on all hosts.
func profileOf(s *survive.Site) (string, error) {
	sums := map[string]float64{}
	for _, n := range s.Nodes() {
		text, err := s.Shell(n.Name, cluster.Root, "curl -s --max-time 10 http://127.0.0.1:9464/metrics | grep ^mosix_copy_")
		if err != nil {
			return "", fmt.Errorf("read the metrics of %s: %w", n.Name, err)
		}
		for line := range strings.Lines(text) {
			name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
			x, _ := strconv.ParseFloat(value, 64)
			sums[name] += x
		}
	}
	var parts []string
	for _, kind := range []string{"forced", "periodic"} {
		of := func(name string) float64 { return sums[fmt.Sprintf("mosix_copy_%s{kind=%q}", name, kind)] }
		parts = append(parts, fmt.Sprintf("%.0f %s, %.0f MB, stops of %.2f s", of("stop_seconds_count"), kind, of("bytes_total")/1e6, of("stop_seconds_sum")))
	}
	return strings.Join(parts, "; "), nil
}
