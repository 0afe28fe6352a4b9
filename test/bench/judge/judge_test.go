package main

import (
	"bufio"
	"encoding/xml"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// Each figure has a median of its own, so that they may come from different turns.
func TestMedian(t *testing.T) {
	odd := median([]sample{{Value: 3, P50MS: 1}, {Value: 1, P50MS: 9}, {Value: 2, P50MS: 5}})
	if odd.Value != 2 || odd.P50MS != 5 {
		t.Errorf("of three: %+v", odd)
	}
	if even := median([]sample{{Value: 4}, {Value: 1}, {Value: 2}, {Value: 100}}); even.Value != 3 {
		t.Errorf("of four: %+v", even)
	}
}

func TestQuantiles(t *testing.T) {
	var s sample
	var a, b times
	for i := 1; i <= 100; i++ {
		a, b = append(a, time.Duration(i)*time.Millisecond), append(b, time.Duration(100+i)*time.Millisecond)
	}
	s.quantiles([]times{b, a, nil})
	if s.P50MS != 101 || s.P99MS != 199 {
		t.Errorf("p50 %v p99 %v", s.P50MS, s.P99MS)
	}
}

// example is a result in which Millrace has half the rate of Redis and twice its latency.
func example() result {
	rate := row{key: "rate", title: "rate <&>"}
	wait := row{key: "wait", less: true}
	medians := map[string]sample{millrace: {Value: 10}, redis: {Value: 20}}
	late := map[string]sample{millrace: {Value: 4, P50MS: 4, P99MS: 9}, redis: {Value: 2, P50MS: 2, P99MS: 3}}
	return result{Systems: []label{{millrace, "M"}, {redis, "R"}}, Rows: []measured{
		{Key: "rate", Title: rate.title, Medians: medians, row: &rate},
		{Key: "wait", Title: "wait", Medians: late, row: &wait},
	}}
}

func TestTables(t *testing.T) {
	r := example()
	cold := sample{Value: 2, Cold: []coldCosts{{100, 50, 200, 300}, {1000, 55, 100, 600}}}
	r.Rows = append(r.Rows, measured{Key: "tier-size", Medians: map[string]sample{millrace: cold}, row: &row{}})
	var out strings.Builder
	if err := r.write(&out, filepath.Join(t.TempDir(), "bench")); err != nil {
		t.Fatal(err)
	}
	got := strings.Join(strings.Fields(out.String()), " ")
	for _, want := range []string{
		"| rate | rate <&> | 10.0 | 20.0 | 0.50 |",
		"| wait | wait | 4.00 | 2.00 | 0.50 |",
		"| wait | 4.00 / 9.00 | 2.00 / 3.00 |",
		"| 100 | 50.0 | 200 | 300 | | 1000 | 55.0 | 100 | 600 | | ratio | 1.10 | 0.50 | 2.00 |",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("%s\nhas no line\n%s", &out, want)
		}
	}
}

func TestPicture(t *testing.T) {
	r := example()
	d := xml.NewDecoder(strings.NewReader(r.picture()))
	bars := 0
	for {
		token, err := d.Token()
		if err == io.EOF {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		if e, ok := token.(xml.StartElement); ok && e.Name.Local == "rect" {
			bars++
		}
	}
	if bars != 5 { // the page and two for each row
		t.Errorf("%d rectangles", bars)
	}
}

func TestDelivered(t *testing.T) {
	reply := "*1\r\n*2\r\n$1\r\ns\r\n*2\r\n*2\r\n$3\r\n1-0\r\n*2\r\n$1\r\nv\r\n$2\r\nab\r\n*2\r\n$3\r\n2-0\r\n*2\r\n$1\r\nv\r\n$1\r\nc\r\n"
	var values []string
	ids, err := delivered(nil, []byte(reply), func(v []byte) { values = append(values, string(v)) })
	if err != nil || len(ids) != 2 || string(ids[1]) != "2-0" || !slices.Equal(values, []string{"ab", "c"}) {
		t.Errorf("IDs %q, values %q, %v", ids, values, err)
	}
	for bad, want := range map[string]string{"*-1\r\n": errEmpty.Error(), "-ERR no\r\n": "the server answered -ERR no", reply[:40]: errMalformed.Error()} {
		if _, err := delivered(nil, []byte(bad), nil); err == nil || err.Error() != want {
			t.Errorf("%q: %v, want %s", bad, err, want)
		}
	}
}

func TestNATSMessages(t *testing.T) {
	in := "INFO {}\r\n+OK\r\nMSG s 1 2\r\nhi\r\nMSG s 1 $JS.ACK.1 3\r\na\r\n\r\nHMSG s 1 24 24\r\nNATS/1.0 404 Nothing\r\n\r\n\r\n"
	c := &natsConn{r: bufio.NewReader(strings.NewReader(in))}
	for _, want := range []message{{body: []byte("hi")}, {"$JS.ACK.1", []byte("a\r\n")}, {body: []byte("NATS/1.0 404 Nothing\r\n\r\n")}} {
		m, err := c.next()
		if err != nil || m.reply != want.reply || string(m.body) != string(want.body) {
			t.Fatalf("%q %q, %v; want %q %q", m.reply, m.body, err, want.reply, want.body)
		}
	}
	if got := string(publish(nil, "s", "r", []byte("hi"))); got != "PUB s r 2\r\nhi\r\n" {
		t.Errorf("publish: %q", got)
	}
}

func TestChosenRows(t *testing.T) {
	if rows, err := chosenRows("xlen,alone", true, false); err != nil || len(rows) != 2 || rows[0].key != "alone" {
		t.Errorf("%v, %v", rows, err)
	}
	if _, err := chosenRows("xlem", false, false); err == nil {
		t.Error("an unknown row is accepted")
	}
	if rows, _ := chosenRows("", true, false); slices.ContainsFunc(rows, func(r *row) bool { return r.slow }) {
		t.Error("a quick run has slow rows")
	}
	if rows, _ := chosenRows("", false, true); len(rows) == 0 || slices.ContainsFunc(rows, func(r *row) bool { return r.several }) {
		t.Errorf("one node gets the rows %v", rows)
	}
	if _, err := chosenRows("alone,nodes", false, true); err == nil {
		t.Error("a row of several nodes is accepted for one")
	}
}

func TestChosenGrowths(t *testing.T) {
	if chosen, err := chosenGrowths("trimmed,entries"); err != nil || len(chosen) != 2 || chosen[0].key != "entries" {
		t.Errorf("%v, %v", chosen, err)
	}
	if chosen, err := chosenGrowths(""); err != nil || len(chosen) != len(growths) {
		t.Errorf("%d growths, %v", len(chosen), err)
	}
	if _, err := chosenGrowths("entries,trimed"); err == nil {
		t.Error("an unknown name beside a known one is accepted")
	}
}
