package cron

import (
	"os"
	"path/filepath"
	"testing"
)

func TestRules(t *testing.T) {
	for firstLine, want := range map[string]string{"# version 2026b": "2026b", "# version 2026za-dirty": "2026za", "# version unknown": "", "": ""} {
		dir := t.TempDir()
		t.Setenv("ZONEINFO", dir)
		for name, content := range map[string]string{"tzdata.zi": firstLine, "Present": ""} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if Rules() != want || rulesOf("Present") != want || rulesOf("Canada/Pacific") != "" {
			t.Errorf("%q: rules %q, of a zone with a file %q, and of one without %q", firstLine, Rules(), rulesOf("Present"), rulesOf("Canada/Pacific"))
		}
	}
}

func TestNewer(t *testing.T) {
	for _, c := range []struct {
		rules, others string
		want          bool
	}{
		{"2026b", "2026a", true}, {"2027a", "2026za", true}, {"2026za", "2026z", true}, {"2026a", "2026b", false}, {"2026b", "2026b", false},
		{"", "2020a", false}, {"", "", false}, {"2026d", "", true}, {"2026c", "", false},
	} {
		if got := Newer(c.rules, c.others); got != c.want {
			t.Errorf("Newer(%q, %q) = %v", c.rules, c.others, got)
		}
	}
}
