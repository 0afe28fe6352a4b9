package cron

import (
	"strings"
	"testing"
	"time"
)

func TestNext(t *testing.T) {
	const layout = "2006-01-02T15:04Z07"
	for _, c := range []struct{ what, expression, zone, times string }{
		{"working days", "0 9 * * MON-FRI", "", "2027-01-01T08:59Z 2027-01-01T09:00Z 2027-01-04T09:00Z"},
		{"a date or a weekday", "0 0 13 * 5", "UTC", "2027-01-02T00:00Z 2027-01-08T00:00Z 2027-01-13T00:00Z 2027-01-15T00:00Z"},
		{"odd dates or Mondays", "0 0 */2 * MON", "", "2027-01-01T00:00Z 2027-01-03T00:00Z 2027-01-04T00:00Z 2027-01-05T00:00Z"},
		{"a date or every third weekday", "0 0 4 * */3", "", "2027-01-02T00:00Z 2027-01-03T00:00Z 2027-01-04T00:00Z 2027-01-06T00:00Z"},
		{"Sunday as 7", "0 0 * * 7", "", "2027-01-01T00:00Z 2027-01-03T00:00Z"},
		{"leap days", "0 0 29 2 *", "", "2095-01-01T00:00Z 2096-02-29T00:00Z 2104-02-29T00:00Z"},
		{"a word", "@monthly", "Asia/Kolkata", "2027-01-05T00:00Z 2027-01-31T18:30Z"},
		{"a skipped hour", "30 2 * * *", "Europe/Berlin", "2027-03-27T02:30+01 2027-03-28T03:00+02 2027-03-29T02:30+02"},
		{"a repeated hour", "30 2 * * *", "Europe/Berlin", "2027-10-30T02:30+02 2027-10-31T02:30+02 2027-11-01T02:30+01"},
		{"two skipped times are one", "0,30 2 * * *", "America/New_York", "2027-03-13T02:30-05 2027-03-14T03:00-04 2027-03-15T02:00-04"},
		{"a repeated hour", "30 1 * * *", "America/New_York", "2027-11-06T01:30-04 2027-11-07T01:30-04 2027-11-08T01:30-05"},
		{"each hour keeps its pace", "30 * * * *", "Europe/Berlin", "2027-10-31T01:30+02 2027-10-31T02:30+02 2027-10-31T02:30+01 2027-10-31T03:30+01"},
		{"summer after many years", "0 12 1 7 *", "Europe/Berlin", "2080-07-01T12:00+02 2081-07-01T12:00+02"},
	} {
		b, err := Compile(c.expression, c.zone)
		if err != nil {
			t.Fatalf("%s: %v", c.what, err)
		}
		times, err := Decode(b)
		if err != nil {
			t.Fatalf("%s: %v", c.what, err)
		}
		var all []int64
		for i, text := range strings.Fields(c.times) {
			want, err := time.Parse(layout, text)
			if err != nil {
				t.Fatal(err)
			}
			if all = append(all, want.UnixMilli()); i == 0 {
				continue
			}
			if got := times.Next(all[i-1]); got != all[i] {
				t.Errorf("%s in %q: %v, want %v", c.what, c.zone, time.UnixMilli(got).UTC(), want.UTC())
			}
			if times.Last(all[0], all[i]) != all[i] || times.Last(all[0], all[i]-1) != all[i-1] {
				t.Errorf("%s in %q: the last time up to %s is wrong", c.what, c.zone, text)
			}
		}
	}
}

func TestCompileRefuses(t *testing.T) {
	for _, c := range [][2]string{{"", ""}, {"* * * *", ""}, {"60 * * * *", ""}, {"@every 5s", ""}, {"TZ=UTC * * * * *", ""}, {"0 0 L * *", ""},
		{"* * * * *", "Local"}, {"* * * * *", "Mars/Olympus"}, {"* * * * *", "../passwd"}} {
		if _, err := Compile(c[0], c[1]); err == nil {
			t.Errorf("%q is accepted", c)
		}
	}
}

// FuzzTimes shows that whatever is compiled can be decoded, and that any decoded bytes yield rising times.
func FuzzTimes(f *testing.F) {
	berlin, _ := Compile("*/7 2-4 * * *", "Europe/Berlin")
	f.Add("0 0 30 2 *", "Africa/Casablanca", []byte{}, uint32(1_800_000_000))
	f.Add("", "", berlin, uint32(1_806_195_599))
	f.Fuzz(func(t *testing.T, expression, zone string, b []byte, seconds uint32) {
		compiled, refusal := Compile(expression, zone)
		if refusal == nil {
			b = compiled
		}
		times, err := Decode(b)
		if err != nil {
			if refusal == nil {
				t.Fatal(err)
			}
			return
		}
		nowMS := int64(seconds) * 1000
		if next, last := times.Next(nowMS), times.Last(nowMS/2, nowMS); next != 0 && next <= nowMS || last > nowMS || last < nowMS/2 {
			t.Fatalf("at %d, the next time is %d and the last one %d", nowMS, next, last)
		}
	})
}
