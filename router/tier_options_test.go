package router

import (
	"fmt"
	"strings"
	"testing"

	"millrace/resp"
)

func TestLocalLimitsNeedABucket(t *testing.T) { onFakeClock(t, testLocalLimitsNeedABucket) }

func testLocalLimitsNeedABucket(t *testing.T) {
	const refusal = "-ERR tiered storage is not configured"
	for tiered, reply := range map[bool]string{false: refusal, true: "+OK"} {
		c := newRig(t, 2, func(c *Config) { c.Tiered = tiered }).dial()
		c.want("XADD s 1-0 f v", `"1-0"`)
		c.want("XCFGSET s TRIM-MAXLEN 5 local-maxbytes 1mb", reply)
		c.want("XCFGSET s LOCAL-MAXBYTES OFF LOCAL-MAXAGE default", "+OK")
		c.want("XCFGSET s COMPACT LOCAL-MAXAGE TRIM-MAXLEN 5", "+OK")
		for rule, want := range map[string]string{"p LOCAL-MAXAGE 1w": reply, "LOCAL-MAXAGE LOCAL-MAXAGE OFF": "+OK"} {
			c.raw(resp.AppendCommand(nil, append(argvOf("CONFIG SET stream-policies"), []byte(rule))...))
			if got := c.recv(); got != want {
				t.Errorf("%s: got %s, want %s", rule, got, want)
			}
		}
		if !tiered {
			c.want("MULTI", "+OK")
			c.want("XCFGSET s LOCAL-MAXAGE 1h", refusal)
			c.want("EXEC", "-EXECABORT Transaction discarded because of previous errors.")
		}
	}
}

func TestLocalLimitsOfPartitions(t *testing.T) { onFakeClock(t, testLocalLimitsOfPartitions) }

func testLocalLimitsOfPartitions(t *testing.T) {
	c := newRig(t, 2, func(c *Config) { c.Tiered = true }).dial()
	c.want("XPART CREATE s 4 BY k", "+OK")
	c.want("XCFGSET s LOCAL-MAXBYTES 1mb", "+OK")
	for i := range 20 {
		c.do(fmt.Sprintf("XADD s * k %d", i))
	}
	policy := c.do("XINFO STREAM s POLICY")
	var bytes int
	_, rest, _ := strings.Cut(policy, `"bytes", :`)
	if _, err := fmt.Sscanf(rest, "%d", &bytes); err != nil {
		t.Fatalf("%s: %v", policy, err)
	}
	if want := fmt.Sprintf(`"local-maxbytes", :1048576, "local-maxage", nil, "local-bytes", :%d, "cold-bytes", :0`, bytes); !strings.Contains(policy, want) {
		t.Errorf("got %s, want %s in it", policy, want)
	}
	const mixed = "-ERR tiering cannot be combined with COMPACT or expiring entries"
	c.want("XCFGSET s COMPACT k", mixed)
	c.want("XADD s EX 5 * k v", mixed)
}
