package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"millrace/admin"
)

// EntryID matches the ID of an entry.
var EntryID = regexp.MustCompile(`\d+-\d+`)

// BigValue is the value that BIG stands for in a script.
var BigValue = strings.Repeat("0123456789abcdef", 400<<10/16)

// Play runs a script on the stream with the name key, up to the first reply that does not fit.
//
// A script has one step in each line: a command, and behind "=>" a regular expression for its whole reply as admin.Plain
// prints it. Without one, any reply but an error is right. A step that begins with "until" is repeated until it fits.
// KEY stands for the stream's name, and DEAD for the name of its dead letters. ID is the first ID in the latest reply that has one,
// or the first group of that step's expression if the group is named "id".
// BIG is a value of 400 KiB: it fills a cold block, and three of them exceed the least LOCAL-MAXBYTES.
func Play(t *testing.T, c *admin.Conn, key, dead, script string) error {
	t.Helper()
	got, id := "", ""
	for line := range strings.Lines(script) {
		step, want, checked := strings.Cut(strings.TrimSpace(line), " => ")
		step, repeated := strings.CutPrefix(step, "until ")
		words := strings.Fields(step)
		for i, w := range words {
			words[i] = cmp.Or(map[string]string{"KEY": key, "DEAD": dead, "ID": id, "BIG": BigValue}[w], w)
		}
		want = strings.NewReplacer("KEY", regexp.QuoteMeta(key), "DEAD", regexp.QuoteMeta(dead)).Replace(want)
		pattern := regexp.MustCompile("^(" + want + ")$")
		fits := func() bool {
			v, err := c.Do(words...)
			var refusal admin.Refusal
			switch got = strings.ReplaceAll(admin.Plain(v), BigValue, "BIG"); {
			case errors.As(err, &refusal):
				got = string(refusal)
			case err != nil:
				t.Fatalf("%.60v: %v", words, err)
			}
			return !checked && err == nil || checked && pattern.MatchString(got)
		}
		if repeated {
			Eventually(t, fmt.Sprintf("%.60v answers %s", words, want), fits)
		} else if !fits() {
			return fmt.Errorf("%.60v answers %q, want %q", words, got, want)
		}
		if id = cmp.Or(EntryID.FindString(got), id); pattern.SubexpIndex("id") >= 0 {
			id = pattern.FindStringSubmatch(got)[pattern.SubexpIndex("id")]
		}
	}
	return nil
}

// MustPlay runs a script in the notation of [Play] on the stream at key.
func MustPlay(t *testing.T, n *Node, key, script string) {
	t.Helper()
	c := AdminConn(t, n)
	defer c.Close()
	if err := Play(t, c, key, "{}:dead", script); err != nil {
		t.Fatalf("%.600v", err)
	}
}
