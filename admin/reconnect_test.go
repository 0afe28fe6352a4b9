package admin

import (
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"millrace/resp"
)

// scripted returns a Conn that reconnects, and whose node gives these replies in turn. "" closes the connection instead,
// and "idle" closes it before the next command. heard gets the commands.
func scripted(t *testing.T, heard *[]string, replies ...string) *Conn {
	serve := func(nc net.Conn) {
		defer nc.Close()
		for in := resp.NewReader(nc, resp.DefaultLimits); len(replies) > 0; {
			if replies[0] == "idle" {
				replies = replies[1:]
				return
			}
			argv, err := in.ReadCommand()
			if err != nil {
				return
			}
			*heard = append(*heard, string(argv[0])+" "+string(argv[len(argv)-1]))
			reply := replies[0]
			if replies = replies[1:]; reply == "" {
				return
			}
			io.WriteString(nc, strings.ReplaceAll(reply, " ", "\r\n")+"\r\n")
		}
	}
	dial := func() (*Conn, error) {
		synctest.Wait()
		near, far := net.Pipe()
		go serve(far)
		return NewConn(t.Context(), near, 0), nil
	}
	c, _ := dial()
	c.Reconnect(t.Context(), dial, func(error) {})
	return c
}

func TestReconnectKeepsTheDatabase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var heard []string
		c := scripted(t, &heard, "+OK", "", "-CLUSTERDOWN", "+OK", ":1")
		c.Do("SELECT", "3")
		v, err := c.Do("DEL", "k")
		if want := []string{"SELECT 3", "DEL k", "SELECT 3", "SELECT 3", "DEL k"}; err != nil || v.Int != 1 || !slices.Equal(heard, want) {
			t.Errorf("%v, %v after %q", v, err, heard)
		}
	})
}

func TestConnectionClosedWhileIdleLeavesNoDoubt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := scripted(t, new([]string), "idle", ":1")
		time.Sleep(time.Second)
		err := c.RepeatChange(func(inDoubt bool) error {
			if inDoubt {
				t.Error("in doubt")
			}
			_, err := c.Change("DEL", "k")
			return err
		})
		if err != nil {
			t.Error(err)
		}
	})
}

func TestLettersOfALostReplyCountAsDone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := scripted(t, new([]string), "", "*2 :0 :0", "*0", "*1 *2 +2-0 *0") // the second letter is still there
		done, err := c.CarryOut(newLetterPlan([]string{"XREPLAY", "dead", "s"}, []string{"1-0", "2-0"}, "", ""))
		if done != 1 || err == nil || Passing(err) {
			t.Errorf("%d done: %v", done, err)
		}
	})
}
