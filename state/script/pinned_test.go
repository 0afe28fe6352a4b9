package script_test

import (
	"testing"

	"millrace/state/statetest"
)

// A script can store whatever it sees, so these results must stay those of release 1.2. See package pinned.
func TestResultsDoNotFollowGo(t *testing.T) {
	const prelude = `
		local long = '1' .. string.rep('0', 801) .. 'e-801'
		local function matches(filter) return redis.call('xread', 'filter', filter, 'streams', KEYS[1], 0) and 'yes' or 'no' end
		local function refusal(...) return (string.gsub(redis.pcall(...).err, '[\\"]', '_')) end
	`
	c := statetest.Caller{Rig: statetest.NewRig(t)}
	c.Do("_MIRROR m following copy host:1 c")
	for _, test := range []struct{ script, key, want string }{
		{`return tostring(tonumber(long))`, "k", `"0.01"`},
		{`return tostring(cjson.decode(long))`, "k", `"0.01"`},
		{`return redis.call('zincrby', KEYS[1], long, 'm')`, "z", `"0.01"`},
		{`return redis.call('xadd', KEYS[1], '1-1', 'long', long, 'short', '0.01')`, "s", `"1-1"`},
		{`return matches('double(f.long) == 0.01')`, "s", `"yes"`},
		{`return matches('double(f.short) == ' .. long)`, "s", `"yes"`},
		{`return matches('f.long == "' .. long .. '"')`, "s", `"yes"`},
		{`return matches([[r'\' != '\'' && double(f.short) == ]] .. long)`, "s", `"yes"`},
		{`return refusal('xadd', KEYS[1], 'delay', '1\234\159\139', '*', 'f', 'v')`, "s", `invalid delay in 'xadd' command`},
		{`return refusal('xgroup', 'cfgset', KEYS[1], 'g', 'rate', '1/\234\159\139')`, "s", `_1/_ua7cb_ needs a unit of time`},
		{`return refusal('set', KEYS[1], 'v')`, "copy\U0001fae9", `MIRRORED _copy_U0001fae9_ is written`},
	} {
		c.Want(prelude+test.script, "1 "+test.key, test.want)
	}
}
