package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"millrace/test/bench/machine"
)

// result is a whole run. Its JSON form has all turns.
type result struct {
	Machine    machine.Machine `json:"machine"`
	Rounds     int             `json:"rounds"`
	DurationMS int64           `json:"duration_ms"`    // of a turn
	WrittenBy  string          `json:"written_by"`     // the counter behind price.Written
	Kernel     bool            `json:"kernel_threads"` // processor time includes the kernel's threads
	Systems    []label         `json:"systems"`
	Rows       []measured      `json:"rows"`
}

// label names a system.
type label struct {
	Key  string `json:"key"`
	Name string `json:"name"`
}

// median returns the medians of each figure.
func median(turns []sample) sample {
	of := func(get func(sample) float64) float64 {
		var all []float64
		for _, t := range turns {
			all = append(all, get(t))
		}
		slices.Sort(all)
		return (all[(len(all)-1)/2] + all[len(all)/2]) / 2
	}
	return sample{
		Value:    of(func(s sample) float64 { return s.Value }),
		Rate:     of(func(s sample) float64 { return s.Rate }),
		P50MS:    of(func(s sample) float64 { return s.P50MS }),
		Fsyncs:   of(func(s sample) float64 { return s.Fsyncs }),
		P99MS:    of(func(s sample) float64 { return s.P99MS }),
		CPUUS:    of(func(s sample) float64 { return s.CPUUS }),
		KernelUS: of(func(s sample) float64 { return s.KernelUS }),
		WrittenB: of(func(s sample) float64 { return s.WrittenB }),
		Long:     turns[0].Long, // a long row has one turn
		Plain:    of(func(s sample) float64 { return s.Plain }),
		ByPlain:  of(func(s sample) float64 { return s.ByPlain }),
		Clusters: turns[0].Clusters,
		Cold:     turns[0].Cold,
	}
}

// ratio returns how many times as good Millrace is as a peer, if both were measured.
func (m *measured) ratio(peer string) (float64, bool) {
	a, ok := m.Medians[millrace]
	b, there := m.Medians[peer]
	if !ok || !there || a.Value == 0 || b.Value == 0 {
		return 0, false
	}
	if m.row.less {
		return b.Value / a.Value, true
	}
	return a.Value / b.Value, true
}

// number prints about three digits: 41234 as 41.2 k, and 0.12345 as 0.12.
func number(x float64) string {
	switch {
	case x >= 999_500:
		return strconv.FormatFloat(x/1e6, 'f', 2, 64) + " M"
	case x >= 99_950:
		return strconv.FormatFloat(x/1e3, 'f', 0, 64) + " k"
	case x >= 9_995:
		return strconv.FormatFloat(x/1e3, 'f', 1, 64) + " k"
	case x >= 99.5:
		return strconv.FormatFloat(x, 'f', 0, 64)
	case x >= 9.95:
		return strconv.FormatFloat(x, 'f', 1, 64)
	}
	return strconv.FormatFloat(x, 'f', 2, 64)
}

func (r *row) show(s sample) string {
	text := number(s.Value) + r.unit
	if s.Rate > 0 {
		text += ", " + number(s.Rate) + "/s"
	}
	if s.P50MS > 0 {
		text += fmt.Sprintf(", p50 %s p99 %s ms", number(s.P50MS), number(s.P99MS))
	}
	if s.CPUUS > 0 {
		text += fmt.Sprintf(", %s µs of processor each", number(s.CPUUS))
	}
	if s.KernelUS > 0 {
		text += fmt.Sprintf(" (%s in the kernel's threads)", number(s.KernelUS))
	}
	if s.Plain > 0 {
		text += fmt.Sprintf(", %s of the plain load's %s%s", number(s.ByPlain), number(s.Plain), r.unit)
	}
	if s.Long != nil {
		text += fmt.Sprintf(", %s bytes written for one copy of a byte", number(s.Long.Whole.Written))
	}
	return text
}

// write prints the tables and writes the JSON file and the picture.
func (r *result) write(w io.Writer, out string) error {
	fmt.Fprintf(w, "# Millrace beside its peers\n\n%s.\nRounds: %d, of %g s for each system. The figures are medians; the systems took turns within each row.\n", r.Machine, r.Rounds, float64(r.DurationMS)/1000)
	if !r.Kernel {
		fmt.Fprintln(w, "Processor time lacks the kernel's threads, because they cannot be seen here.")
	}
	fmt.Fprintf(w, "\n## Figures\n\n%s", r.figures())
	fmt.Fprint(w, r.longTable(), r.historyTable(), r.pairTable(), r.coldTable(), r.clusterTable())
	fmt.Fprintf(w, "\n## Latency in ms, p50 / p99\n\n%s", r.latencies())
	for _, m := range r.Rows {
		for _, s := range r.Systems {
			if text := m.Failed[s.Key]; text != "" {
				fmt.Fprintf(w, "\nRow %s failed on %s: %s\n", m.Key, s.Name, text)
			}
		}
	}
	b, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	if err := os.WriteFile(out+".json", append(b, '\n'), 0o644); err != nil {
		return err
	}
	return os.WriteFile(out+".svg", []byte(r.picture()), 0o644)
}

// figures has a column for each system, and one for the ratio to each system other than Millrace.
func (r *result) figures() string {
	t := [][]string{{"row", "load"}}
	for _, s := range r.Systems {
		t[0] = append(t[0], s.Name)
	}
	var bases []string
	for _, s := range r.Systems {
		if s.Key != millrace {
			bases, t[0] = append(bases, s.Key), append(t[0], "times "+s.Key)
		}
	}
	for _, m := range r.Rows {
		line := []string{m.Key, m.Title}
		for _, s := range r.Systems {
			cell := ""
			if got, ok := m.Medians[s.Key]; ok {
				cell = number(got.Value) + m.Unit
			}
			line = append(line, cell)
		}
		for _, base := range bases {
			ratio := ""
			if x, ok := m.ratio(base); ok {
				ratio = number(x)
			}
			line = append(line, ratio)
		}
		t = append(t, line)
	}
	return markdown(t)
}

func (r *result) latencies() string {
	t := [][]string{{"row"}}
	for _, s := range r.Systems {
		t[0] = append(t[0], s.Name)
	}
	for _, m := range r.Rows {
		line, any := []string{m.Key}, false
		for _, s := range r.Systems {
			cell := ""
			if got := m.Medians[s.Key]; got.P50MS > 0 {
				cell, any = number(got.P50MS)+" / "+number(got.P99MS), true
			}
			line = append(line, cell)
		}
		if any {
			t = append(t, line)
		}
	}
	return markdown(t)
}

// markdown returns a table whose columns are aligned in plain text, too. All columns but
// the first are aligned to the right.
func markdown(table [][]string) string {
	width := make([]int, len(table[0]))
	for _, line := range table {
		for i, cell := range line {
			width[i] = max(width[i], utf8.RuneCountInString(cell))
		}
	}
	var b strings.Builder
	for n, line := range table {
		for i, cell := range line {
			space := strings.Repeat(" ", width[i]-utf8.RuneCountInString(cell))
			if i == 0 {
				b.WriteString("| " + cell + space)
			} else {
				b.WriteString(" | " + space + cell)
			}
		}
		b.WriteString(" |\n")
		if n == 0 {
			b.WriteString("|" + strings.Repeat("-", width[0]+2))
			for _, w := range width[1:] {
				b.WriteString("|" + strings.Repeat("-", w+1) + ":")
			}
			b.WriteString("|\n")
		}
	}
	return b.String()
}
