package main

import (
	"crypto/sha1" //nolint:gosec // the name of a script is its SHA-1
	_ "embed"
	"fmt"
	"math/rand/v2"
	"strings"
)

var (
	//go:embed bull_add.lua
	bullAddBody string
	//go:embed bull_next.lua
	bullNextBody string

	bullAdd  = paddedScript(bullAddBody, 8_000)
	bullNext = paddedScript(bullNextBody, 40_000)
)

// luaScript is a source with the name by which EVALSHA calls it.
type luaScript struct{ source, sha string }

// unusedHelper is a function of about 1 kB with its comment. The verbs are the comment and a number.
const unusedHelper = `-- %s
local function helper%d(key, limit, options)
	local members = redis.call('ZRANGE', key, 0, limit - 1)
	for i, member in ipairs(members) do
		if options[member] then
			redis.call('HSET', key .. ':' .. member, 'position', i)
		end
	end
	return #members
end
`

// paddedScript returns body behind enough unused functions to have at least size bytes. BullMQ's scripts are that long
// because each includes dozens of helpers, of which a plain job calls few. A server still has to find the
// source, and to make a closure of each helper in each call.
func paddedScript(body string, size int) luaScript {
	rnd := rand.New(rand.NewPCG(7, 8)) // a fixed seed, so that each run has the same scripts
	var b strings.Builder
	comment := make([]byte, 750)
	for n := 0; b.Len()+len(body) < size; n++ {
		for i := range comment {
			comment[i] = byte('a' + rnd.IntN(26)) // repeated text would compress far better than a real script
		}
		fmt.Fprintf(&b, unusedHelper, comment, n)
	}
	source := b.String() + body
	return luaScript{source, fmt.Sprintf("%x", sha1.Sum([]byte(source)))} //nolint:gosec // see the import
}

// messagePack encodes a map of up to 15 pairs of strings, each of up to 31 bytes.
func messagePack(pairs ...string) string {
	const fixMap, fixString = 0x80, 0xa0
	b := []byte{fixMap | byte(len(pairs)/2)}
	for _, s := range pairs {
		b = append(append(b, fixString|byte(len(s))), s...)
	}
	return string(b)
}
