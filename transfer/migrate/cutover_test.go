package migrate

import (
	"bufio"
	"context"
	"net"
	"strings"
	"testing"

	"millrace/admin"
	"millrace/resp"
)

// answering returns a pool for a server that has one reply for each name of a command.
func answering(t *testing.T, replies map[string]string) *pool {
	serve := func(nc net.Conn) {
		in := resp.NewValueReader(bufio.NewReader(nc), 0)
		for v, err := in.ReadValue(); err == nil; v, err = in.ReadValue() {
			reply, known := replies[texts(v.Elems)[0]]
			if !known {
				reply = "-NOPERM"
			}
			nc.Write([]byte(strings.ReplaceAll(reply, " ", "\r\n") + "\r\n"))
		}
	}
	return newPool(t.Context(), func(ctx context.Context) (*admin.Conn, error) {
		client, server := net.Pipe()
		go serve(server)
		return admin.NewConn(ctx, client, 0), nil
	})
}

func TestCutOverFindsKeysThatCannotArrive(t *testing.T) {
	none := map[string]string{"TYPE": "+none", "PTTL": ":-2"}
	array := map[string]string{"TYPE": "+array", "PTTL": ":-1"}
	hash := func(fieldTTL string) map[string]string {
		return map[string]string{"TYPE": "+hash", "PTTL": ":-1", "HSCAN": "*2 +0 *2 +f +v", "HPTTL": fieldTTL}
	}
	for name, tc := range map[string]struct {
		there, here map[string]string
		keyspace    string
		allow       bool
		want        string
	}{
		"an array":                    {there: array, here: none, want: missing},
		"an array that may be absent": {there: array, here: none, allow: true, want: notCompared + "array"},
		"a field expires in Redis":    {there: hash("*1 :5000"), here: hash(""), keyspace: "keys=1,subexpiry=1", want: different},
		"a field expires in Valkey":   {there: hash("*1 :5000"), here: hash(""), keyspace: "keys=1,keys_with_volatile_items=1", want: different},
		"a field of another hash":     {there: hash("*1 :-1"), here: hash(""), keyspace: "keys=2,subexpiry=1", want: equal},
		"HPTTL is not needed":         {there: hash("-NOPERM"), here: hash(""), keyspace: "keys=1,subexpiry=0", want: equal},
	} {
		db := &Import{source: &master{pool: answering(t, tc.there)}, target: answering(t, tc.here)}
		sides := CutOver{AllowLeftOut: tc.allow}.comparerOf(db, info{"db0": tc.keyspace})
		if v, err := sides.compareKey("k"); v.kind != tc.want || err != nil {
			t.Errorf("%s: %+v, %v; want %s", name, v, err, tc.want)
		}
	}
}
