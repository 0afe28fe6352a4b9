package node

import (
	"strings"
	"testing"
	"time"
)

// TestForgottenPassword restarts a real node with a new setting.
func TestForgottenPassword(t *testing.T) {
	c := testConfig(t.TempDir())
	c.BallastBytes = 0
	for _, c.RequirePass = range []string{"first", "new"} {
		n := runNode(t, c)
		s := dial(t, n.Addresses().Client)
		for deadline := time.Now().Add(startTimeout); ; s = dial(t, n.Addresses().Client) {
			if s.send("AUTH " + c.RequirePass); strings.HasPrefix(s.line(), "+OK") {
				break
			}
			if time.Now().After(deadline) {
				t.Fatalf("the password %q does not become valid", c.RequirePass)
			}
		}
		if s.send("CONFIG SET requirepass forgotten"); !strings.HasPrefix(s.line(), "+OK") {
			t.Error("the password was not changed")
		}
		if err := n.end(t); err != nil {
			t.Fatal(err)
		}
	}
}
