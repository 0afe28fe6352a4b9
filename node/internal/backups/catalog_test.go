package backups

import (
	"fmt"
	"strings"
	"testing"

	"millrace/admin"
)

func TestParseReport(t *testing.T) {
	for words, want := range map[string]string{
		"9 /b 3 old 1 10 10 new 2 20 5":         "{/b 9 3 [{new 2 20 5} {old 1 10 10}]} <nil>",
		"9 /b 0":                                "{/b 9 0 []} <nil>",
		"9 /b 1 id 1 10":                        "a backup is an ID",
		"9 /b 1 id 1 -10 0":                     `"-10" is not a number`,
		"9 /b 0 id 1 10 0":                      "the total is less",
		"9 " + strings.Repeat("x", 1025) + " 0": "1024 bytes at most",
	} {
		if r, err := parseReport(strings.Fields(words)); !strings.Contains(fmt.Sprint(r, err), want) {
			t.Errorf("%.40s: %v, %v", words, r, err)
		}
	}
}

// A node that has missed a report, or has restarted, hides nothing that another one knows.
func TestNewestReports(t *testing.T) {
	var many []admin.ReportedRepository
	for i := range 2 * maxRepositories {
		many = append(many, admin.ReportedRepository{Address: admin.Text(fmt.Sprint(i)), ReportedMS: int64(i)})
	}
	got := newestReports(nil, many, []admin.ReportedRepository{{Address: "14", ReportedMS: 99, Total: 7}})
	if len(got) != maxRepositories || got[0].Total != 7 || got[1].Address != "15" || got[2].Address != "13" {
		t.Errorf("%v", got)
	}
}
