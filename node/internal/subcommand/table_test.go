package subcommand

import "testing"

// Subsystems list their own subcommands, so one must not hide that of another.
func TestJoinRefusesTheSameName(t *testing.T) {
	if all := Join(Table{"mirror list": {}}, Table{"node list": {}}); len(all) != 2 {
		t.Errorf("the table is %v", all)
	}
	defer func() {
		if recover() == nil {
			t.Error("two tables with the same name were joined")
		}
	}()
	Join(Table{"status": {}}, Table{"status": {}})
}
