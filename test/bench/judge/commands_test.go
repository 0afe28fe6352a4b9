package main

import (
	"fmt"
	"strings"
	"testing"
)

func TestElements(t *testing.T) {
	w := elements{oldest: 1, next: 1}
	for _, step := range []struct {
		got  [][]string
		want string
	}{
		{w.fill([]string{"ZADD k ... <n> j<n>"}, 3), "[[ZADD k 1 j1 2 j2 3 j3]]"},
		{w.fill([]string{"HSET j<n> f v"}, 2), "[[HSET j4 f v] [HSET j5 f v]]"},
		{w.drain([]string{"RPOP k <count>", "XTRIM k MAXLEN <size>", "DEL ... j<n>"}, 1), "[[RPOP k 1] [XTRIM k MAXLEN 4] [DEL j1]]"},
		{w.step([]string{"READ <old> <mid> <any> <half> <size>"}), "[[READ 2 4 5 2 4]]"},
		{w.step([]string{"ADD <new>", "REMOVE <old>"}), "[[ADD 6] [REMOVE 2]]"},
		{w.step([]string{"ADD <new>", "REMOVE <old>"}), "[[ADD 7] [REMOVE 3]]"},
	} {
		if got := fmt.Sprint(step.got); got != step.want {
			t.Errorf("%s, want %s", got, step.want)
		}
	}
}

// A misspelt placeholder would name an element that does not exist, and most commands accept that.
func TestSubjects(t *testing.T) {
	seen := map[string]bool{}
	for _, s := range subjects {
		w, keys := newElements(), []string{s.key}
		commands := append(w.fill(s.fill, 3), w.drain(s.drain, 1)...)
		for _, r := range s.rows {
			commands, keys = append(commands, w.step(r.lines)...), append(keys, r.key)
		}
		if text := fmt.Sprint(commands); strings.Contains(text, "<") {
			t.Errorf("%s has an unknown placeholder: %s", s.key, text)
		}
		for _, key := range keys {
			if seen[key] {
				t.Errorf("the key %s is used twice", key)
			}
			seen[key] = true
		}
	}
}

func TestChosenSubjects(t *testing.T) {
	chosen, err := chosenSubjects("zrank,running")
	if err != nil || len(chosen) != 2 || len(chosen[0].rows) != 3 || len(chosen[1].rows) != 1 || chosen[1].rows[0].key != "zrank" {
		t.Errorf("%v, %v", chosen, err)
	}
	if chosen, err := chosenSubjects(""); err != nil || len(chosen) != len(subjects) {
		t.Errorf("%d subjects, %v", len(chosen), err)
	}
	if _, err := chosenSubjects("zrank,spip"); err == nil {
		t.Error("an unknown name beside a known one is accepted")
	}
}

// A cost that rises as fast as in Redis is no growth.
func TestCommandTable(t *testing.T) {
	var out strings.Builder
	writeCommandCosts(&out, "here", 1000, []commandCosts{
		{sentBy("asynq", "alike", "A k", "B k"), []costPair{{2, 1}, {20, 10}, {200, 100}, {2, 1}, {20, 10}, {200, 100}}},
		{sentBy(notPerJob, "ages", "C k"), []costPair{{2, 1}, {2, 1}, {2, 1}, {16, 2}, {4, 1}, {2, 1}}},
	})
	want := "| ages | 2.00 | 2.00 | 2.00 | 8.00 | 4.00 | 2.00 | ! 4.00 | 16.0 / 2.00 µs | none | `C k` | " +
		"| alike | 2.00 | 2.00 | 2.00 | 2.00 | 2.00 | 2.00 | 1.00 | 2.00 / 1.00 µs | asynq | `A k; B k` |"
	if got := strings.Join(strings.Fields(out.String()), " "); !strings.HasSuffix(got, want) {
		t.Errorf("%s\ndoes not end with\n%s", &out, want)
	}
}
