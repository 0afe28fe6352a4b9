package migrate

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"

	"millrace/admin"
	"millrace/resp"
)

// serverOf returns a pool whose replies may have 4 KiB, for a server that has the elements as a set and as a list. As
// that of Redis may, its SSCAN answers one more than COUNT.
func serverOf(t *testing.T, elements []string) *pool {
	answer := func(argv [][]byte) []byte {
		from, _ := strconv.Atoi(string(argv[2]))
		last, _ := strconv.Atoi(string(argv[len(argv)-1]))
		if string(argv[0]) == "LRANGE" {
			return admin.AppendCommand(nil, elements[from:min(last+1, len(elements))]...)
		}
		to := min(from+last+1, len(elements))
		return admin.AppendCommand(fmt.Appendf(nil, "*2\r\n+%d\r\n", to%len(elements)), elements[from:to]...)
	}
	return newPool(t.Context(), func(ctx context.Context) (*admin.Conn, error) {
		client, server := net.Pipe()
		go func() {
			in := resp.NewReader(server, resp.DefaultLimits)
			for argv, err := in.ReadCommand(); err == nil; argv, err = in.ReadCommand() {
				server.Write(answer(argv))
			}
		}()
		return admin.NewConn(ctx, client, 4<<10), nil
	})
}

func TestPagesShrinkForLargeElements(t *testing.T) {
	elements := slices.Concat(slices.Repeat([]string{"small"}, 100), slices.Repeat([]string{strings.Repeat("x", 1500)}, 30))
	for name, walk := range map[string]func(*pool, string, func([]resp.Value) error) error{"set": sets.walk, "list": (*pool).walkList} {
		var got []string
		visit := func(page []resp.Value) error {
			got = append(got, texts(page)...)
			return nil
		}
		if err := walk(serverOf(t, elements), "k", visit); err != nil || !slices.Equal(got, elements) {
			t.Errorf("%s: %d elements, %v", name, len(got), err)
		}
		if err := walk(serverOf(t, []string{strings.Repeat("x", 5000)}), "k", visit); !tooLarge(err) {
			t.Errorf("%s with an element beyond the bound: %v", name, err)
		}
	}
}
