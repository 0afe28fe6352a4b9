package router

import (
	"context"
	"strings"
	"testing"

	"millrace/internal/base/limit"
	"millrace/resp"
)

func TestClientListOfOtherNodes(t *testing.T) { onFakeClock(t, testClientListOfOtherNodes) }

func testClientListOfOtherNodes(t *testing.T) {
	far := newRig(t, 1, func(cfg *Config) { cfg.ClientIDBase = 500 })
	far.dial().want("CLIENT SETNAME worker", "+OK")
	g := newRig(t, 1, func(cfg *Config) {
		cfg.ClientListParts = func(_ context.Context, words []string) resp.Value { return resp.Array(far.r.ClientListPart(words)) }
	})
	c := g.dialDatabase("1")
	c.wantAll("CLIENT LIST => ~id=1 ", "CLIENT LIST TYPE normal => ~ name=worker ", "CLIENT LIST ID 501 => ~ node=",
		`CLIENT LIST TYPE pubsub => ""`, `CLIENT LIST ID 502 => ""`, "CLIENT LIST ID x => -ERR Invalid client ID",
		"CLIENT LIST ID"+strings.Repeat(" 1", limit.ClientListWords)+" => ~send it in parts")
	c.wantExec(`[""]`, "CLIENT LIST ID 501")
	g.dial().want("CLIENT LIST ID 501", `""`)
}

func TestClientListRefusesALargePart(t *testing.T) { onFakeClock(t, testClientListRefusesALargePart) }

func testClientListRefusesALargePart(t *testing.T) {
	g := newRig(t, 1, func(cfg *Config) {
		cfg.ClientListParts = func(context.Context, []string) resp.Value { return resp.Array(resp.Array(errClientListPart)) }
	})
	g.dialDatabase("1").want("CLIENT LIST", "-"+string(errClientListPart.Str))
}
