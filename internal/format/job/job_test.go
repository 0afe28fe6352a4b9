package job

import (
	"strings"
	"testing"
)

func TestJobsOfAnySize(t *testing.T) {
	for element, want := range map[string]*Framework{
		`{"body": "ARG", "headers": {"lang": "py", "task": "mail", "id": "1"}, "properties": {}}`: celery,
		`{"retry":true,"args":["ARG"],"class":"mail","jid":"1"}`:                                  sidekiq,
		`{"class":"Wrapper","wrapped":"mail","args":["ARG"],"jid":"1"}`:                           sidekiq,
		`{"uuid":"1","displayName":"mail","data":{"command":"ARG"}}`:                              laravel,
		`{"class":"mail","text":"ARG"}`:                                                           nil,
	} {
		for _, size := range []int{4, 2 << 20} {
			j := Of([]byte(strings.Replace(element, "ARG", strings.Repeat("x", size), 1)))
			if (j == nil) != (want == nil) || j != nil && (j.Framework != want || j.Title != "mail") {
				t.Errorf("%s with %d bytes: %+v", element, size, j)
			}
		}
	}
}
