package votes

import "testing"

func TestMayDropState(t *testing.T) {
	snapshot := at(3, 90)
	current := func(node string, changes ...func(*Answer)) Answer { return answer(node, "ABC", at(3, 95), changes...) }
	halted := func(a *Answer) { a.Halted = true }
	behind, ahead := Voter{Node: "C", End: at(2, 20)}, Voter{Node: "C", End: at(4, 20)}
	for _, tc := range []struct {
		name string
		me   Voter
		s    Survey
		want bool
	}{
		{"both others are intact", behind, surveyOf("ABC", current("A"), current("B")), true},
		{"its log has records of a lost term", Voter{Node: "C", End: at(2, 200)}, surveyOf("ABC", current("A"), current("B")), true},
		{"it has no vote", behind, surveyOf("A", current("A")), true},
		{"three of five", behind, surveyOf("ABCDE", current("A"), current("B"), current("D")), true},
		{"two of five", behind, surveyOf("ABCDE", current("A"), current("B")), false},
		{"one is silent", behind, surveyOf("ABC", current("A")), false},
		{"it does not count itself", behind, surveyOf("ABC", current("A"), current("C")), false},
		{"one has forgotten", behind, surveyOf("ABC", current("A"), current("B", forgetful)), false},
		{"one has halted", behind, surveyOf("ABC", current("A"), current("B", halted)), false},
		{"one is behind too", behind, surveyOf("ABC", current("A"), answer("B", "ABC", at(3, 50))), false},
		{"it is one of two voters", behind, surveyOf("AC", current("A")), false},
		{"its log is newer than the snapshot", ahead, surveyOf("ABC", current("A"), current("B")), false},
	} {
		if got := MayDropState(tc.me, snapshot, tc.s); got != tc.want {
			t.Errorf("%s: %v", tc.name, got)
		}
	}
}
