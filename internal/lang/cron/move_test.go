package cron

import (
	"testing"
	"time"
)

// Another zone stands for other rules.
func TestMove(t *testing.T) {
	const (
		changing = "America/Los_Angeles" // UTC-8, and UTC-7 from 14 March 2027
		fixed    = "Etc/GMT+7"
	)
	ms := func(text string) int64 {
		at, err := time.Parse("2006-01-02 15:04", "2027-"+text)
		if err != nil {
			t.Fatal(err)
		}
		return at.UnixMilli()
	}
	for _, c := range []struct{ what, expression, from, to, now, due, want string }{
		{"earlier", "0 9 * * *", changing, fixed, "01-15 12:00", "01-15 17:00", "01-15 16:00"},
		{"a time that has passed is not skipped", "0 9 * * *", changing, fixed, "01-15 16:30", "01-15 17:00", "01-15 16:00"},
		{"a run that was made does not come again", "0 9 * * *", fixed, changing, "01-15 16:30", "01-16 16:00", "01-16 17:00"},
		{"the offsets agree then", "0 9 1 7 *", changing, fixed, "01-15 12:00", "07-01 16:00", "07-01 16:00"},
		{"out of a skipped hour", "30 2 * * *", changing, fixed, "03-14 00:00", "03-14 10:00", "03-14 09:30"},
		{"into a skipped hour", "30 2 * * *", fixed, changing, "03-14 00:00", "03-14 09:30", "03-14 10:00"},
		{"into a repeated hour", "30 1 * * *", "Etc/GMT+8", changing, "11-07 00:00", "11-07 09:30", "11-07 08:30"},
		{"each hour keeps its pace", "*/5 * * * *", fixed, changing, "01-15 12:01", "01-15 12:05", "01-15 12:05"},
		{"an overdue run of each hour stays", "0 * * * *", fixed, changing, "01-15 12:01", "01-15 12:00", "01-15 12:00"},
		{"each hour of a day", "0 * 20 * *", changing, fixed, "01-15 12:00", "01-20 08:00", "01-20 07:00"},
	} {
		old, errOld := compile(c.expression, c.from)
		times, err := compile(c.expression, c.to)
		if errOld != nil || err != nil || old.Next(ms(c.due)-1) != ms(c.due) {
			t.Fatalf("%s: the case is wrong: %v, %v", c.what, errOld, err)
		}
		if got := times.Move(old, ms(c.due), ms(c.now)); got != ms(c.want) {
			t.Errorf("%s: %v, want %s", c.what, time.UnixMilli(got).UTC(), c.want)
		}
	}
}

func TestDecodeRefusesCutNames(t *testing.T) {
	b, err := CompileNamed("@daily", "Asia/Kolkata")
	if err != nil {
		t.Fatal(err)
	}
	if times, err := Decode(b); err != nil || times.Zone != "Asia/Kolkata" {
		t.Fatalf("%+v, %v", times, err)
	}
	for n := range b {
		if _, err := Decode(b[:n]); err == nil {
			t.Errorf("the first %d bytes are accepted", n)
		}
	}
}
