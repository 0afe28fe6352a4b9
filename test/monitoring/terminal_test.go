package monitoring

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// terminal is bash in tmux.
type terminal struct {
	t      *testing.T
	socket string
}

func newTerminal(t *testing.T, addr string) terminal {
	term := terminal{t, filepath.Join(t.TempDir(), "tmux")}
	term.tmux("-u", "-f", os.DevNull, "new-session", "-d", "-x", "100", "-y", "20", "env", "MILLRACE_CLI_ADDR="+addr, "HISTFILE=", "PATH="+filepath.Dir(binary)+":"+os.Getenv("PATH"), "bash", "--norc")
	t.Cleanup(func() { term.tmux("kill-server") })
	return term
}

func (term terminal) tmux(args ...string) string {
	return run(term.t, "", "tmux", append([]string{"-S", term.socket}, args...)...)
}

// after presses keys, and waits for a text on the screen.
func (term terminal) after(keys, text string) {
	term.t.Helper()
	term.tmux("send-keys", "-l", keys)
	eventually(term.t, text, func() bool { return strings.Contains(term.tmux("capture-pane", "-pJ"), text) })
}

// completes replaces the line with begun, presses the tab key, and reports whether text appears within five seconds.
func (term terminal) completes(begun, text string) bool {
	term.tmux("send-keys", "-l", "\x15"+begun+"\t")
	for deadline := time.Now().Add(5 * time.Second); time.Now().Before(deadline); time.Sleep(100 * time.Millisecond) {
		if strings.Contains(term.tmux("capture-pane", "-pJ"), text) {
			return true
		}
	}
	return false
}

// colour matches the escape sequences that set the colour of text.
var colour = regexp.MustCompile(`\x1b\[([\d;]*;)?3[1-6]m`)

// TestTerminal completes a name, watches top while its own node is killed, and gets the terminal back.
func TestTerminal(t *testing.T) {
	t.Parallel()
	c := start(t)
	shop(connect(t, c.Nodes[0]))
	term := newTerminal(t, c.Nodes[0].Addr.Client)
	term.after(". /usr/share/bash-completion/bash_completion; . <(millrace completion bash); echo $((6*7))ready\r", "42ready")
	// Completion offers nothing if the node answers late. Then a person presses the key again.
	for try := 1; !term.completes("millrace stream delete pay", "delete payments"); try++ {
		if try == 5 {
			t.Fatal("the tab key does not complete the name of a stream")
		}
	}
	term.after("\r", "[y/N]")
	term.after("\x03", "nothing was done")
	for _, env := range []string{"", "NO_COLOR=1"} {
		term.after("clear; "+env+" millrace top; echo $((6*7))ended\r", "analytics")
		if screen := term.tmux("capture-pane", "-pe"); colour.MatchString(screen) != (env == "") {
			t.Errorf("top with %q: %q", env, screen)
		}
		term.after("q", "42ended")
		term.after("clear; echo $((6*7))cleared\r", "42cleared")
	}
	term.after("before=$(stty -g); millrace top; [ $? = 0 -a $before = $(stty -g) ] && echo $((6*7))restored\r", "analytics")
	term.after("3", "{orders}:dead")
	c.Kill(c.Nodes[0])
	term.after("1", "NOT healthy")
	term.after("\x03", "42restored")
}
