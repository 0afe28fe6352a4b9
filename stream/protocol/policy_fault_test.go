package protocol

import (
	"strings"
	"testing"

	"millrace/internal/base/level"
)

func TestFaultOfPoliciesFollowsTheLevel(t *testing.T) {
	for text, word := range map[string]string{"a TRIM-MAXLEN -1": `"-1"`, "a TRIM-MAXLNE 1": `"TRIM-MAXLNE"`} {
		_, before := ParsePoliciesAt(level.WrongWordsAreNamed-1, []byte(text))
		_, after := ParsePoliciesAt(level.WrongWordsAreNamed, []byte(text))
		if strings.Contains(before, word) || !strings.HasSuffix(after, word) {
			t.Errorf("%s: %q, and then %q", text, before, after)
		}
	}
}
