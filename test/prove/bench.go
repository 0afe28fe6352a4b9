package main

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"html/template"
	"os"
	"path/filepath"
	"slices"
)

// benchmark is the part of the JSON of test/bench/judge that the report shows.
type benchmark struct {
	Rounds     int   `json:"rounds"`
	DurationMS int64 `json:"duration_ms"` // of a turn
	Systems    []struct {
		Key  string `json:"key"`
		Name string `json:"name"`
	} `json:"systems"`
	Rows []benchRow `json:"rows"`

	Picture template.URL `json:"-"` // the SVG as a data URL; empty if Redis, its unit, was not measured
}

// benchRow is one kind of load. Its maps have the keys of the systems.
type benchRow struct {
	Key     string `json:"key"`
	Title   string `json:"title"`
	Unit    string `json:"unit"`
	Medians map[string]*struct {
		Value float64 `json:"value"`
	} `json:"medians"`
	Failed map[string]string `json:"failed,omitempty"`
}

func planBench(o *options, h *host) plan {
	out := filepath.Join(o.out, "bench")
	p := plan{
		argv: []string{"go", "run", "./test/bench/judge", "-out", out}, env: h.newestEnv(),
		gaps:    nonEmpty(h.noRedis, h.noNATS),
		results: []string{out + ".json", out + ".svg"},
		read:    func(r *result, _ string) error { return r.readBench(out) },
	}
	switch {
	case h.noRedis != "" && h.noNATS != "":
		return plan{gaps: p.gaps}
	case h.noRedis != "":
		p.argv = append(p.argv, "-peers", "nats")
	case h.noNATS != "":
		p.argv = append(p.argv, "-peers", "redis,redis3")
	}
	if o.quick {
		p.argv = append(p.argv, "-quick")
	}
	if o.rows != "" {
		p.argv = append(p.argv, "-only", o.rows)
	}
	return p
}

// readBench fills r from the files of the benchmark, whose names begin with out. The benchmark ends with 0
// even if a turn fails. Here a failed turn of Millrace is a failure, and that of a peer is a gap.
func (r *result) readBench(out string) error {
	b := &benchmark{}
	if err := readJSON(out+".json", b); err != nil {
		return err
	}
	if len(b.Rows) == 0 {
		return errors.New("no row was measured")
	}
	r.Bench = b
	r.Summary = fmt.Sprintf("Rows: %d. Turns of each system in a row: %d, of %g s.", len(b.Rows), b.Rounds, float64(b.DurationMS)/1000)
	for _, row := range b.Rows {
		for _, s := range b.Systems {
			text := fmt.Sprintf("Row %s failed on %s: %s", row.Key, s.Name, row.Failed[s.Key])
			switch {
			case row.Failed[s.Key] == "":
			case s.Key == "millrace":
				r.Failures = append(r.Failures, text)
			default:
				r.Gaps = append(r.Gaps, text)
			}
		}
	}
	if !slices.ContainsFunc(b.Rows, func(row benchRow) bool { return row.Medians["redis"] != nil }) {
		return nil
	}
	svg, err := os.ReadFile(out + ".svg")
	// As an image, the picture keeps its style sheet to itself.
	b.Picture = template.URL("data:image/svg+xml;base64," + base64.StdEncoding.EncodeToString(svg))
	return err
}

func readJSON(path string, v any) error {
	b, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return json.Unmarshal(b, v)
}
