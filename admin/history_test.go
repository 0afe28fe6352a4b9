package admin

import (
	"encoding/json"
	"fmt"
	"testing"
)

// An unknown point is null in JSON, is absent from a sum, and stays unknown if no node knows it.
func TestUnknownPoints(t *testing.T) {
	const sent = `{"step_seconds":10,"missing":[],"nodes":{"a":{"depth":[null,3,null,null]},"b":{"depth":[4,null,5]}}}`
	var h History
	if err := json.Unmarshal([]byte(sent), &h); err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(h.Sum("depth"), h.Max("depth")); got != "[NaN 7 NaN 5] [NaN 4 NaN 5]" {
		t.Error(got)
	}
	if again, err := json.Marshal(h); string(again) != sent {
		t.Errorf("%s, %v", again, err)
	}
}
