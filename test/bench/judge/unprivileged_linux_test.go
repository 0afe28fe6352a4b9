package main

import (
	"os/exec"
	"strings"
	"testing"
)

func TestStartUnprivileged(t *testing.T) {
	const none = "CapPrm:\t0000000000000000\nCapEff:\t0000000000000000\n"
	capabilities := func(start func(*exec.Cmd) error) string {
		var out strings.Builder
		cmd := exec.Command("grep", "-E", "^Cap(Prm|Eff)", "/proc/self/status")
		cmd.Stdout = &out
		if err := start(cmd); err != nil {
			t.Fatal(err)
		}
		if err := cmd.Wait(); err != nil {
			t.Fatal(err)
		}
		return out.String()
	}
	usual := capabilities((*exec.Cmd).Start)
	if usual == none {
		t.Skip("this process has no capability to drop")
	}
	for range 20 { // on various threads
		if got := capabilities(startUnprivileged); got != none {
			t.Fatalf("an unprivileged process has\n%s", got)
		}
		if got := capabilities((*exec.Cmd).Start); got != usual {
			t.Fatalf("a later process has\n%swant\n%s", got, usual)
		}
	}
}
